/** The tables that subjects share, with the capacities that docs/reference/limits.md states. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { below, encodeBatch, GROUPS_TOPIC, ProglogError, seededRandom } from "#base";
import * as limits from "./limits.ts";
import { ProducerPartitions } from "./producers/producer-partitions.ts";
import { ProducerTable } from "./producers/producers.ts";
import type { Replica } from "./replica.ts";
import { record } from "./testing/harness.ts";
import { withSharing } from "./testing/sharing.ts";
import type { Writer } from "./testing/sharing.ts";

/** The number of pairs of producer and partition to which a subject can write this many batches. */
function pairsOf(
  table: ProducerPartitions,
  owner: string,
  batches: number,
  isAlone: boolean,
): number {
  const firstId = owner.charCodeAt(0) * 1_000;
  for (let pairs = 0; pairs < 200_000; pairs++) {
    const producer = { id: firstId + Math.floor(pairs / 1_024), epoch: 0, owner };
    const partition = { topicId: 1, partition: pairs % 1_024 };
    for (let baseSequence = 0; baseSequence < batches; baseSequence++) {
      table.beginRound(1);
      if (!table.reserve(producer, partition, { isAlone, nowMs: 1 })) return pairs;
      const batch = {
        baseSequence,
        recordCount: 1,
        baseOffset: 0,
        index: 1,
        term: 1,
        appendedAt: 1,
      };
      table.add(producer, partition, batch);
    }
  }
  return assert.fail("no batch was refused");
}

for (const { batches, isAlone, first, second } of [
  { batches: 1, isAlone: true, first: 161_793, second: 1_792 },
  { batches: 5, isAlone: true, first: 46_226, second: 512 },
  { batches: 1, isAlone: false, first: 143_361, second: 17_920 },
  { batches: 5, isAlone: false, first: 40_960, second: 5_119 },
]) {
  const who = isAlone ? "a subject alone" : "one of several subjects";
  test(`${who} has ${first} pairs with ${batches} batches, and leaves ${second}`, () => {
    const table = new ProducerPartitions(() => undefined);
    assert.equal(pairsOf(table, "alice", batches, isAlone), first);
    assert.equal(pairsOf(table, "bob", batches, false), second);
  });
}

test("under any load, the stored table has every batch of the last two minutes", () =>
  withSharing(new ProducerTable(100, 1, 25_600), async ({ writer, producers, pass, replica }) => {
    const random = seededRandom(40);
    const writers = await Promise.all("a a a a a a b b c".split(" ").map(writer));
    const topicId = replica.topicTable.named("t")?.id ?? assert.fail();
    const last = new Map<string, { of: Writer; partition: number; atMs: number }>();
    let nowMs = 0;
    let refused = 0;
    for (let round = 0; round < 100; round++) {
      const ms = below(random, limits.producerPartitionKeptMs / 4);
      pass(ms);
      nowMs += ms;
      const of = writers[below(random, writers.length)] as Writer;
      const sent = Array.from({ length: below(random, 150) }, async (_, partition) => {
        const next = of.nextSequence(partition);
        const both = [of.send(partition, next), of.send(partition, next + 1)];
        const [outcome] = await Promise.all(both);
        if (outcome !== "appended") refused += 1;
        else last.set(`${of.identity.id}/${partition}`, { of, partition, atMs: nowMs });
      });
      await Promise.all(sent);
      // As a leader of any version has it after a restart.
      const stored = new ProducerTable(100, 1, 25_600);
      stored.restore(producers.encode());
      for (const { of, partition, atMs } of last.values()) {
        if (nowMs - atMs >= limits.producerPartitionKeptMs) continue;
        const stamp = { ...of.identity, sequence: of.nextSequence(partition) - 1 };
        const to = { partition: { topicId, partition }, isDeleted: () => false };
        assert.equal(stored.decide(stamp, 1, Infinity, of.subject, to).kind, "duplicate");
      }
    }
    assert.ok(refused > 100 && last.size > 400, `${refused} refused, ${last.size} rows`);
  }));

/** Creates topics on first use, in appends to several at once, and returns the number of new ones. */
async function createTopics(
  replica: Replica,
  subject: string,
  count: number,
  nameChars = 12,
): Promise<number> {
  const before = replica.topicTable.size;
  for (let first = 0; first < count; first += 3_000) {
    const batches = Array.from({ length: Math.min(3_000, count - first) }, (_, at) => ({
      to: { topic: `${subject}${first + at}`.padEnd(nameChars, "x"), partition: 0, create: true },
      batch: encodeBatch([record], { nowMs: 1 }),
    }));
    try {
      await replica.appends.appendAll(batches, { origin: { subject, deadlineMs: undefined } });
    } catch (error) {
      assert.equal(ProglogError.from(error).code, "RESOURCE_EXHAUSTED");
      break;
    }
  }
  return replica.topicTable.size - before;
}

test("after one subject has created all 100,000 partitions, others create topics", () =>
  withSharing(new ProducerTable(), async ({ replica, warnings }) => {
    await createTopics(replica, "alice", 100_000 - 1_024 - 5);
    // The topics of a stream are created together, but none beyond the limit.
    const options = { stream: {}, origin: { subject: "alice", deadlineMs: undefined } };
    await Promise.allSettled(
      Array.from({ length: 20 }, (_, at) =>
        replica.appends.append(record, {
          ...options,
          to: { topic: `s${at}`, partition: 0, create: true },
        }),
      ),
    );
    assert.equal(replica.topicTable.partitionCount, 100_000);
    assert.equal(await createTopics(replica, "alice", 1, 20), 0);
    assert.deepEqual(
      warnings.map(({ table, subject }) => [table, subject]),
      [["partitions", "alice"]],
    );
    assert.equal(await createTopics(replica, "anonymous", 1), 0);
    assert.equal(await createTopics(replica, "bob", 3_000), 1_000);
    assert.equal(await createTopics(replica, "carol", 3_000), 500);
    await replica.appends.append(record, {
      to: { topic: GROUPS_TOPIC, partition: 0, create: true },
    });
    await replica.appends.changeTopic({
      kind: "set",
      name: "t",
      settings: { "retention.ms": "1000" },
    });
    for (const name of ["bob0", "bob1"]) {
      await replica.appends.changeTopic({ kind: "delete", name: name.padEnd(12, "x") });
    }
    assert.equal(await createTopics(replica, "dave", 1), 1);
  }));

test("the same holds if long names use up the bytes of the table", () =>
  withSharing(new ProducerTable(), async ({ replica, usedRatio }) => {
    assert.equal(await createTopics(replica, "alice", 110_000, 249), 60_145);
    assert.equal(usedRatio("partitions"), 1);
    assert.ok((await createTopics(replica, "bob", 3_000, 249)) >= 1_000);
  }));
