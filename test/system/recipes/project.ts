/** The files of a page in docs/recipes, as a project in which the packed file is installed. */
import { copyFileSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { TestContext } from "node:test";

import { readDocument } from "../../repository/documents.ts";
import { findFiles } from "../../repository/snippets.ts";
import { installOffline, pack } from "../../support/package.ts";
import { makeFolder } from "../../support/program.ts";
import { installed, runIn, type Toolchain } from "../support/toolchain.ts";

const PACKAGES: Toolchain = {
  programs: ["npm"],
  source: import.meta.dirname,
  files: ["package.json"],
  async install(folder) {
    copyFileSync(join(PACKAGES.source, "package.json"), join(folder, "package.json"));
    const quiet = ["--silent", "--no-audit", "--no-fund", "--no-package-lock", "--ignore-scripts"];
    await runIn(folder, "npm", ["install", ...quiet]);
  },
};

/** Returns the folder of the project. */
export async function makeProject(t: TestContext, page: string): Promise<string> {
  const folder = makeFolder(t);
  installOffline(folder, pack(folder));
  const modules = join(await installed(PACKAGES), "node_modules");
  for (const name of readdirSync(modules).filter((each) => !each.startsWith("."))) {
    symlinkSync(join(modules, name), join(folder, "node_modules", name));
  }
  writeFileSync(join(folder, "package.json"), '{"type": "module"}');
  for (const [path, text] of findFiles(readDocument(join("docs", "recipes", page)))) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  return folder;
}
