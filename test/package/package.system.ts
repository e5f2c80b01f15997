/**
 * The package as npm installs it outside of a checkout: from the packed file, by the commands
 * of the README, and from a git URL.
 */
import assert from "node:assert/strict";
import { mkdirSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { pathToFileURL } from "node:url";

import { runExamples, saveExamples } from "../repository/examples.ts";
import { clone, needsClone, useEntries } from "../support/package.ts";
import {
  freePorts,
  makeFolder,
  type Program,
  runProgram,
  startProgram,
} from "../support/program.ts";
import { root } from "../support/root.ts";
import { firstSession, needsCurl } from "../support/sessions.ts";
import { useLibraries } from "./use-libraries.ts";

const README = readFileSync(join(root, "README.md"), "utf8");

/** Installs into a new project, and calls `more` while a server of the installed package runs. */
async function installAndUse(
  t: TestContext,
  folder: string,
  install: readonly string[],
  more?: (project: string, server: Program) => Promise<void>,
): Promise<void> {
  const cwd = join(folder, "elsewhere");
  mkdirSync(cwd);
  runProgram("npm", ["init", "--yes"], { cwd });
  runProgram("npm", [...install, "--omit=dev", "--no-audit", "--no-fund"], { cwd });
  const installed = readdirSync(join(cwd, "node_modules")).filter((name) => !name.startsWith("."));
  assert.deepEqual(
    installed.filter((name) => !install.includes(name)),
    ["proglog"],
  );

  const env = freePorts(join(folder, "data"));
  const server = await startProgram(t, "npx", ["proglog", "dev"], { cwd, env });
  firstSession(server.http ?? "no HTTP");
  assert.equal(useEntries(cwd, server.grpc), "used\n");
  await more?.(cwd, server);
  assert.equal(await server.end("SIGTERM"), 0, server.stderr());
  await useLibraries(t, cwd);
}

/** The arguments of the README's npm command that names the home directory, for which `home` stands. */
function argumentsInReadme(command: "pack" | "install", home: string): string[] {
  const [, line] = new RegExp(`^npm (${command} .*~.*)$`, "m").exec(README) ?? [];
  assert.ok(line !== undefined, `the README has npm ${command}`);
  return line.split(" ").map((word) => word.replace(/^~/, home));
}

test(
  "npm install of the packed file works, with npx proglog dev, each entry point and the README's programs",
  needsCurl,
  async (t) => {
    const folder = makeFolder(t);
    runProgram("npm", [...argumentsInReadme("pack", folder), "--silent"]);
    await installAndUse(
      t,
      folder,
      argumentsInReadme("install", folder),
      async (project, server) => {
        saveExamples(README, project, server);
        await runExamples(t, README, project, server);
      },
    );
  },
);

test(
  "npm install of a git URL works, with npx proglog dev and each entry point",
  needsClone,
  async (t) => {
    const folder = makeFolder(t);
    await installAndUse(t, folder, ["install", `git+${pathToFileURL(clone(folder)).href}`]);
  },
);
