/** Documents are of the repository: their links lead to what is there. */
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join, posix } from "node:path";
import { describe, test } from "node:test";

import { USER_ROWS } from "../../bench/runner/user-rows.ts";
import { findVersionFaults } from "../../scripts/release/checks.ts";
import { root } from "../support/root.ts";
import { DEFINITIONS } from "../../src/server/telemetry/index.ts";
import { findDocuments, readDocument } from "./documents.ts";
import { findBrokenLinks, findLinks, leadsSomewhere } from "./links.ts";
import { metricNamesIn } from "./metric-names.ts";
import { LAYERS } from "./layer-rules.ts";
import { findFiles, findShellComments, findSnippets } from "./snippets.ts";

const README_LINES_MAX = 155;

const { files } = JSON.parse(readDocument("package.json")) as { files: string[] };

/** Whether the package has a file or folder. npm always adds the README and the licence. */
function isShipped(path: string): boolean {
  const listed = ["README.md", "LICENSE", "package.json", ...files];
  const isIn = (prefix: string): boolean =>
    listed.some((entry) => `${prefix}${path}/`.startsWith(`${entry}/`));
  return isIn("") && !isIn("!");
}

describe("documents", () => {
  for (const name of findDocuments()) {
    test(`${name}: links lead somewhere`, () => {
      assert.deepEqual(findBrokenLinks(join(root, name)), []);
    });
  }

  test("the pages and headings that deployment files name exist", () => {
    const links = readdirSync(join(root, "deploy"), { recursive: true, encoding: "utf8" })
      .filter((name) => /\.(yaml|json|tpl|txt)$/.test(name) && !name.includes("node_modules"))
      .flatMap(
        (name) => readDocument(join("deploy", name)).match(/docs\/[\w/-]+\.md(#[\w-]+)?/g) ?? [],
      );
    assert.ok(links.some((link) => link.includes("#")));
    assert.deepEqual(
      links.filter((link) => !leadsSomewhere(join(root, "README.md"), link)),
      [],
    );
  });

  test("pages of the package link only to files of the package", () => {
    const outside = findDocuments()
      .filter(isShipped)
      .flatMap((name) =>
        findLinks(readDocument(name))
          .filter((link) => !/^(https?:|#)/.test(link))
          .filter((link) => !isShipped(posix.join(dirname(name), link.replace(/#.*/, ""))))
          .map((link) => `${name}: ${link} is not in the package, so name it without a link`),
      );
    assert.deepEqual(outside, []);
  });

  test("the README stays short", () => {
    const lines = readDocument("README.md").trimEnd().split("\n").length;
    assert.ok(lines <= README_LINES_MAX, `the README has ${lines} lines`);
  });

  test("the README has a queue and a Kafka test, both marked to be run and compared", () => {
    const page = readDocument("README.md");
    const files = findFiles(page);
    assert.match(files.get("queue.mjs") ?? "", /client\.queue\(/);
    assert.match(files.get("broker.mjs") ?? "", /from "kafkajs"/);
    const compared = findSnippets(page).filter(({ printed }) => printed !== undefined);
    assert.deepEqual(
      compared.map(({ text }) => text),
      ["node queue.mjs", "node broker.mjs"],
    );
  });

  test("the paths in src/ that they name exist", () => {
    const named = findDocuments().flatMap((name) =>
      [...readDocument(name).matchAll(/(?<![\w/])src\/[\w./-]*\w/g)].map(([path]) => ({
        name,
        path,
      })),
    );
    assert.ok(named.length > 50, `${named.length} paths`);
    // A recipe also names the files that it tells its reader to save.
    assert.deepEqual(
      named.filter(
        ({ name, path }) =>
          !existsSync(join(root, path)) && !findFiles(readDocument(name)).has(path),
      ),
      [],
    );
  });

  test("the metrics that they name exist", () => {
    const known = new Set(DEFINITIONS.map(({ name }) => `proglog_${name}`));
    const named = findDocuments().flatMap((name) => [...metricNamesIn(name)]);
    assert.deepEqual(
      named.filter((name) => !known.has(name)),
      [],
    );
  });

  test("commands can be pasted: shell blocks have no comments", () => {
    const found = findDocuments().flatMap((name) =>
      findShellComments(readDocument(name)).map((line) => `${name}: ${line}`),
    );
    assert.deepEqual(found, []);
  });

  test("programs keep listening after a signal, because npm can deliver it twice", () => {
    const examples = readdirSync(join(root, "examples"), { recursive: true, encoding: "utf8" })
      .filter((name) => /\.(m?js|ts|md)$/.test(name) && !name.includes("node_modules"))
      .map((name) => join("examples", name));
    const listensOnce = /process\.once\(\s*(["'`]SIG|signal)|once\(\s*process,\s*["'`]SIG/;
    assert.deepEqual(
      [...findDocuments(), ...examples].filter((name) => listensOnce.test(readDocument(name))),
      [],
    );
  });

  test("documents, chart and image name the version of package.json", () => {
    assert.deepEqual(findVersionFaults(), []);
  });

  test("each row for users is in the manual, and not also on the page of the benchmarks", () => {
    const rowsOf = (name: string): string => readDocument(name).replaceAll(/ +/g, " ");
    const bench = rowsOf("bench/README.md");
    const manual = rowsOf("docs/performance.md");
    for (const { row, what } of USER_ROWS) {
      assert.ok(!bench.includes(`| ${row} |`), row);
      assert.ok(manual.includes(`| ${what} |`), what);
    }
  });

  test("the page on architecture lists the imports that each layer may have", () => {
    const page = readFileSync(join(root, "docs", "internals", "architecture.md"), "utf8");
    const listed = new Map<string, readonly string[]>();
    for (const [, layer = "", cell = ""] of page.matchAll(/^\| `([\w/-]+)` .*\|([^|\n]*)\|$/gm)) {
      if (!Object.hasOwn(LAYERS, layer)) continue;
      const named = [...cell.matchAll(/`([\w/-]+)`/g)].map((match) => match[1] ?? "");
      listed.set(layer, cell.includes("all in the preceding rows") ? [...listed.keys()] : named);
    }
    const sorted = (layers: Iterable<readonly [string, readonly string[]]>): unknown =>
      Object.fromEntries([...layers].map(([layer, others]) => [layer, [...others].sort()]));
    assert.deepEqual(sorted(listed), sorted(Object.entries(LAYERS)));
  });

  test("its picture has all top folders, in the order of their imports", () => {
    const page = readFileSync(join(root, "docs", "internals", "architecture.md"), "utf8");
    const [picture = ""] = /^src\/\n[^`]+/m.exec(page) ?? [];
    const folders = Array.from(picture.matchAll(/^ {2}(\w+)\//gm), ([, name]) => name);
    const topOf = (layer: string): string | undefined => layer.split("/")[0];
    assert.deepEqual(new Set(folders), new Set(Object.keys(LAYERS).map(topOf)));
    for (const [layer, others] of Object.entries(LAYERS)) {
      const above = folders.slice(0, folders.indexOf(topOf(layer)));
      const upward = others.filter((other) => above.includes(topOf(other)));
      assert.deepEqual(upward, [], layer);
    }
  });
});

test("the introductory examples that advance the clock use the manual one", () => {
  for (const name of ["README.md", "docs/test-your-application.md"]) {
    const page = readDocument(name);
    const starts = [...page.matchAll(/const (\w+) = await startTestServer\(([^)]*)\)/g)];
    const timed = starts.filter(([, server]) => page.includes(`${server}.advance(`));
    assert.notEqual(timed.length, 0, name);
    for (const [, , options = ""] of timed) assert.match(options, /clock: "manual"/, name);
  }
});
