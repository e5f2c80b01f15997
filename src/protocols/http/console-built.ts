import { fileURLToPath } from "node:url";
import { readConsoleDirectory } from "./console-directory.ts";

/**
 * The files of the console of this checkout. In the package, `scripts/bundle.mjs` replaces this file
 * by one that contains them.
 */
export function builtConsole(): Promise<Map<string, Buffer>> {
  return readConsoleDirectory(fileURLToPath(new URL("../../../dist/console", import.meta.url)));
}
