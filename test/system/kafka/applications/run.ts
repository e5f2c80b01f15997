import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { cleanEnvironment } from "../../../support/program.ts";
import { root } from "../../../support/root.ts";
import { CONFLUENT_JS, installed, type Toolchain } from "../clients/install.ts";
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
];

export function nameOf({ client, settings }: Application): string {
  const listed = Object.entries(settings).map((setting) => setting.join("="));
  return `${client} (${listed.join(", ") || "defaults"})`;
}

/** Checks that all tests pass, and that all fail with a broken handler. Resolves with the milliseconds for one test. */
export async function runSuite(
  { client, settings, toolchain }: Application,
  { tests, movesTime }: { readonly tests: number; readonly movesTime: boolean },
): Promise<number> {
  const folder = toolchain === undefined ? root : await installed(toolchain);
  const testing = join(root, "dist", "testing", "index.js");
  const given = JSON.stringify({ client, settings, folder, testing, tests, movesTime });
  const args = [join(import.meta.dirname, "suite.mjs"), given];
  const options = { env: cleanEnvironment(), timeout: SUITE_MS_MAX };
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args, options);
  const { testMs, ...counts } = JSON.parse(stdout.trim().split("\n").at(-1) ?? "") as {
    readonly testMs: number;
  };
  assert.deepEqual(counts, { passed: tests, passedWhenBroken: 0 }, stdout + stderr);
  assert.doesNotMatch(stdout + stderr, /ProglogWarning|timed out/);
  return testMs;
}
