import { readdir, readFile, stat } from "node:fs/promises";
import { extname, join, sep } from "node:path";

export const PAGE = "index.html";

/**
 * Reads the files of a console build, keyed by their slash-separated relative paths. Rejects if the console's HTML page
 * is missing.
 */
export async function readConsoleDirectory(directory: string): Promise<Map<string, Buffer>> {
  await stat(join(directory, PAGE));
  const files = new Map<string, Buffer>();
  for (const name of await readdir(directory, { recursive: true })) {
    if (extname(name) === "") continue;
    files.set(name.replaceAll(sep, "/"), await readFile(join(directory, name)));
  }
  return files;
}
