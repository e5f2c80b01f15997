import { fileURLToPath } from "node:url";
import { readConsoleDirectory } from "./console-directory.ts";

/**
 * Reads the console files built in this checkout. For the package, `scripts/bundle.mjs` replaces this module with one
 * that embeds the files.
 */
export function builtConsole(): Promise<Map<string, Buffer>> {
  return readConsoleDirectory(fileURLToPath(new URL("../../../dist/console", import.meta.url)));
}
