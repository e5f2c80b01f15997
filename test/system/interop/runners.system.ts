/**
 * The packed file in projects of Jest, Vitest, Mocha and `node:test`: the recipes of the guide,
 * and the scenarios in `runners/`.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";

import { findFiles } from "../../repository/snippets.ts";
import { pack } from "../../support/package.ts";
import { cleanEnvironment, makeFolder, runProgram } from "../../support/program.ts";
import { root } from "../../support/root.ts";

/** A runner that does not end by itself is killed after this time, and fails. */
const RUN_MS_MAX = 240_000;
const JEST = ["../node_modules/jest/bin/jest.js", "--detectOpenHandles", "--no-cache"];
const VITEST = ["../node_modules/vitest/vitest.mjs", "run"];
const MOCHA = ["../node_modules/mocha/bin/mocha.js", "--timeout", "60000"];

function write(file: string, text: string): void {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
}

test("the packed file works in test runners", async (t) => {
  const folder = makeFolder(t);
  cpSync(join(import.meta.dirname, "runners"), folder, { recursive: true });
  const install = ["install", "--ignore-scripts", "--no-audit", "--no-fund", pack(folder)];
  runProgram("npm", install, { cwd: folder });
  for (const name of ["kafka.md", "schemas.md", "test-your-application.md"]) {
    const page = readFileSync(join(root, "docs", name), "utf8");
    for (const [path, text] of findFiles(page)) write(join(folder, path), text);
  }
  const released = readFileSync(join(folder, "released-examples.md"), "utf8");
  for (const [path, text] of findFiles(released)) {
    write(join(folder, dirname(path), `released-${basename(path)}`), text);
  }
  for (const project of ["jest", "jest-global"]) write(join(folder, project, "package.json"), "{}");

  async function passes(
    project: string,
    args: string[],
    expected: RegExp,
    when = "",
  ): Promise<void> {
    const env = cleanEnvironment({ NO_COLOR: "1", WHEN: when });

    const options = { cwd: join(folder, project), env, timeout: RUN_MS_MAX };
    const { stdout, stderr } = await promisify(execFile)(process.execPath, args, options).catch(
      (error: unknown) => assert.fail(`${String(error)}\n${(error as { stdout: string }).stdout}`),
    );
    assert.match(stdout + stderr, expected);
    assert.doesNotMatch(stdout + stderr, /open handle|did not exit|prevents .* from exiting/);
  }

  const jest = [...JEST, "--testTimeout=60000"];
  const vitest = [...VITEST, "--testTimeout=60000", "--hookTimeout=60000"];
  await t.test("Jest", () => passes("jest", jest, /Tests: +17 passed, 17 total/));
  await t.test("Jest, global setup", () => passes("jest-global", jest, /Tests: +1 passed/));
  await t.test("ts-jest, as in NestJS", () => passes("nest", jest, /Tests: +1 passed/));
  await t.test("Vitest", () => passes("vitest", vitest, /Tests +12 passed/));
  await t.test("Vitest, global setup", () => passes("vitest-global", vitest, /Tests +1 passed/));
  await t.test("Mocha and sinon", () => passes("mocha", [...MOCHA, "."], /5 passing/));
  for (const when of ["before the import", "before the start", "after the start"]) {
    const args = ["--test-reporter=tap", "scenarios.test.mjs"];
    await t.test(`node:test, mock timers ${when}`, () => passes("node", args, /# pass 2\n/, when));
  }
});
