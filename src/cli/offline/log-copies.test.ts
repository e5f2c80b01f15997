/** `proglog log …` and `openLog` on a data directory with a compacted topic. */
import assert from "node:assert/strict";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { beginCopy, compactByHand } from "../../../test/log/rounds.ts";
import type { Put } from "../../../test/log/rounds.ts";
import { makeFolder } from "../../../test/support/program.ts";
import { runCli } from "../../../test/support/server.ts";
import { openLog } from "#clients/embedded";
import type { EmbeddedRecords } from "#clients/embedded";
import { encodeTransaction, ENTRY_TYPE, NEW_PRODUCER_ID } from "#storage/log";
import type { Log } from "#storage/log";

type Json = Record<string, unknown>;

const OPTIONS = { freeBytesMin: 0 };

/** Writes entries like a server, whose first term is 2. */
function putInto(engine: Log): Put {
  const term = 2;
  return async (type, payload) => {
    await engine.saveHardState({ ...engine.hardState, term });
    const { nextOffset: baseOffset, lastAppendedAt: appendedAt } = engine;
    const index = engine.lastIndex + 1;
    engine.append({ index, term, type, baseOffset, appendedAt, recordCount: 0, payload });
    return engine.sync();
  };
}

/** A record of `default`, then a copy with the offsets 1 and 2, the offset 3, and an unfinished copy. */
async function makeLog(t: TestContext): Promise<string> {
  const dataDir = join(makeFolder(t), "data");
  await using log = await openLog(dataDir, OPTIONS);
  const engine = log.storage;
  const put = putInto(engine);
  const write = (key: string, value: string) => log.topic("prices").append([{ key, value }]);
  await log.append([{ value: "plain" }]);
  await log.createTopic("prices", { settings: { "cleanup.policy": "compact" } });
  await write("a", "replaced");
  await write("b", "survivor");
  await write("a", "second");
  const partition = engine.topics.named("prices")?.partitions[0] ?? assert.fail();
  await compactByHand(engine, put, partition, { batchBytes: 1 });
  await write("c", "own");
  await beginCopy(engine, put, partition);
  return dataDir;
}

async function run(code: number, ...args: string[]): Promise<Json[]> {
  const result = await runCli(["log", ...args]);
  assert.equal(result.code, code, result.stderr);
  const lines = result.stdout.trim().split("\n");
  return lines.map((line) => JSON.parse(line) as Json);
}

async function offsetsIn(records: EmbeddedRecords): Promise<number[]> {
  const offsets: number[] = [];
  for await (const { offset } of records.records()) offsets.push(offset);
  return offsets;
}

test("dump shows the steps of a round, and the batches of a copy with their topic", async (t) => {
  const entries = await run(0, "dump", await makeLog(t));
  const steps = entries.filter(({ type }) => type === "compaction");
  const [first, , last] = steps.map(({ index }) => index);
  assert.deepEqual(
    steps.map(({ change, topic, copy_id, offset }) => [change, topic, copy_id, offset]),
    [
      ["begin", "prices", first, 0],
      ["switch", "prices", first, 3],
      ["begin", "prices", last, 0],
    ],
  );
  const parts = entries.flatMap((entry) => (entry["parts"] ?? []) as Json[]);
  const copied = parts.filter(({ copy_id }) => copy_id === first);
  assert.deepEqual(
    copied.map(({ topic, base_offset }) => `${String(topic)} ${String(base_offset)}`),
    ["prices 0", "prices 2"],
  );
});

test("verify counts the records of a copy, and reports its damage under the name of the topic", async (t) => {
  const dataDir = await makeLog(t);
  const [whole] = await run(0, "verify", dataDir, "--json");
  assert.deepEqual([whole?.["topics"], whole?.["records"], whole?.["topic_gaps"]], [2, 4, []]);
  const folder = join(dataDir, "logs", "default");
  const name = (await readdir(folder)).find((each) => each.endsWith(".log")) ?? assert.fail();
  const bytes = await readFile(join(folder, name));
  bytes[bytes.indexOf("replaced")] = 0;
  bytes[bytes.lastIndexOf("survivor")] = 0;
  await writeFile(join(folder, name), bytes);
  const [damaged] = await run(1, "verify", dataDir, "--json");
  const gap = { topic: "prices", partition: 0, from_offset: 0, to_offset: 2 };
  assert.deepEqual(damaged?.["topic_gaps"], [gap]);
});

test("openLog reads a copy, and truncates only what follows the last round", async (t) => {
  await using log = await openLog(await makeLog(t), OPTIONS);
  const prices = log.topic("prices");
  assert.deepEqual(await offsetsIn(prices), [1, 2, 3]);
  await assert.rejects(prices.read(0), { code: "OFFSET_OUT_OF_RANGE" });
  await assert.rejects(log.truncateBack(0), { code: "CONFIGURATION", message: /compacted/ });
  await log.append([{ value: "later" }]);
  await prices.append([{ key: "d", value: "later" }]);
  await prices.truncateFront(2);
  await log.truncateBack(1);
  assert.deepEqual(await offsetsIn(prices), [2, 3]);
});

test("openLog does not truncate the entry of a transaction", async (t) => {
  await using log = await openLog(await makeLog(t), OPTIONS);
  await log.append([{ value: "later" }]);
  const producer = { id: NEW_PRODUCER_ID, epoch: 0 };
  const init = { producer, transactionalId: "x", owner: "", timeoutMs: 1, previous: undefined };
  await putInto(log.storage)(ENTRY_TYPE.transaction, encodeTransaction({ kind: "init", ...init }));
  await assert.rejects(log.truncateBack(1), { code: "CONFIGURATION", message: /transaction/ });
});
