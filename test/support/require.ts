import { execFileSync } from "node:child_process";

/** The prefix of the reason why a test with a missing requirement is skipped. */
export const MISSING = "MISSING: ";

/**
 * Options for a test that needs a program or a permission. Without it, the test is skipped with the
 * reason. With `PROGLOG_REQUIRE_ALL=1`, as in CI, the runner counts such a test as a
 * failure.
 *
 *     test("…", skipUnless(commandExists("tar"), "the program tar"), async () => …)
 */
export function skipUnless(condition: boolean, missing: string): { skip?: string } {
  if (condition) return {};
  return { skip: `${MISSING}${missing}` };
}

/** Whether a program is on the PATH. */
export function commandExists(name: string): boolean {
  try {
    execFileSync("/bin/sh", ["-c", 'command -v "$1"', "sh", name], { stdio: "ignore" });
    return true;
  } catch {
    return false;
  }
}

/**
 * Whether this process is root, which can mount file systems, trace processes and create network
 * namespaces.
 */
export function isRoot(): boolean {
  return process.getuid?.() === 0;
}

/** Options for a test of something that Windows does not have. It is skipped there, also in CI. */
export function exceptOnWindows(lacking: string): { skip?: string } {
  return process.platform === "win32" ? { skip: `Windows has no ${lacking}` } : {};
}
