/** Documents are of the repository: their links lead to what is there. */
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, test } from "node:test";

import { root } from "../support/root.ts";
import { LAYERS } from "./layer-rules.ts";
import { findShellComments } from "./snippets.ts";

function findDocuments(): string[] {
  const top = readdirSync(root).filter((name) => name.endsWith(".md"));
  const docs = readdirSync(join(root, "docs"), { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".md"))
    .map((name) => join("docs", name));
  return [...top, ...docs].sort();
}

/** Targets of links and of images, without those of code blocks. */
function findLinks(markdown: string): string[] {
  const prose = markdown.replaceAll(/^```[^]*?^```/gm, "").replaceAll(/`[^`\n]*`/g, "");
  return [...prose.matchAll(/\]\(([^)\s]+)\)/g)].map((match) => match[1] ?? "");
}

describe("documents", () => {
  for (const name of findDocuments()) {
    test(`${name}: links lead somewhere`, () => {
      const links = findLinks(readFileSync(join(root, name), "utf8"));
      const broken = links
        .filter((link) => !/^(https?:|#)/.test(link))
        .filter((link) => !existsSync(join(root, dirname(name), link.replace(/#.*$/, ""))));
      assert.deepEqual(broken, []);
    });
  }

  test("commands can be pasted: shell blocks have no comments", () => {
    const deploy = readdirSync(join(root, "deploy"), { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".md"))
      .map((name) => join("deploy", name));
    const found = [...findDocuments(), ...deploy].flatMap((name) =>
      findShellComments(readFileSync(join(root, name), "utf8")).map((line) => `${name}: ${line}`),
    );
    assert.deepEqual(found, []);
  });

  test("documents, chart and image name the version of package.json", () => {
    const read = (name: string): string => readFileSync(join(root, name), "utf8");
    const { version } = JSON.parse(read("package.json")) as { version: string };
    for (const [name, pattern] of [
      ["README.md", /proglog-(\d\S*)\.tgz/g],
      ["deploy/systemd/README.md", /proglog-(\d\S*)\.tgz/g],
      ["deploy/README.md", /VERSION=(\S+)/g],
      ["deploy/Dockerfile", /VERSION=(\S+)/g],
      ["deploy/helm/proglog/Chart.yaml", /^appVersion: "(.+)"$/gm],
    ] as const) {
      const named = [...read(name).matchAll(pattern)].map((match) => match[1]);
      assert.deepEqual([...new Set(named)], [version], name);
    }
  });

  test("the page on architecture lists the imports that each layer may have", () => {
    const page = readFileSync(join(root, "docs", "architecture.md"), "utf8");
    const listed = new Map<string, readonly string[]>();
    for (const [, layer = "", cell = ""] of page.matchAll(/^\| `(\w+)` .*\|([^|\n]*)\|$/gm)) {
      if (!Object.hasOwn(LAYERS, layer)) continue;
      const named = [...cell.matchAll(/`(\w+)`/g)].map((match) => match[1] ?? "");
      const isAllBut = cell.includes("all above but");
      listed.set(
        layer,
        isAllBut ? [...listed.keys()].filter((one) => !named.includes(one)) : named,
      );
    }
    const sorted = (layers: Iterable<readonly [string, readonly string[]]>): unknown =>
      Object.fromEntries([...layers].map(([layer, others]) => [layer, [...others].sort()]));
    assert.deepEqual(sorted(listed), sorted(Object.entries(LAYERS)));
  });
});
