/** Writes the generated parts of `docs/reference`: `node --import tsx scripts/reference.ts`. */
import { readFileSync, writeFileSync } from "node:fs";

import { PAGES, regenerated } from "./reference/pages.ts";

for (const path of Object.keys(PAGES)) {
  writeFileSync(path, await regenerated(path, readFileSync(path, "utf8")));
}
