import { join } from "node:path";

/** The command line of the package as built for this run, in `bench/.data-<pid>/build`. */
export function mainOf(): string {
  return join(import.meta.dirname, "..", "..", "dist", "cli", "main.js");
}
