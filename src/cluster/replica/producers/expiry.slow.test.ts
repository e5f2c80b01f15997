import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { silentObserver, TRANSIENT_PRODUCER_NAME } from "#base";
import type { Clock, Observer } from "#base";
import type { Log } from "#storage/log";
import { Cluster } from "../../../../test/replica/cluster.ts";
import * as clientLimits from "../../../clients/node/limits.ts";
import * as limits from "../limits.ts";
import type { ReplicaOptions } from "../options.ts";
import type { Replica } from "../replica.ts";
import { FakeClock, record } from "../testing/harness.ts";
import { Writer } from "../testing/sharing.ts";
import { withReplica } from "../testing/sole-voter.ts";
import { ProducerExpiry } from "./expiry.ts";
import { ProducerTable } from "./producers.ts";

const HOUR_MS = 3_600_000;
const { transientExpiryIntervalMs: INTERVAL_MS, transientIdleMs: IDLE_MS } = limits;
/** Its transient half holds 1,000 rows, which one round of decisions can add. */
const SMALL_TABLE_BYTES = 128_000;

function preventExpiry(t: TestContext): void {
  t.mock.method(ProducerExpiry.prototype, "committed", () => undefined);
}

interface Leader {
  readonly replica: Replica;
  readonly log: Log;
  readonly producers: ProducerTable;
  /** A new producer, by default a transient one, that has written to this many partitions. */
  readonly run: (partitions: number, name?: string) => Promise<Writer>;
  readonly pass: (ms: number) => Promise<void>;
  /** Changes only the wall clock. */
  readonly jump: (ms: number) => void;
}

function withLeader(
  work: (leader: Leader) => Promise<void>,
  options: Partial<ReplicaOptions> = {},
): Promise<void> {
  const { producers = new ProducerTable() } = options;
  const timers = new FakeClock();
  let offsetMs = 0;
  const clock: Clock = {
    now: () => timers.now() + offsetMs,
    monotonic: () => timers.monotonic(),
    after: (ms, callback) => timers.after(ms, callback),
  };
  return withReplica(
    async (replica, log) => {
      const { appends } = replica;
      await appends.changeTopic({ kind: "create", name: "t", partitions: 1_024 });
      const run = async (partitions: number, name = TRANSIENT_PRODUCER_NAME): Promise<Writer> => {
        const writer = new Writer(replica, "", await appends.createProducer(name));
        await writer.spread(partitions);
        return writer;
      };
      const pass = async (ms: number): Promise<void> => {
        for (let passedMs = 0; passedMs < ms; passedMs += INTERVAL_MS) {
          timers.advance(INTERVAL_MS);
          // A step proposes at most two entries, and these appends queue behind them.
          await appends.append(record);
          await appends.append(record);
          await nextTurn();
        }
      };
      await work({ replica, log, producers, run, pass, jump: (ms) => void (offsetMs += ms) });
    },
    { ...options, producers, clock },
  );
}

test("idle transient producers leave nothing in the stored state, and their late retries are rejected", () =>
  withLeader(async ({ producers, run, pass }) => {
    await run(3, "quiet");
    const before = producers.encode();
    const frozen = await run(1_024);
    await pass(clientLimits.produceIdleMsMax + clientLimits.produceRememberedMs);
    assert.equal(await frozen.send(0, 0), "duplicate");
    await pass(2 * INTERVAL_MS);
    assert.equal(Buffer.compare(producers.encode(), before), 0);
    await run(1);
    assert.equal(await frozen.send(0, 0), "UNKNOWN_PRODUCER");
  }));

test("an active producer keeps its old batches", () =>
  withLeader(async ({ producers, run, pass }) => {
    const active = await run(2);
    await run(1_024);
    await pass(IDLE_MS / 2);
    await active.send(1);
    await pass(IDLE_MS / 2);
    assert.deepEqual([producers.size, await active.send(0, 0)], [1, "duplicate"]);
  }));

test("a batch is rejected in the round that expires its producer", () =>
  withLeader(async ({ replica, log, run }) => {
    const writer = await run(1);
    const expired = replica.appends.propose({ kind: "expiry", throughIndex: log.lastIndex }, {});
    assert.equal(await writer.send(0), "UNKNOWN_PRODUCER");
    await expired;
  }));

for (const isRestored of [false, true]) {
  test(`the rows of replaced producers are removed${isRestored ? " after a restart" : ""}, although none is idle`, () =>
    withLeader(
      async ({ producers, run, pass }) => {
        await run(1_024);
        await run(1);
        if (isRestored) producers.restore(producers.encode());
        await pass(INTERVAL_MS);
        assert.equal(producers.transientSize, 2);
      },
      { producers: new ProducerTable(2) },
    ));
}

test("idle time survives a restart, and retries get one interval after a clock jump", () =>
  withLeader(async ({ replica, producers, run, pass, jump }) => {
    for (const isInDefault of [false, true]) {
      const writer = await run(1_024);
      const stamp = { ...writer.identity, sequence: 0 };
      if (isInDefault) await replica.appends.append(record, { stamp });
      producers.restore(producers.encode());
      jump(HOUR_MS);
      await pass(INTERVAL_MS);
      assert.equal(await writer.send(0, 0), "duplicate");
      await pass(INTERVAL_MS);
      assert.equal(producers.transientSize, 0);
    }
  }));

test("producers expire even if a wrong clock has put their batches in the future", () =>
  withLeader(async ({ producers, run, pass, jump }) => {
    jump(24 * HOUR_MS);
    await run(1_024);
    jump(-24 * HOUR_MS);
    await pass(IDLE_MS);
    assert.equal(producers.size, 1);
    await pass(INTERVAL_MS);
    assert.equal(producers.size, 0);
  }));

test("finished clients that have filled the table make room for the next one immediately", () =>
  withLeader(
    async ({ run, jump }) => {
      await run(1_024);
      jump(HOUR_MS);
      await run(0);
      const next = await run(0);
      assert.equal(await next.spread(10), 10);
    },
    { producers: new ProducerTable(100, 1, SMALL_TABLE_BYTES) },
  ));

test("until producers expire, the reports name the transient batches", (t) => {
  preventExpiry(t);
  const events = new Set<string>();
  const log: Observer["log"] = (_level, event, { limit, table } = {}) => {
    if ((limit ?? table) !== undefined) events.add(`${event} ${limit ?? table}`);
  };
  return withLeader(
    async ({ replica, run, pass }) => {
      const first = await run(1_024);
      await pass(2 * IDLE_MS);
      assert.equal(await first.send(0, 0), "duplicate");
      // This client takes over the idle id, and with it the room of its rows.
      await run(0);
      const stamp = { ...(await run(0)).identity, sequence: 0 };
      const details = { limit: "producer_batches", sublimit: "transient_batches" };
      const to = { topic: "t", partition: 0 };
      await assert.rejects(replica.appends.append(record, { stamp, to }), { details });
      assert.deepEqual(
        [...events],
        ["table.nearly-full transient_batches", "limit.reached transient_batches"],
      );
    },
    {
      producers: new ProducerTable(100, 1, SMALL_TABLE_BYTES),
      observer: { ...silentObserver, log },
    },
  );
});

test("the late retry of a first batch is rejected after a full table has evicted its row", (t) =>
  withLeader(
    async ({ run, jump }) => {
      preventExpiry(t);
      const frozen = await run(1);
      for (const name of ["a", "b"]) {
        jump(HOUR_MS);
        await run(60, name);
      }
      assert.equal(await frozen.send(0, 0), "UNKNOWN_PRODUCER");
      jump(HOUR_MS);
      assert.equal(await (await run(0)).send(0), "appended");
    },
    { producers: new ProducerTable(100, 1, 6_400) },
  ));

for (const isRestored of [false, true]) {
  const when = isRestored ? " after a restart" : "";
  test(`a producer that has lost only its oldest row cannot repeat that batch${when}`, () =>
    withLeader(
      async ({ replica, producers, log, run, jump }) => {
        const frozen = await run(1);
        await run(10, "a");
        await run(10);
        const throughIndex = log.lastIndex;
        await frozen.send(1);
        await run(60, "b");
        jump(limits.producerPartitionKeptMs);
        await run(20, "c");
        assert.equal(await frozen.send(0, 0), "UNKNOWN_PRODUCER");
        // The table is no longer full after this expiry.
        await replica.appends.propose({ kind: "expiry", throughIndex }, {});
        if (isRestored) producers.restore(producers.encode());
        assert.equal(await frozen.send(0, 0), "UNKNOWN_PRODUCER");
        assert.equal(await frozen.send(1), "appended");
      },
      { producers: new ProducerTable(100, 1, 6_400) },
    ));
}

test("an eviction is remembered after an expiry has emptied the table, and after restarts", (t) =>
  withLeader(
    async ({ replica, producers, log, run, jump }) => {
      preventExpiry(t);
      const frozen = await run(1);
      const writers = [await run(0), await run(0), await run(0), await run(0)];
      for (const writer of writers) {
        jump(limits.transientRowCountedMs);
        assert.equal(await writer.spread(25), 25);
      }
      const throughIndex = log.lastIndex;
      await replica.appends.append(record, { stamp: { ...frozen.identity, sequence: 0 } });
      for (let round = 0; round < 2; round++) {
        await replica.appends.propose({ kind: "expiry", throughIndex }, {});
        producers.restore(producers.encode());
        assert.equal(producers.transientSize, 1);
        assert.equal(await frozen.send(0, 0), "UNKNOWN_PRODUCER");
      }
      const later = await run(0);
      producers.restore(producers.encode());
      assert.equal(await later.send(0), "appended");
      await replica.appends.propose({ kind: "expiry", throughIndex: log.lastIndex }, {});
      assert.equal(producers.encode().length, 0);
    },
    { producers: new ProducerTable(100, 1, 6_400) },
  ));

test("a producer that is older than all rows can begin another partition after a restart", () =>
  withLeader(async ({ producers, run }) => {
    const writer = await run(1);
    producers.restore(producers.encode());
    assert.equal(await writer.send(1), "appended");
  }));

test("after a clock jump, a crowded table keeps the producers that were active before it", () =>
  withLeader(
    async ({ replica, run, jump }) => {
      const live = await run(0);
      const finished = await run(10);
      jump(HOUR_MS);
      await live.spread(600);
      jump(HOUR_MS);
      for (let count = 0; count < 3; count++) await replica.appends.append(record);
      assert.equal(await live.send(0, 0), "duplicate");
      assert.equal(await finished.send(0, 0), "UNKNOWN_PRODUCER");
    },
    { producers: new ProducerTable(100, 1, SMALL_TABLE_BYTES) },
  ));

test("a failover does not delay the expiry, and it survives a crash of all servers", async () => {
  await using cluster = await Cluster.start();
  const first = await cluster.leader();
  const { appends } = first.running;
  const producer = await cluster.wait(appends.createProducer(TRANSIENT_PRODUCER_NAME));
  const options = {
    stamp: { ...producer, sequence: 0 },
    to: { topic: "t", partition: 0, create: true },
  };
  await cluster.wait(appends.append(record, options));
  cluster.clock.wallOffsetMs = HOUR_MS;
  await cluster.run(1.2 * INTERVAL_MS);
  cluster.crash(first);
  await cluster.run(INTERVAL_MS);
  for (const server of cluster.servers) await cluster.restart(server);
  const { running } = await cluster.leader();
  const retry = cluster.wait(running.appends.append(record, options));
  await assert.rejects(retry, { code: "UNKNOWN_PRODUCER" });
});
