import { fileURLToPath } from "node:url";

/** `main.ts` as one script. In the package, `scripts/bundle.mjs` replaces this file by one with the script. */
export async function threadProgram(): Promise<string> {
  const esbuild = await import("esbuild");
  const main = fileURLToPath(new URL("main", import.meta.url));
  const options = { bundle: true, platform: "node", write: false } as const;
  const { outputFiles } = await esbuild.build({ entryPoints: [main], ...options });
  return outputFiles.map((file) => file.text).join("");
}
