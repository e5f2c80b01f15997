/** The packed package on Bun, on Deno, and in the bundle of an application. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { build } from "esbuild";
import type { Format } from "esbuild";

import {
  addKafkaJs,
  type Launcher,
  makeProject,
  OFFLINE,
  PROGRAMS,
  runPrograms,
  useCommandLine,
} from "../../package/project.ts";
import { useLibraries } from "../../package/use-libraries.ts";
import { makeFolder } from "../../support/program.ts";
import { skipUnless } from "../../support/require.ts";
import { installRuntime } from "./runtimes/install.ts";

/**
 * glibc overwrites freed memory with this byte. A use of a freed HTTP/2 session, which the server
 * must avoid on Deno, then crashes in every run.
 */
const OVERWRITE_FREED = { MALLOC_PERTURB_: "165" };
const RUNTIMES = [
  ["bun", "--no-install"],
  ["deno", "run", "--allow-all", "--cached-only"],
] as const;

/** Writes `PROGRAMS` with the package in them into a folder that has no other copy of it. */
async function bundle(t: TestContext, project: string, format: Format): Promise<string> {
  const folder = makeFolder(t);
  for (const name of PROGRAMS) {
    const text = readFileSync(join(project, name), "utf8");
    // CommonJS has no `await` at the top level.
    const contents = `${text.replace(/^[^]*^import .*\n/m, "$&(async () => {\n")}})();`;
    const { warnings } = await build({
      stdin: { contents, resolveDir: project },
      outfile: join(folder, `${name}.${format === "esm" ? "mjs" : "cjs"}`),
      bundle: true,
      minify: true,
      platform: "node",
      format,
      // KafkaJS calls `require`, which an ES module does not have.
      external: ["kafkajs"],
    });
    assert.deepEqual(warnings, []);
  }
  addKafkaJs(folder);
  return folder;
}

test("the packed package", async (t) => {
  const project = await makeProject(t);
  const needs = skipUnless(process.platform === "linux", "Linux");
  for (const [name, ...args] of RUNTIMES) {
    const install = async (): Promise<Launcher> => [await installRuntime(name), ...args];
    await t.test(`works on ${name}, with its command line`, needs, async (t) => {
      const launcher = await install();
      const dataDir = await runPrograms(t, project, (file) => [...launcher, file]);
      await useCommandLine(t, project, launcher, dataDir);
    });
    const serverEnv = name === "deno" ? OVERWRITE_FREED : {};
    await t.test(`has TLS, permissions, metrics and traces on ${name}`, needs, async (t) =>
      useLibraries(t, project, { launcher: await install(), env: OFFLINE, serverEnv }),
    );
  }
  for (const [format, suffix] of [
    ["esm", "mjs"],
    ["cjs", "cjs"],
  ] as const) {
    await t.test(`works in a bundle of esbuild in the format ${format}`, async (t) => {
      const folder = await bundle(t, project, format);
      await runPrograms(t, folder, (file) => [process.execPath, `${file}.${suffix}`]);
    });
  }
});
