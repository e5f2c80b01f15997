import { lstatSync } from "node:fs";
import { ProglogError } from "#base";

/** Errors that prove that no file has this path. */
const ABSENT: readonly unknown[] = [
  "ENOENT",
  "ENOTDIR",
  "ELOOP",
  "ENAMETOOLONG",
  "EINVAL",
  "ERR_INVALID_ARG_VALUE",
];

/**
 * Whether a path exists. Returns false if access to a parent directory is denied.
 *
 * Unlike `existsSync`, this throws `STORAGE_FAILED` on an I/O error. Returning false could make the server overlook its
 * data directory and start with a different one.
 */
export function pathExists(path: string): boolean {
  try {
    lstatSync(path);
    return true;
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    if (ABSENT.includes(code) || code === "EACCES" || code === "EPERM") return false;
    const text = `${path} cannot be read (${message}): check its disk or mount, and try again`;
    throw new ProglogError("STORAGE_FAILED", text, { cause });
  }
}
