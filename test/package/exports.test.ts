/** The values that the package exports. A new name is a new promise: add it here on purpose. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { root } from "../support/root.ts";

const NAMES: Readonly<Record<string, string>> = {
  ".": `Client ClusterClient Producer ProglogError RecordStream Sent Topic TypedLog TypedProducer
    WholeTopic bytes connect json registerScheme text`,
  "./log": "EmbeddedLog EmbeddedRecords openLog realDisk",
  "./agent": "completeConfig letHeapGrow loadConfig startAgent",
  "./browser": "HttpLog ProglogError connect textOf",
  "./testing": "startTestServer",
};

const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as {
  exports: Record<string, { default: { types: string } }>;
};

test("the package has five entry points", () => {
  assert.deepEqual(Object.keys(exports), [...Object.keys(NAMES), "./package.json"]);
});

for (const [entry, names] of Object.entries(NAMES)) {
  test(`${join("proglog", entry)} exports the listed names, and no others`, async () => {
    const declarations = exports[entry]?.default.types ?? "";
    const source = join(
      root,
      declarations.replace("dist/bundle/", "src/").replace(/\.d\.ts$/, ".ts"),
    );
    const values = (await import(pathToFileURL(source).href)) as object;
    assert.deepEqual(Object.keys(values), names.split(/\s+/));
  });
}
