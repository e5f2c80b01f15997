import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { makeFolder } from "../../test/support/program.ts";
import { configuredLimitBytes } from "./restart.ts";

const MiB = 2 ** 20;

test("the last flag overrides the environment, which overrides the file", (t) => {
  const file = join(makeFolder(t), "proglog.yaml");
  writeFileSync(file, "# memory-limit: 100MiB\nmemory-limit: 300 MiB # small\n");
  const env = { PROGLOG_CONFIG_FILE: file, PROGLOG_MEMORY_LIMIT: "400MB" };
  const flags = ["--memory-limit=1GiB", "--memory-limit", "256MiB"];
  assert.equal(configuredLimitBytes(flags, env), 256 * MiB);
  assert.equal(configuredLimitBytes([], env), 400e6);
  assert.equal(configuredLimitBytes(["--config-file", file], {}), 300 * MiB);
  writeFileSync(file, '{"rpc-port":0,"memory-limit":268435456}');
  assert.equal(configuredLimitBytes([], { PROGLOG_CONFIG_FILE: file }), 256 * MiB);
});

test("a missing, unreadable or invalid limit is no limit", () => {
  for (const flag of ["--json", "--memory-limit", "--memory-limit=0", "--config-file=missing"]) {
    assert.equal(configuredLimitBytes([flag], {}), Infinity, flag);
  }
});
