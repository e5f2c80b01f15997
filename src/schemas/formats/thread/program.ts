import { fileURLToPath } from "node:url";

let built: Promise<string> | undefined;

/**
 * Bundles `main.ts` and its imports into one script. The thread cannot load it from a file, because a bundled
 * application has no such file. In the published package, `scripts/bundle.mjs` replaces this module with one that
 * embeds the script.
 */
export function threadProgram(): Promise<string> {
  return (built ??= import("esbuild").then(async ({ build }) => {
    const entryPoints = [fileURLToPath(new URL("main", import.meta.url))];
    const result = await build({ entryPoints, bundle: true, platform: "node", write: false });
    return result.outputFiles.map(({ text }) => text).join("");
  }));
}
