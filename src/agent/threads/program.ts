import { fileURLToPath } from "node:url";

let built: Promise<string> | undefined;

/**
 * Bundles `main.ts` into one script. In the published package, `scripts/bundle.mjs` replaces this file with a module
 * that contains the prebuilt script.
 */
export function threadProgram(): Promise<string> {
  return (built ??= import("esbuild").then(async ({ build }) => {
    const entryPoints = [fileURLToPath(new URL("main", import.meta.url))];
    const result = await build({ entryPoints, bundle: true, platform: "node", write: false });
    return result.outputFiles.map(({ text }) => text).join("");
  }));
}
