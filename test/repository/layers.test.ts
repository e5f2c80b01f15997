/** The structure of the repository: allowed imports between folders, and a few rules of style. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";

import {
  isGenerated,
  isTest,
  readAllSources,
  readSources,
  type Source,
} from "../support/sources.ts";
import { findCycles, findLayerViolations } from "./layer-rules.ts";
import { findClosedFolders, findStyleViolations } from "./style-rules.ts";

const allSrc = readAllSources("src");
const src = allSrc.filter(({ path }) => !isGenerated(path));
const sim = readSources("sim");
const around = ["test", "bench", "scripts"].flatMap((folder) => readSources(folder));

describe("the repository", () => {
  test("imports follow the table of layers, and use index.ts", () => {
    assert.deepEqual(findLayerViolations([...src, ...sim]), []);
  });

  test("there are no import cycles, even through generated files", () => {
    assert.deepEqual(findCycles([...allSrc, ...sim]), []);
  });

  test("the rules of style are followed", () => {
    assert.deepEqual(findStyleViolations([...src, ...sim, ...around]), []);
  });

  test("no two limits.ts files define the same name", () => {
    const names = src
      .filter(({ path }) => path.endsWith("/limits.ts"))
      .flatMap(({ text }) => text.match(/(?<=^export const )\w+/gm) ?? []);
    assert.deepEqual(
      names.filter((name, at) => names.indexOf(name) !== at),
      [],
    );
  });

  test("a server's caches and buffers take their sizes from the memory plan", () => {
    const size =
      /const (\w*(?:cache|buffer|kept|ahead|fetched|tail|recent)\w*)[^=\n]*= (\d+) \* (?:MiB|1_?024 \* 1_?024|2 \*\* 20)/gi;
    const names = src
      .filter(({ path }) => !isTest(path) && !/^src\/(memory|clients|cli|console)\//.test(path))
      .flatMap(({ text }) => [...text.matchAll(size)])
      .flatMap(([, name, sizeMiB]) => (Number(sizeMiB) > 2 ? [name] : []));
    // This one must hold the largest record, and fails a call instead of delaying it.
    assert.deepEqual(names, ["forwardedWorkKeptBytesMax"]);
  });

  test("only startThread creates worker threads", () => {
    const starters = src
      .filter(({ path, imports }) => !isTest(path) && imports.includes("node:worker_threads"))
      .filter(({ text }) => text.includes("new Worker("))
      .map(({ path }) => path);
    assert.deepEqual(starters, ["src/threads/start-thread.ts"]);
  });

  test("each folder has an index.ts", () => {
    assert.deepEqual(findClosedFolders(src), []);
  });
});

describe("the rules detect violations", () => {
  const source = (path: string, text: string): Source => ({
    path,
    text,
    imports: [...text.matchAll(/from "(.+?)"/g)].map((match) => match[1] ?? ""),
  });

  const layers: readonly [path: string, text: string, found: RegExp][] = [
    ["src/base/a.ts", 'import { join } from "node:path"', /no node: import/],
    ["src/base/a.ts", 'import { x } from "#storage/log"', /may not import "storage\/log"/],
    ["src/clients/browser/a.ts", 'import { join } from "node:path"', /no node: import/],
    ["src/cluster/raft/a.ts", 'import { x } from "#storage/log"', /may not import "storage\/log"/],
    [
      "src/server/service/a.ts",
      'export { x } from "../../api/codecs/status.ts"',
      /through its index.ts/,
    ],
    ["src/agent/a.ts", 'import type { X } from "#clients/node"', /may not import "clients\/node"/],
    ["src/storage/log/a.ts", 'import { x } from "../../../test/x.ts"', /may not import "test"/],
    ["src/storage/log/read/a.ts", 'import type { X } from "../replace/x.ts"', /which is above it/],
    ["src/storage/log/read/a.ts", 'import { x } from "../extra/x.ts"', /not in LOG_ORDER/],
    ["src/extra/a.ts", "", /not a layer/],
    [
      "sim/a.ts",
      'import { x } from "../src/server/service/index.ts"',
      /may not import "server\/service"/,
    ],
  ];
  for (const [path, text, found] of layers) {
    test(`${path}: ${text}`, () => {
      assert.match(findLayerViolations([source(path, text)]).join("\n"), found);
    });
  }

  test("a cycle of three files", () => {
    const a = source("src/storage/log/a.ts", 'import { b } from "./b.ts"');
    const b = source("src/storage/log/b.ts", 'import type { C } from "./deep/c.ts"');
    const c = source("src/storage/log/deep/c.ts", 'export { a } from "../a.ts"');
    assert.deepEqual(findCycles([a, b, c]), [
      "src/storage/log/a.ts → src/storage/log/b.ts → src/storage/log/deep/c.ts → src/storage/log/a.ts",
    ]);
  });

  test("a file with too much code, however many comments and blank lines it has", () => {
    const text = "/**\n * a\n *\n */\n// b\n\n*c() {} // d\n";
    const violations = (lines: number): string[] =>
      findStyleViolations([source("src/base/a.ts", text.repeat(lines))]);
    assert.deepEqual(violations(800), []);
    assert.deepEqual(violations(801), ["src/base/a.ts: 801 lines of code; at most 800"]);
  });

  test("a folder without an index.ts", () => {
    assert.deepEqual(findClosedFolders([source("src/storage/log/a.ts", "")]), ["src/storage/log"]);
  });
});
