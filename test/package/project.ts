/** A project with the packed file and programs that use it, for tests on each runtime and system. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { promisify } from "node:util";
import { build } from "esbuild";

import { startTestServer } from "../../src/clients/test-server/index.ts";
import { differs, findFiles, findSnippets } from "../repository/snippets.ts";
import { installOffline, pack } from "../support/package.ts";
import { cleanEnvironment, freePorts, makeFolder, startProgram } from "../support/program.ts";
import { root } from "../support/root.ts";

/** Names the result of `makeProject` in another process, so that several runs share one project. */
export const PROJECT_VARIABLE = "PACKED_PROJECT";
/** A program that does not end by itself is killed after this time, and fails. */
const RUN_MS_MAX = 120_000;
/** These pages have `broker.mjs` and `orders.mjs`. */
const PAGES = ["README.md", "docs/client.md"]
  .map((name) => readFileSync(join(root, name), "utf8"))
  .join("\n");
const DEFAULT_ADDRESS = '"127.0.0.1:8400"';
export const PROGRAMS: readonly string[] = ["broker.mjs", "orders.mjs", "entries.mjs"];
/** Neither Bun nor Deno may call its maker, or keep a cache in the home directory. */
export const OFFLINE: Readonly<Record<string, string>> = {
  DO_NOT_TRACK: "1",
  NO_COLOR: "1",
  BUN_RUNTIME_TRANSPILER_CACHE_PATH: "0",
  DENO_NO_UPDATE_CHECK: "1",
  DENO_DIR: join(root, "node_modules", ".cache", "proglog", "deno"),
};
/** KafkaJS sets a timer for a time in the past, of which runtimes after Node 20 warn. */
const KAFKAJS_WARNING = /^.*TimeoutNegativeWarning: -\d{13} .*\n.*\n(\(Use .*\n)?/;

/** A command, and the arguments before the file of a program. */
export type Launcher = readonly [string, ...string[]];

/** Returns the output. Anything on stderr, such as a warning, fails the test. */
export async function run(cwd: string, [command, ...args]: Launcher, env = {}): Promise<string> {
  const options = { cwd, timeout: RUN_MS_MAX, maxBuffer: Infinity };
  const running = promisify(execFile)(command, args, {
    ...options,
    env: cleanEnvironment({ ...OFFLINE, KAFKAJS_NO_PARTITIONER_WARNING: "1", ...env }),
  });
  running.child.stdin?.end();
  const { stdout, stderr } = await running;
  assert.equal(stderr.replace(KAFKAJS_WARNING, ""), "");
  return stdout;
}

export function addKafkaJs(folder: string): void {
  const path = join("node_modules", "kafkajs");
  cpSync(join(root, path), join(folder, path), { recursive: true });
}

export async function makeProject(t: TestContext): Promise<string> {
  const project = makeFolder(t);
  installOffline(project, pack(project));
  addKafkaJs(project);
  writeFileSync(join(project, "package.json"), "{}");
  for (const [name, text] of findFiles(PAGES)) {
    // The default port may belong to another server.
    writeFileSync(join(project, name), text.replace(DEFAULT_ADDRESS, "process.argv[2]"));
  }
  assert.match(readFileSync(join(project, "orders.mjs"), "utf8"), /connect\(process\.argv/);
  const sources = import.meta.dirname;
  cpSync(join(sources, "entries.mjs"), join(project, "entries.mjs"));
  const outfile = join(project, "codecs.mjs");
  const entryPoints = [join(sources, "codecs.ts")];
  await build({ entryPoints, outfile, bundle: true, platform: "node", format: "esm" });
  return project;
}

/** Runs `PROGRAMS`. Returns the data directory of the last, with a topic for each codec. */
export async function runPrograms(
  t: TestContext,
  cwd: string,
  launch: (name: string) => Launcher,
): Promise<string> {
  await using server = await startTestServer();
  for (const name of ["broker.mjs", "orders.mjs"]) {
    const snippet = findSnippets(PAGES).find(({ text }) => text === `node ${name}`);
    assert.ok(snippet?.printed !== undefined, `the manual has the output of ${name}`);
    assert.equal(differs(snippet, await run(cwd, [...launch(name), server.address])), undefined);
  }
  const dataDir = join(makeFolder(t), "data");
  assert.equal(await run(cwd, [...launch("entries.mjs"), dataDir]), "used\n");
  return dataDir;
}

export async function useCommandLine(
  t: TestContext,
  cwd: string,
  launcher: Launcher,
  dataDir: string,
): Promise<void> {
  const [command, ...args] = [...launcher, "node_modules/proglog/dist/cli/main.js"];
  const env = { ...OFFLINE, ...freePorts(dataDir) };
  const server = await startProgram(t, command, [...args, "agent"], { cwd, env });
  const proglog = (...more: string[]): Promise<string> =>
    run(cwd, [command, ...args, ...more], { PROGLOG_ADDRESS: server.grpc });
  const expected = await proglog("consume", "--topic", "none");
  assert.ok(expected.length > 2_000_000);
  for (const topic of ["gzip", "snappy", "lz4", "zstd"]) {
    assert.ok((await proglog("consume", "--topic", topic)) === expected, topic);
  }
  assert.equal(await server.end("SIGTERM"), 0, server.stderr());
}
