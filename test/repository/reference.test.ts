/** `docs/reference` has the settings, limits, errors, routes and metrics of the code. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";

import { PAGES, regenerated } from "../../scripts/reference/pages.ts";
import { settingsWithoutTopic } from "../../scripts/reference/settings.ts";
import { loadConfig } from "../../src/agent/index.ts";
import { makeFolder } from "../support/program.ts";
import { readDocument } from "./documents.ts";

for (const path of Object.keys(PAGES)) {
  test(`${path} has the lists that the code gives`, async () => {
    const page = readDocument(path);
    const remedy = "run: node --import tsx scripts/reference.ts";
    assert.equal(page, await regenerated(path, page), remedy);
  });
}

describe("the page on configuration", () => {
  const page = readDocument("docs/reference/configuration.md");

  test("has every setting", () => {
    assert.deepEqual(settingsWithoutTopic(), []);
  });

  test("has examples that a server accepts", async (t) => {
    const examples = [...page.matchAll(/^```yaml\n([^]*?)^```/gm)].map(([, text = ""]) => text);
    assert.ok(examples.length > 0);
    const configFile = join(makeFolder(t), "example.yaml");
    const env = { PROGLOG_GOSSIP_KEY: Buffer.alloc(32, 1).toString("base64") };
    for (const example of examples) {
      writeFileSync(configFile, example);
      await loadConfig({ configFile, env });
    }
  });
});
