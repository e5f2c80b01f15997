/** Subjects share the table of batches in topics. The tables here are small. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as limits from "../limits.ts";
import { withSharing } from "../testing/sharing.ts";
import type { Sharing, Writer } from "../testing/sharing.ts";
import { ProducerTable } from "./producers.ts";

const KEPT_MS = limits.producerPartitionKeptMs;
/** Room for 400 rows of one batch, or for 114 of five. */
const TABLE_BYTES = 25_600;

const small = (producersMax?: number): ProducerTable =>
  new ProducerTable(producersMax, 1, TABLE_BYTES);

/** New producers of a subject write to ten partitions each, until a batch is refused. */
async function fill({ writer }: Sharing, subject: string, batches = 1): Promise<Writer[]> {
  const writers: Writer[] = [];
  for (let count = 0; count < 100; count++) {
    const next = await writer(subject);
    writers.push(next);
    if ((await next.spread(10, batches)) < 10 * batches) return writers;
  }
  return assert.fail("no batch was refused");
}

test("the subject that fills the table is refused, and others go on without duplicates", () =>
  withSharing(small(), async (sharing) => {
    const bob = await sharing.writer("bob");
    await bob.send(0);
    const [alice] = await fill(sharing, "alice");
    assert.equal(await alice?.send(11), "RESOURCE_EXHAUSTED");
    assert.equal(await alice?.send(0, 0), "duplicate");
    assert.equal(await bob.send(0, 0), "duplicate");
    assert.equal(await bob.spread(5, 7), 35);
    assert.equal(await (await sharing.writer("carol")).spread(5, 7), 35);
  }));

test("a second subject that takes all it can leaves room for a third", () =>
  withSharing(small(), async (sharing) => {
    const carol = await sharing.writer("carol");
    await fill(sharing, "alice");
    await fill(sharing, "bob");
    assert.equal(await carol.spread(1, 7), 7);
  }));

test("a subject that was alone and keeps its rows in use makes room within two minutes", () =>
  withSharing(small(), async (sharing) => {
    const alices = await fill(sharing, "alice", 5);
    const bob = await sharing.writer("bob");
    assert.equal(await bob.send(0), "appended");
    assert.ok((await bob.spread(15)) < 15);
    for (let passed = 0; passed <= KEPT_MS; passed += KEPT_MS / 4) {
      sharing.pass(KEPT_MS / 4);
      const appended = await Promise.all(alices.map((alice) => alice.spread(10)));
      assert.deepEqual(appended.slice(0, 10), Array(10).fill(10), "its older producers go on");
    }
    assert.equal(await bob.spread(15), 15);
  }));

test("using old rows again counts like adding new ones", () =>
  withSharing(small(), async (sharing) => {
    const alices = await fill(sharing, "alice", 5);
    const bob = await sharing.writer("bob");
    sharing.pass(KEPT_MS);
    for (const alice of alices) await alice.spread(10);
    assert.equal(await bob.spread(30), 30);
  }));

test("an idle producer goes on after another subject has displaced its row", () =>
  withSharing(small(), async (sharing) => {
    const bob = await sharing.writer("bob");
    await bob.spread(1, 2);
    for (let round = 0; round < 2; round++) {
      sharing.pass(KEPT_MS);
      await fill(sharing, "alice");
    }
    assert.equal(await bob.send(0, 1), "duplicate");
    assert.equal(await bob.send(0, 3), "SEQUENCE_GAP");
    assert.equal(await bob.send(0, 2), "appended");
    assert.equal(await bob.send(0, 2), "duplicate");
  }));

test("rows count to their subject after a restore, also if their producers are forgotten", () =>
  withSharing(small(5), async (sharing) => {
    const bob = await sharing.writer("bob");
    await bob.send(0);
    await fill(sharing, "alice");
    const before = sharing.producers.batchesUsage.ratioOf("alice");
    sharing.producers.restore(sharing.producers.encode());
    assert.equal(sharing.producers.batchesUsage.ratioOf("alice"), before);
    assert.equal(await (await sharing.writer("alice")).send(0), "RESOURCE_EXHAUSTED");
    assert.equal(await bob.spread(10), 10);
  }));

test("a subject's searches for deleted topics do not use up those of another", () =>
  withSharing(small(), async ({ writer }) => {
    const alice = await writer("alice");
    const bob = await writer("bob");
    const wrong = Array.from({ length: 20 }, (_, partition) => alice.send(partition, 9));
    const outcomes = await Promise.all([...wrong, bob.send(0, 9)]);
    assert.deepEqual(outcomes.slice(-2), ["RESOURCE_EXHAUSTED", "UNKNOWN_PRODUCER"]);
  }));

test("a nearly full table is logged once, and its gauge falls without appends", () =>
  withSharing(small(), async (sharing) => {
    await (await sharing.writer("bob")).spread(20);
    await fill(sharing, "alice");
    assert.deepEqual(
      sharing.warnings.map(({ table, subject, subjectRatio }) => [table, subject, subjectRatio]),
      [["producer_batches", "alice", 0.75]],
    );
    assert.ok((sharing.usedRatio("producer_batches") ?? 0) > 0.875);
    sharing.pass(KEPT_MS);
    assert.equal(sharing.usedRatio("producer_batches"), 0);
  }));
