import { join } from "node:path";
import { loaderWith } from "../../bugs/loader.ts";
import { changesOf, ROOT } from "../../bugs/substitution.ts";
import * as unchanged from "../explore.ts";
import { OVERLAP_BUGS } from "./bugs.ts";

/** The explorer, with a planted bug in the product if one is named. */
export async function loadExplorer(bugName: string | undefined): Promise<typeof unchanged> {
  const bug = OVERLAP_BUGS.find(({ name }) => name === bugName);
  if (bug === undefined) return unchanged;
  const load = loaderWith(await changesOf(bug));
  return load(join(ROOT, "sim/explorer/explore.ts")) as typeof unchanged;
}
