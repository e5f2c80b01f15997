import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { Log, openDataDirectory } from "../../src/storage/log/index.ts";
import { fill, MemoryArchive, settle } from "../../src/storage/log/testing/tiered-log.ts";
import { makeFolder } from "../support/program.ts";
import { runCli } from "../support/server.ts";

test("offline commands name cold segments, and take them neither for damage nor for empty", async (t) => {
  const path = join(makeFolder(t), "data");
  const directory = await openDataDirectory(path);
  const log = await Log.open({
    directory: directory.logDirectory("default"),
    segmentBytesMax: 12_000,
  });
  await directory.finishFirstStart();
  const metaText = (): Promise<string> => readFile(join(path, "meta.json"), "utf8");
  const formerMeta = await metaText();
  await directory.setColdArchive("7");
  await fill(log, 20);
  log.retention.reclaim.start();
  log.tiering.start({ source: await MemoryArchive.of(log), localBytes: 1 });
  await settle(log);
  await log.close();
  await directory.close();
  assert.match(await metaText(), /"formatVersion": 2/);

  const verified = await runCli(["log", "verify", path]);
  assert.match(verified.stdout, /not checked: \d+ segments .*\nwhole: /);
  const dumped = await runCli(["log", "dump", path]);
  assert.match(dumped.stderr, /\(cold segments\) are not shown/);
  assert.match(dumped.stdout, /"busy"/);
  const exported = await runCli(["log", "export", path]);
  assert.notEqual(exported.code, 0);
  assert.match(exported.stderr, /only in the archive/);

  await using again = await openDataDirectory(path);
  await again.setColdArchive(undefined);
  assert.equal(await metaText(), formerMeta);
});
