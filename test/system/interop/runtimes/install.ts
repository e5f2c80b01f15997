/** Bun and Deno from their makers' packages, in the versions of `package.json` here. */
import { copyFileSync, existsSync } from "node:fs";
import { join } from "node:path";
import { installed, runIn, type Toolchain } from "../../support/toolchain.ts";

const PROGRAMS = {
  bun: `@oven/bun-linux-${process.arch === "arm64" ? "aarch64" : "x64"}/bin/bun`,
  deno: `@deno/linux-${process.arch}-glibc/deno`,
};

const RUNTIMES: Toolchain = {
  programs: ["npm"],
  source: import.meta.dirname,
  files: ["package.json"],
  async install(folder) {
    copyFileSync(join(RUNTIMES.source, "package.json"), join(folder, "package.json"));
    const quiet = ["--silent", "--no-audit", "--no-fund", "--no-package-lock", "--ignore-scripts"];
    await runIn(folder, "npm", ["install", ...quiet]);
    // npm succeeds also if it could not download an optional package.
    for (const program of Object.values(PROGRAMS)) {
      if (!existsSync(join(folder, "node_modules", program))) {
        throw new Error(`npm has not installed ${program}`);
      }
    }
  },
};

/** Installs the runtimes if necessary, and returns the path of one. */
export async function installRuntime(name: keyof typeof PROGRAMS): Promise<string> {
  return join(await installed(RUNTIMES), "node_modules", PROGRAMS[name]);
}
