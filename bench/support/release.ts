import { execFileSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Goal } from "./result.ts";

/** The last release, which rows compare with. */
export const RELEASE = "0.9.0";

/** The goal for a cost that is compared with `RELEASE`. */
export const NO_REGRESSION: Goal = { is: "<=", bound: 1.05 };

/** The release's package among the fixtures of the upgrade tests, relative to the checkout and to the build of a run. */
export const RELEASE_TARBALL: string = `test/fixtures/release-${RELEASE}/package.tar.gz`;

/** Unpacks the release into a new folder, and returns the URL of its `proglog/agent`. */
export function unpackRelease(folder: string): string {
  mkdirSync(folder);
  const tarball = join(import.meta.dirname, "..", "..", RELEASE_TARBALL);
  execFileSync("tar", ["-xzf", tarball, "--strip-components=1"], { cwd: folder });
  return pathToFileURL(join(folder, "dist", "agent", "index.js")).href;
}
