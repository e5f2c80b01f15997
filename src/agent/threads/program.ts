import { fileURLToPath } from "node:url";

let built: Promise<string> | undefined;

/** `main.ts` as one script. In the package, `scripts/bundle.mjs` replaces this file by one with the script. */
export function threadProgram(): Promise<string> {
  return (built ??= import("esbuild").then(async ({ build }) => {
    const entryPoints = [fileURLToPath(new URL("main", import.meta.url))];
    const result = await build({ entryPoints, bundle: true, platform: "node", write: false });
    return result.outputFiles.map(({ text }) => text).join("");
  }));
}
