import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { cleanEnvironment } from "../../../support/program.ts";
import { root } from "../../../support/root.ts";
import { CONFLUENT_JS } from "../clients/install.ts";
import { installed, type Toolchain } from "../../support/toolchain.ts";
import { NEST } from "../tools/install.ts";

export interface Application {
  /** Its function in `applications.mjs`. */
  readonly client: string;
  /** Those of its consumer that are not the defaults. */
  readonly settings: Readonly<Record<string, unknown>>;
  /** Undefined: the client is a dependency of this repository. */
  readonly toolchain?: Toolchain;
}

const SUITE_MS_MAX = 600_000;
const FAST_COMMITS = { "auto.commit.interval.ms": 10 };

export const APPLICATIONS: readonly Application[] = [
  { client: "kafkajs", settings: {} },
  { client: "nest", settings: {}, toolchain: NEST },
  { client: "platformatic", settings: { autocommit: false } },
  { client: "confluent", settings: FAST_COMMITS, toolchain: CONFLUENT_JS },
  {
    client: "confluent",
    settings: { ...FAST_COMMITS, "group.protocol": "consumer" },
    toolchain: CONFLUENT_JS,
  },
  { client: "worker", settings: {} },
];

export function nameOf({ client, settings }: Application): string {
  const listed = Object.entries(settings).map((setting) => setting.join("="));
  return `${client} (${listed.join(", ") || "defaults"})`;
}

/** Runs a program of this folder with the built package. `result` is the last line of its standard output. */
export async function runProgram(
  program: string,
  { client, settings, toolchain }: Application,
  more: object,
): Promise<{ readonly result: unknown; readonly output: string }> {
  const folder = toolchain === undefined ? root : await installed(toolchain);
  const testing = join(root, "dist", "testing", "index.js");
  const given = JSON.stringify({ client, settings, folder, testing, ...more });
  const args = [join(import.meta.dirname, program), given];
  const options = { env: cleanEnvironment(), timeout: SUITE_MS_MAX };
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args, options);
  return { result: JSON.parse(stdout.trim().split("\n").at(-1) ?? ""), output: stdout + stderr };
}

/** Checks that all tests pass, and that all fail with a broken handler. Resolves with the milliseconds for one test. */
export async function runSuite(
  application: Application,
  suite: { readonly tests: number; readonly movesTime: boolean },
): Promise<number> {
  const { result, output } = await runProgram("suite.mjs", application, suite);
  const { testMs, ...counts } = result as { readonly testMs: number };
  assert.deepEqual(counts, { passed: suite.tests, passedWhenBroken: 0 }, output);
  assert.doesNotMatch(output, /ProglogWarning|timed out/);
  return testMs;
}
