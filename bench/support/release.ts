import { execFileSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

/** The release that rows compare with. */
export const RELEASE = "0.7.0";

/** The release that the CPU time of jobs is compared with. */
export const JOBS_RELEASE = "0.8.0";

/** A release's package among the fixtures of the upgrade tests, relative to the checkout and to the build of a run. */
export function tarballOf(release: string): string {
  return `test/fixtures/release-${release}/package.tar.gz`;
}

/** Unpacks a release into a new folder, and returns the URL of its `proglog/agent`. */
export function unpackRelease(folder: string, release: string = RELEASE): string {
  mkdirSync(folder);
  const tarball = join(import.meta.dirname, "..", "..", tarballOf(release));
  execFileSync("tar", ["-xzf", tarball, "--strip-components=1"], { cwd: folder });
  return pathToFileURL(join(folder, "dist", "agent", "index.js")).href;
}
