/** `docs/reference/configuration.md` has the settings, options, exit codes and limits of the code. */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";

import { loadConfig } from "../../src/server/agent/index.ts";
import { makeFolder } from "../support/program.ts";
import { root } from "../support/root.ts";
import { PAGE, settingsWithoutTopic, withTables } from "./configuration-page.ts";

describe(PAGE, () => {
  const page = readFileSync(join(root, PAGE), "utf8");

  test("has the tables that the code gives", async () => {
    const remedy = "run: node --import tsx scripts/configuration.ts";
    assert.equal(page, await withTables(page), remedy);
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
