/**
 * The package as npm installs it outside of a checkout: from the packed file, and from a git URL.
 */
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { pathToFileURL } from "node:url";

import { clone, needsClone, pack, useEntries } from "../support/package.ts";
import { freePorts, makeFolder, runProgram, startProgram } from "../support/program.ts";
import { firstSession, needsCurl } from "../support/sessions.ts";

async function installAndUse(t: TestContext, folder: string, source: string): Promise<void> {
  const cwd = join(folder, "elsewhere");
  mkdirSync(cwd);
  runProgram("npm", ["init", "--yes"], { cwd });
  runProgram("npm", ["install", "--omit=dev", "--no-audit", "--no-fund", source], { cwd });

  const env = freePorts(join(folder, "data"));
  const server = await startProgram(t, "npx", ["proglog", "dev"], { cwd, env });
  firstSession(server.http ?? "no HTTP");
  assert.equal(useEntries(cwd, server.grpc), "used\n");
  assert.equal(await server.end("SIGTERM"), 0, server.stderr());
}

test(
  "npm install of the packed file works, with npx proglog dev and each entry point",
  needsCurl,
  async (t) => {
    const folder = makeFolder(t);
    await installAndUse(t, folder, pack(folder));
  },
);

test(
  "npm install of a git URL works, with npx proglog dev and each entry point",
  needsClone,
  async (t) => {
    const folder = makeFolder(t);
    await installAndUse(t, folder, `git+${pathToFileURL(clone(folder)).href}`);
  },
);
