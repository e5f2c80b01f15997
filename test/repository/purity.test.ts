/** Lint rules keep I/O, time and randomness out of the cores. Each forbidden access is tested once. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join, sep } from "node:path";
import { test } from "node:test";

import { makeFolder } from "../support/program.ts";
import { root } from "../support/root.ts";

const CORES = [
  "src/cluster/raft",
  "src/cluster/gossip",
  "src/groups/kafka/core",
  "src/groups/consumers/core",
];

const PLANTED: Readonly<Record<string, string>> = {
  "a file system": 'import { readFileSync } from "node:fs"; readFileSync("x");',
  "a file system by its old name": 'import { readFileSync } from "fs"; readFileSync("x");',
  "a file system, loaded later": 'export const fs = import("node:fs");',
  "the clock": "export const now = Date.now();",
  "the other clock": "export const now = performance.now();",
  chance: "export const x = Math.random();",
  "chance, taken apart": "const { random } = Math; export const x = random();",
  "an async function": "export async function f() {}",
  "an async arrow": "export const f = async () => {};",
  "an async method": "export class A { async f() {} }",
  "a promise": "export const x = Promise.resolve(1);",
  "a timer": "setTimeout(() => {}, 1);",
  "a turn of the event loop": "queueMicrotask(() => {});",
  "the process": "export const x = process.env;",
  "anything through globalThis": "export const x = globalThis.setTimeout;",
};

/** The files in which the project's configuration reports one of the `rules`. */
function rejectedIn(folder: string, files: Record<string, string>, rules: RegExp): string[] {
  const config = readFileSync(join(root, ".oxlintrc.json"), "utf8");
  const withoutTypes = config.replace('"typeAware": true', '"typeAware": false');
  writeFileSync(join(folder, ".oxlintrc.json"), withoutTypes);
  for (const name of ["node_modules", "scripts"]) {
    symlinkSync(join(root, name), join(folder, name), "junction");
  }
  for (const [path, code] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), code);
  }
  const linter = [join(root, "node_modules/oxlint/bin/oxlint"), "--format", "unix", "src"];
  const { stdout } = spawnSync(process.execPath, linter, { cwd: folder, encoding: "utf8" });
  const findings = stdout.split("\n").filter((line) => rules.test(line));
  return [
    ...new Set(findings.map((line) => line.slice(0, line.indexOf(":")).replaceAll(sep, "/"))),
  ];
}

test("the linter rejects each impure access in each core, and only there", (t) => {
  const impure = Object.fromEntries(
    CORES.flatMap((core) =>
      Object.entries(PLANTED).map(([name, code]) => [`${core}/${name}.ts`, code]),
    ),
  );
  const allowed = {
    "src/cluster/replica/planted.ts": "export const now = Date.now();",
    "src/cluster/raft/planted.test.ts": "export const now = Date.now();",
    "src/cluster/raft/planted.ts": "export const quorum = (voters) => Math.floor(voters / 2) + 1;",
  };
  const rejected = rejectedIn(makeFolder(t), { ...impure, ...allowed }, /\(no-(restricted|nodejs)/);
  assert.deepEqual(rejected.sort(), Object.keys(impure).sort());
});

test("the linter rejects tuple declarations and multi-line bodies without braces", (t) => {
  const files = {
    "src/braces.ts": "if (a)\n  b();",
    "src/tuple.ts": "export const [a, b] = [1, 2] as const;",
    "src/fine.ts": "export const [a, b] = [...c];\nif (a) b();",
  };
  const rejected = rejectedIn(makeFolder(t), files, /\((curly|no-tuple-declaration)/);
  assert.deepEqual(rejected.sort(), ["src/braces.ts", "src/tuple.ts"]);
});
