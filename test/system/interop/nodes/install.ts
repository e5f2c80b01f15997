/** Other builds of Node, in the versions of `package.json` here. CI runs this file before the tests. */
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { installed, runIn, type Toolchain } from "../../support/toolchain.ts";

const NODES: Toolchain = {
  programs: ["npm"],
  source: import.meta.dirname,
  files: ["package.json"],
  async install(folder) {
    copyFileSync(join(NODES.source, "package.json"), join(folder, "package.json"));
    const quiet = ["--silent", "--no-audit", "--no-fund", "--no-package-lock", "--ignore-scripts"];
    // Without `--force`, npm refuses the package for Windows.
    await runIn(folder, "npm", ["install", ...quiet, "--force", "--no-bin-links"]);
  },
};

/** Installs all builds if necessary, and returns the folder with the program of one. */
export async function installNode(build: "22" | "26" | "windows"): Promise<string> {
  return join(await installed(NODES), "node_modules", `node-${build}`, "bin");
}

if (process.argv[1] === import.meta.filename) await installed(NODES);
