/** A data directory in which a server has left transactions, without a server. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { TransactionRig } from "../../../test/log/transaction-rig.ts";
import { makeFolder } from "../../../test/support/program.ts";
import { runCli } from "../../../test/support/server.ts";
import { openLog } from "#clients/embedded";
import type { EmbeddedLog } from "#clients/embedded";

/** The records 0 (aborted), 1 and 2 (committed after a record of `default`), and 3 (open). */
async function makeLog(t: TestContext): Promise<string> {
  const dataDir = join(makeFolder(t), "data");
  await using log = await openLog(dataDir, { freeBytesMin: 0, fsync: false });
  const rig = new TransactionRig(log.storage);
  rig.create("a");
  rig.init("x");
  rig.add("x", "a/0");
  rig.produce("x", "a/0", 1, 1);
  rig.end("x", "abort");
  rig.produce(undefined, "a/0", 1, 1);
  rig.produce("x", "a/0", 1, 1);
  await log.append([{ value: "plain" }]);
  rig.end("x", "commit");
  rig.produce("x", "a/0", 1, 1);
  await log.storage.sync();
  return dataDir;
}

async function valuesOf(log: EmbeddedLog): Promise<string[]> {
  const values: string[] = [];
  for await (const { value } of log.topic("a").records()) {
    values.push(String(value && Buffer.from(value)));
  }
  return values;
}

test("openLog reads committed records, and does not truncate a commit", async (t) => {
  await using log = await openLog(await makeLog(t), { freeBytesMin: 0, fsync: false });
  assert.deepEqual(await valuesOf(log), ["1", "2"]);
  for (const offset of [0, 1, 5]) {
    await assert.rejects(log.topic("a").read(offset), { code: "OFFSET_OUT_OF_RANGE" });
  }
  await log.topic("a").erase(5);
  await assert.rejects(log.truncateBack(0), { code: "CONFIGURATION", message: /transaction/ });
  assert.deepEqual(await valuesOf(log), ["1", "2"]);
});

test("openLog reports committed records behind an open transaction", async (t) => {
  await using log = await openLog(await makeLog(t), { freeBytesMin: 0, fsync: false });
  const warn = t.mock.method(process, "emitWarning", () => undefined);
  await valuesOf(log);
  assert.equal(warn.mock.callCount(), 0);
  await log.topic("a").append([{ value: "behind" }]);
  assert.deepEqual(await valuesOf(log), ["1", "2"]);
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /incomplete: .* from offset 5 /);
});

test("dump describes the entries of transactions, and verify counts the open ones", async (t) => {
  const dataDir = await makeLog(t);
  const { stdout } = await runCli(["log", "dump", dataDir, "--records"]);
  const lines = stdout.split("\n").filter((line) => line.includes('"type":"transaction"'));
  const entries = lines.map((line) => JSON.parse(line) as Record<string, unknown>);
  assert.deepEqual(
    entries.map((each) => [each["change"], each["transactional_id"], each["producer_id"]].join()),
    ["init,x,3", "add,x,3", "end,x,3", "end,x,3"],
  );
  assert.match(lines[2] ?? "", /"result":"abort".*"first_offset":0.*"topic":"a".*"marker":"abort"/);
  const verified = await runCli(["log", "verify", dataDir]);
  assert.equal(verified.code, 0, verified.stdout);
  assert.match(verified.stdout, /open.transactions"?: ?1/);
});
