import assert from "node:assert/strict";
import { test } from "node:test";
import {
  asTransactional,
  decodeBatch,
  encodeBatch,
  gapBatch,
  GROUPS_TOPIC,
  isGapBatch,
  markerBatch,
  ProglogError,
  transactionRejectionOf,
} from "#base";
import type { AppendOptions, ProducerIdentity, TransactionRejection } from "#base";
import { recordsAt } from "../records-at.ts";
import { realDisk } from "#storage/log";
import type { Disk, Log } from "#storage/log";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import type { ReplicaOptions } from "../options.ts";
import type { Replica } from "../replica.ts";
import { bytesOf, FakeClock, rejects } from "../testing/harness.ts";
import { withReplica } from "../testing/sole-voter.ts";

const ORDERS = { topic: "orders", partition: 0 };
const STOCK = { topic: "stock", partition: 1 };
const TIMEOUT_MS = 60_000;

/** A producer that keeps its identity as a client does, and states everything else. */
class Client {
  producer: ProducerIdentity = { id: -1, epoch: -1 };
  connection: number | undefined;
  readonly #replica: Replica;
  readonly #version: 1 | 2;
  readonly #call: Pick<AppendOptions, "origin">;

  constructor(replica: Replica, version: 1 | 2, subject = "alice") {
    this.#replica = replica;
    this.#version = version;
    this.#call = { origin: { subject, deadlineMs: undefined } };
  }

  get #request() {
    return { transactionalId: "t", producer: this.producer, connection: this.connection };
  }

  async init(more: object = {}): Promise<this> {
    const request = { transactionalId: "t", timeoutMs: TIMEOUT_MS, ...more };
    this.producer = await this.#replica.transactions.init(request, this.#call);
    return this;
  }

  add(...partitions: (typeof ORDERS)[]): Promise<void> {
    return this.#replica.transactions.addPartitions({ ...this.#request, partitions }, this.#call);
  }

  offsets(entry: Uint8Array): Promise<void> {
    const request = { ...this.#request, entry, opens: this.#version === 2 };
    return this.#replica.transactions.addOffsets(request, this.#call);
  }

  batch(value: string, sequence: number): Uint8Array {
    const stamp = { ...this.producer, sequence };
    return encodeBatch([{ value: bytesOf(value) }], { stamp, nowMs: 1 });
  }

  async send(value: string, sequence: number, to = ORDERS): Promise<string> {
    const transaction = { transactionalId: "t", addsPartition: this.#version === 2 };
    const options = { ...this.#call, to, transaction, adoptsProducer: true };
    const batch = asTransactional(this.batch(value, sequence));
    const { baseOffset, duplicate } = await this.#replica.appends.appendBatch(batch, options);
    return `${baseOffset}${duplicate ? " again" : ""}`;
  }

  async end(result: "commit" | "abort", producer = this.producer): Promise<void> {
    const how = { commit: result === "commit", raisesEpoch: this.#version === 2 };
    const request = { ...this.#request, producer, ...how };
    this.producer = await this.#replica.transactions.end(request, this.#call);
  }
}

function withTopics(
  work: (replica: Replica, log: Log) => Promise<void>,
  options?: Partial<ReplicaOptions>,
  disk?: Disk,
): Promise<void> {
  return withReplica(
    async (replica, log) => {
      await replica.appends.changeTopic({ kind: "create", name: "orders" });
      await replica.appends.changeTopic({ kind: "create", name: "stock", partitions: 2 });
      await work(replica, log);
    },
    options,
    disk,
  );
}

/** What a native reader gets. */
async function visible(replica: Replica, of = ORDERS): Promise<string[]> {
  const batches = await replica.reader(recordsAt(replica, of)).read(0, 1e6);
  return batches
    .filter((batch) => !isGapBatch(batch))
    .flatMap((batch) => decodeBatch(batch))
    .map(({ value }) => new TextDecoder().decode(value ?? undefined));
}

async function refused(promise: Promise<unknown>, reason: TransactionRejection): Promise<void> {
  await assert.rejects(promise, (error: ProglogError) => {
    assert.deepEqual([transactionRejectionOf(error), error.notAppended], [reason, true]);
    return true;
  });
}

test("one entry commits the records of all partitions and the offsets", () =>
  withTopics(async (replica, log) => {
    const groups = { topic: GROUPS_TOPIC, partition: 0 };
    await replica.appends.append({ value: bytesOf("plain") }, { to: { ...groups, create: true } });
    const client = await new Client(replica, 1).init();
    await refused(client.offsets(bytesOf("early")), "invalid-state");
    await client.add(ORDERS, STOCK);
    await Promise.all([client.send("a", 0), client.send("b", 1), client.send("c", 0, STOCK)]);
    await client.offsets(bytesOf("pending"));
    assert.deepEqual(await visible(replica), []);
    const pending = replica.transactions.pendingOffsets("t", client.producer);
    assert.deepEqual(pending, [bytesOf("pending")]);
    const before = log.lastIndex;
    await client.end("commit");
    await client.end("commit");
    await refused(client.end("abort"), "invalid-state");
    assert.equal(log.lastIndex, before + 1);
    const seen = await Promise.all([ORDERS, STOCK, groups].map((of) => visible(replica, of)));
    assert.deepEqual(seen, [["a", "b"], ["c"], ["plain", "pending"]]);
    await client.add();
    await client.offsets(bytesOf("aborted"));
    await client.end("abort");
    assert.deepEqual(await visible(replica, groups), ["plain", "pending"]);
    assert.deepEqual([...replica.transactions.allPendingOffsets()], []);
  }));

test("a batch behind the end in the same round is refused, and one before it is included", () =>
  withTopics(async (replica) => {
    const client = await new Client(replica, 1).init();
    await client.add(ORDERS);
    const before = client.send("a", 0);
    const end = client.end("commit");
    const behind = client.send("b", 1);
    await Promise.all([before, end, refused(behind, "invalid-state")]);
    assert.deepEqual(await visible(replica), ["a"]);
  }));

test("only a batch of the open transaction counts as a duplicate", () =>
  withTopics(async (replica) => {
    const client = await new Client(replica, 1).init();
    await client.add(ORDERS);
    assert.deepEqual(await Promise.all([client.send("a", 0), client.send("a", 0)]), [
      "0",
      "0 again",
    ]);
    assert.equal(await client.send("a", 0), "0 again");
    await rejects(client.send("other", 0), "SEQUENCE_GAP", true);
    await client.end("abort");
    await client.add(ORDERS);
    await rejects(client.send("a", 0), "SEQUENCE_GAP", true);
    for (let sequence = 1; sequence < 8; sequence++) await client.send("b", sequence);
    await rejects(client.send("b", 1), "SEQUENCE_GAP", true);
    await client.init({ producer: client.producer });
    await client.add(ORDERS);
    await rejects(client.send("c", 8), "SEQUENCE_GAP", true);
    await client.send("c", 0);
    await client.end("commit");
    assert.deepEqual(await visible(replica), ["c"]);
  }));

test("with version 2, a batch opens the transaction, and each end raises the epoch", () =>
  withTopics(async (replica) => {
    const client = await new Client(replica, 2).init();
    const first = client.producer;
    await refused(client.end("commit"), "invalid-state");
    await rejects(client.send("a", 1), "SEQUENCE_GAP", true);
    await client.send("a", 0);
    await client.end("commit");
    await client.end("commit", first);
    assert.deepEqual(client.producer, { id: first.id, epoch: 1 });
    await refused(client.end("abort", first), "invalid-state");
    await refused(client.end("commit"), "invalid-state");
    await client.send("b", 0);
    await refused(client.end("commit", first), "fenced");
    await client.end("abort");
    await client.end("abort");
    assert.equal(client.producer.epoch, 3);
    assert.deepEqual(await visible(replica), ["a"]);
  }));

test("a new producer aborts the open transaction, and fences the old one for good", () =>
  withTopics(async (replica) => {
    const old = await new Client(replica, 2).init();
    await old.send("a", 0);
    const client = await new Client(replica, 2).init();
    await refused(old.send("b", 1), "fenced");
    await refused(old.end("commit"), "fenced");
    await refused(old.init({ producer: old.producer }), "fenced");
    await client.send("c", 0);
    await client.end("commit");
    assert.deepEqual(await visible(replica), ["c"]);
    client.producer = { id: client.producer.id + 1, epoch: 0 };
    await refused(client.add(), "unknown-producer");
  }));

test("an id belongs to its first subject, until an operator clears the owner", () =>
  withTopics(async (replica) => {
    const alice = await new Client(replica, 2).init();
    const bob = new Client(replica, 2, "bob");
    await refused(bob.init(), "other-owner");
    bob.producer = alice.producer;
    const attempts = [bob.send("a", 0), bob.add(), bob.end("abort")];
    await Promise.all(attempts.map((each) => refused(each, "other-owner")));
    await new Client(replica, 2, "ops").init({ isOperator: true });
    await refused(alice.add(), "fenced");
    await bob.init();
    await refused(alice.init(), "other-owner");
  }));

test("a request on an abandoned connection does not end the next transaction", () =>
  withTopics(async (replica) => {
    const client = await new Client(replica, 1).init();
    client.connection = 7;
    await client.add(ORDERS);
    client.connection = 5;
    await refused(client.end("commit"), "old-connection");
    await client.offsets(bytesOf("on the connection to the group"));
    await client.init();
    await client.add(ORDERS);
  }));

test("a timeout aborts only its own transaction, and the producer can continue with init", () => {
  const clock = new FakeClock();
  return withTopics(
    async (replica) => {
      const client = await new Client(replica, 1).init();
      const stateAfter = async (ms: number): Promise<string | undefined> => {
        clock.advance(ms);
        await replica.appends.append({ value: null });
        return replica.transactions.describe("t")?.state;
      };
      await client.add(ORDERS);
      const { firstIndex } = replica.transactions.describe("t")?.open ?? {};
      assert.equal(await stateAfter(TIMEOUT_MS - 1), "open");
      await client.end("commit");
      await client.add(ORDERS);
      await client.send("a", 0);
      await replica.appends.append({ value: bytesOf("behind") }, { to: ORDERS });
      assert.ok(!(await replica.transactions.abort({ transactionalId: "t", firstIndex }, {})));
      assert.equal(await stateAfter(TIMEOUT_MS - 1), "open");
      assert.equal(await stateAfter(limits.transactionSweepMsMin), "aborted");
      assert.deepEqual(await visible(replica), ["behind"]);
      await refused(client.add(ORDERS), "fenced");
      await client.init({ producer: client.producer });
      await client.add(ORDERS);
      const opensByBatch = await new Client(replica, 2).init({ timeoutMs: 1_000 });
      await opensByBatch.send("b", 0);
      assert.equal(await stateAfter(1_000), "aborted");
    },
    { clock },
  );
});

test("other appends can write neither transactional batches nor markers, nor use the producer", () =>
  withTopics(async (replica) => {
    const client = await new Client(replica, 2).init();
    const { producer } = client;
    const to = ORDERS;
    const marker = () =>
      markerBatch({ result: "commit", producer, offset: 0, leaderEpoch: 0, timestampMs: 1 });
    const transaction = { transactionalId: "t", addsPartition: true };
    const origin = { subject: "alice", deadlineMs: undefined };
    for (const batch of [asTransactional(client.batch("a", 0)), marker()]) {
      await rejects(replica.appends.appendBatch(batch, { to, origin }), "INVALID_ARGUMENT", true);
      await rejects(replica.appends.appendAll([{ to, batch }]), "INVALID_ARGUMENT", true);
    }
    for (const batch of [client.batch("a", 0), marker()]) {
      const appended = replica.appends.appendBatch(batch, { to, origin, transaction });
      await rejects(appended, "INVALID_ARGUMENT", true);
    }
    // In one round, where the second batch continues the sequence of the first.
    const inside = client.send("a", 0);
    const plain = replica.appends.appendBatch(client.batch("b", 1), {
      to,
      origin,
      adoptsProducer: true,
    });
    await Promise.all([inside, refused(plain, "invalid-state")]);
    const stamp = { ...producer, sequence: 0 };
    await rejects(
      replica.appends.append({ value: null }, { stamp, origin }),
      "UNKNOWN_PRODUCER",
      true,
    );
  }));

test("an idempotent producer from another cluster keeps its sequences beside one with its id", () =>
  withTopics(async (replica, log) => {
    const foreign = new Client(replica, 1);
    // Its own entry and its batch come first.
    foreign.producer = { id: log.lastIndex + 3, epoch: 0 };
    const options = { to: ORDERS, adoptsProducer: true };
    await replica.appends.appendBatch(foreign.batch("a", 0), options);
    const client = await new Client(replica, 2).init();
    assert.deepEqual(client.producer, foreign.producer);
    assert.equal(await client.send("b", 0), "1");
    await replica.appends.appendBatch(foreign.batch("c", 1), options);
    const [producers = []] = replica.transactions.producersOf([ORDERS]);
    const facts = producers.map((each) => [each.lastSequence, each.transactionOffset]);
    assert.deepEqual(facts.sort(), [
      [0, 1],
      [1, undefined],
    ]);
    await client.end("abort");
    assert.deepEqual(await visible(replica), ["a", "c"]);
  }));

test("requests beyond the limits, or for topics that cannot take part, are refused", () =>
  withTopics(async (replica) => {
    const client = new Client(replica, 2);
    for (const transactionalId of ["", "é".repeat(257)]) {
      await refused(client.init({ transactionalId }), "invalid-id");
    }
    for (const timeoutMs of [0, baseLimits.transactionTimeoutMsMax + 1]) {
      await refused(client.init({ timeoutMs }), "invalid-timeout");
    }
    await client.init();
    await replica.appends.changeTopic({ kind: "create", name: GROUPS_TOPIC });
    for (const topic of ["default", GROUPS_TOPIC]) {
      await refused(client.add(ORDERS, { topic, partition: 0 }), "invalid-topic");
      await refused(client.send("a", 0, { topic, partition: 0 }), "invalid-topic");
    }
    await rejects(client.add(ORDERS, { topic: "orders", partition: 1 }), "UNKNOWN_LOG", true);
    assert.equal(replica.transactions.describe("t")?.state, "empty");
    await client.offsets(new Uint8Array(baseLimits.transactionOffsetBytesMax));
    await refused(client.offsets(new Uint8Array(1)), "too-many-offsets");
    const wide = Array.from({ length: baseLimits.transactionPartitionsMax - 1 }, (_, at) => ({
      topic: `wide-${Math.floor(at / 1_000)}`,
      partition: at % 1_000,
    }));
    for (const name of new Set(wide.map(({ topic }) => topic))) {
      await replica.appends.changeTopic({ kind: "create", name, partitions: 1_000 });
    }
    await client.add(...wide);
    const last = client.send("a", 0);
    await Promise.all([last, refused(client.send("b", 0, STOCK), "too-many-partitions")]);
    await client.end("commit");
    assert.deepEqual(await visible(replica), ["a"]);
  }));

test("a transaction commits without a topic that was deleted meanwhile", () =>
  withTopics(async (replica) => {
    const client = await new Client(replica, 2).init();
    await Promise.all([client.send("a", 0), client.send("b", 0, STOCK)]);
    await replica.appends.changeTopic({ kind: "delete", name: "stock" });
    await replica.appends.changeTopic({ kind: "create", name: "stock", partitions: 2 });
    await client.end("commit");
    assert.deepEqual(await visible(replica), ["a"]);
    assert.equal(recordsAt(replica, STOCK)?.highWatermark, 0);
  }));

test("on a full disk, an open transaction can end, and nothing else is appended", (t) =>
  withTopics(async (replica, log) => {
    const client = await new Client(replica, 2).init();
    await client.send("a", 0);
    t.mock.method(log.space, "admission", () => new ProglogError("RESOURCE_EXHAUSTED", "full"));
    await rejects(client.add(STOCK), "RESOURCE_EXHAUSTED", true);
    await client.end("commit");
    await rejects(client.end("abort"), "RESOURCE_EXHAUSTED", true);
    await rejects(client.init(), "RESOURCE_EXHAUSTED", true);
    assert.deepEqual(await visible(replica), ["a"]);
  }));

test("after a failed write, a sole voter aborts an expired transaction without a further append", () => {
  const clock = new FakeClock();
  let isFull = false;
  const open: Disk["open"] = async (path, mode) => {
    const file = await realDisk.open(path, mode);
    const write = file.write.bind(file);
    const error = Object.assign(new Error("ENOSPC: write"), { code: "ENOSPC" });
    file.write = (bytes, position) => (isFull ? Promise.reject(error) : write(bytes, position));
    return file;
  };
  return withTopics(
    async (replica) => {
      const client = await new Client(replica, 2).init();
      await client.send("a", 0);
      await replica.appends.append({ value: bytesOf("behind") }, { to: ORDERS });
      isFull = true;
      await rejects(client.end("commit"), "RESOURCE_EXHAUSTED", true);
      isFull = false;
      await new Promise<void>((resolve) => {
        recordsAt(replica, ORDERS)?.onCommit(resolve);
        clock.advance(TIMEOUT_MS);
      });
      assert.deepEqual(await visible(replica), ["behind"]);
    },
    { clock },
    { ...realDisk, open },
  );
});

test("only an exact gap batch with an expected offset is stored", () =>
  withTopics(async (replica) => {
    const store = (batch: Uint8Array, expectedOffset?: number): Promise<unknown> =>
      replica.appends.appendAll([{ to: ORDERS, batch, expectedOffset }]);
    await rejects(store(gapBatch(0, 3)), "INVALID_ARGUMENT", true);
    await rejects(store(gapBatch(0, baseLimits.batchRecordsMax + 1), 0), "INVALID_ARGUMENT", true);
    await rejects(store(asTransactional(gapBatch(0, 3)), 0), "CORRUPT_BATCH", true);
    await rejects(
      replica.appends.appendBatch(gapBatch(0, 3), { to: ORDERS }),
      "INVALID_ARGUMENT",
      true,
    );
    await store(gapBatch(0, 3), 0);
    assert.equal(
      (await replica.appends.append({ value: bytesOf("a") }, { to: ORDERS })).baseOffset,
      3,
    );
    assert.deepEqual(await visible(replica), ["a"]);
  }));
