/** The packed file on newer versions of Node, and the portable tier on Node for Windows. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { test } from "node:test";

import { makeProject, PROJECT_VARIABLE } from "../../package/project.ts";
import { commandExists, skipUnless } from "../../support/require.ts";
import { FREE_PORT_VARIABLES, runProgram } from "../../support/program.ts";
import { until } from "../../support/until.ts";
import { installNode } from "./nodes/install.ts";
import { windowsPath, Wine } from "./nodes/wine.ts";

const needsLinux = skipUnless(
  process.platform === "linux" && process.arch === "x64",
  "Linux on x64",
);
const needsWine = skipUnless(commandExists("wine"), "the program wine");
/** Other arguments for the test runner under Wine, such as `src/storage`. */
const WINE_TESTS = process.env["WINE_TESTS"] ?? "--tier portable";

function closingLines(output: string): string {
  return output.trim().split("\n").slice(-2).join("; ");
}

test("other builds of Node", needsLinux, async (t) => {
  const project = await makeProject(t);

  for (const major of ["22", "26"] as const) {
    await t.test(`Node ${major} passes the tests of the packed file`, async () => {
      const PATH = `${await installNode(major)}${delimiter}${process.env["PATH"]}`;
      const args = "--import tsx test/all.ts --tier portable test/package".split(" ");
      const output = runProgram("node", args, { env: { PATH, [PROJECT_VARIABLE]: project } });
      assert.match(closingLines(output), new RegExp(`Node v${major}\\.`));
    });
  }

  await t.test("Node for Windows, under Wine", needsWine, async (t) => {
    using wine = new Wine();
    wine.boot();

    await t.test("passes the tests of the packed file and of storage", async () => {
      const args = [...(await wine.typeScriptFlags()), "test/all.ts", ...WINE_TESTS.split(" ")];
      const tests = await wine.node(args, { [PROJECT_VARIABLE]: windowsPath(project) });
      assert.equal(await tests.exitCode, 0, tests.output());
      process.stdout.write(`Under Wine: ${closingLines(tests.output())}\n`);
    });

    // Only here: a program for Windows cannot send Ctrl-C with Node, but Wine turns SIGINT into it.
    await t.test("ends dev --temporary at Ctrl-C, and deletes its data", async () => {
      const main = windowsPath(join(project, "node_modules/proglog/dist/cli/main.js"));
      const dev = await wine.node([main, "dev", "--temporary"], FREE_PORT_VARIABLES);
      await until(() => dev.output().includes(" ready: "), dev.output);
      const [, data = "none"] = /the data in (.+) will be deleted/.exec(dev.output()) ?? [];
      assert.ok(existsSync(wine.onDriveC(data)), dev.output());
      dev.child.kill("SIGINT");
      assert.equal(await dev.exitCode, 0, dev.output());
      assert.ok(!existsSync(wine.onDriveC(data)));
    });
  });
});
