/** Each reader of a whole topic passes over the log a few times, and not once for each partition. */
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { encodeBatch } from "../../src/base/index.ts";
import { COMPACT_AT_ONCE } from "../../src/cluster/replica/testing/compacted.ts";
import { memoryPlan } from "../../src/memory/index.ts";
import { LIST_OFFSETS, OFFSET_COMMIT, PRODUCE } from "../../src/protocols/kafka/messages/index.ts";
import { hearing } from "../support/heard.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { runCli, startServer } from "../support/server.ts";

const PARTITIONS = 24;
const RECORDS = 1_000;
/** The topic is twice as large as the cache of windows. */
const VALUE_BYTES = Math.ceil((2 * memoryPlan().windowCacheBytes) / PARTITIONS / RECORDS);
const TOPIC_BYTES = PARTITIONS * RECORDS * VALUE_BYTES;
/** The count includes the sockets and temporary files of clients. */
const PASSES_MAX = PARTITIONS / 2;

const partitions = Array.from({ length: PARTITIONS }, (_, index) => index);
const value = Buffer.alloc(VALUE_BYTES, "x");
const skip = !existsSync("/proc/self/io") && "needs the I/O counters of Linux";
const readBytes = (): number =>
  Number(/rchar: (\d+)/.exec(readFileSync("/proc/self/io", "utf8"))?.[1]);

test("readers of a topic with interleaved partitions", { skip }, async (t) => {
  const heard = hearing();
  const settings = {
    kafkaPort: "auto",
    scrubBytesPerSecond: 0,
    compactionInterval: 10,
    compactionBytesPerSecond: 0,
  } as const;
  const agent = await startServer(t, settings, { observer: heard.observer });
  const address = ["--address", agent.rpcAddress];
  using kafka = await KafkaClient.open(agent.kafkaAddress ?? assert.fail());
  const fill = async (name: string): Promise<void> => {
    await runCli(["topic", "create", name, "--partitions", String(PARTITIONS), ...address]);
    for (let at = 1; at <= RECORDS; at++) {
      const record = { key: Buffer.from("k"), value, timestampMs: at };
      const records = encodeBatch([record], { nowMs: 1 });
      const topicData = [{ name, partitionData: partitions.map((index) => ({ index, records })) }];
      await kafka.ask(PRODUCE, 9, { acks: -1, timeoutMs: 30_000, topicData });
    }
  };
  const sharesPasses = (name: string, read: () => Promise<void>): Promise<void> =>
    t.test(name, async () => {
      const before = readBytes();
      await read();
      const passes = (readBytes() - before) / TOPIC_BYTES;
      assert.ok(passes > 0.3 && passes < PASSES_MAX, `${passes} passes`);
    });
  // A search remembers what it has read, so each needs its own topic.
  await fill("first");
  await fill("second");

  await sharesPasses("Kafka's search by time", async () => {
    const asked = partitions.map((partitionIndex) => ({ partitionIndex, timestamp: RECORDS }));
    const { topics } = await kafka.ask(LIST_OFFSETS, 7, {
      topics: [{ name: "first", partitions: asked }],
    });
    const offsets = new Set(topics[0]?.partitions.map(({ offset }) => offset));
    assert.deepEqual(offsets, new Set([RECORDS - 1]));
  });

  await sharesPasses("the reset of a group to a time", async () => {
    const committed = [{ partitionIndex: 0, committedOffset: 0, committedMetadata: "" }];
    const topics = [{ name: "second", partitions: committed }];
    await kafka.ask(OFFSET_COMMIT, 2, { groupId: "g", topics });
    const to = ["--topic", "second", "--to", new Date(RECORDS).toISOString()];
    const { stdout } = await runCli(["group", "reset", "g", ...to, ...address]);
    assert.equal(stdout.match(new RegExp(` ${RECORDS - 1}$`, "gm"))?.length, PARTITIONS, stdout);
  });

  const checkExport = async (env = {}): Promise<void> => {
    const { stdout } = await runCli(["log", "export", "--topic", "first", ...address], { env });
    const lines = stdout.trimEnd().split("\n").slice(1, -1);
    const found = lines.map((line) => /"partition":\d+|"offset":\d+/.exec(line)?.[0]);
    const offsets = Array.from({ length: RECORDS }, (_, offset) => `"offset":${offset}`);
    assert.deepEqual(
      found,
      partitions.flatMap((partition) => [`"partition":${partition}`, ...offsets]),
    );
  };
  await sharesPasses("an export, which still lists one partition after the other", checkExport);
  await t.test("an export without a temporary file has the same records", () =>
    checkExport({ KUBERNETES_SERVICE_HOST: "any" }),
  );

  await sharesPasses("compaction", async () => {
    await agent.replica.appends.changeTopic({
      kind: "set",
      name: "first",
      settings: COMPACT_AT_ONCE,
    });
    for (const partition of partitions) {
      await heard.told("compaction.finished", (fields) => fields["partition"] === partition);
    }
  });
});
