/** The order of compaction rounds, and what the gauges show about rounds that do not finish. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { encodeBatch, ProglogError, type TopicSettings } from "../../src/base/index.ts";
import { COMPACT_AT_ONCE } from "../../src/cluster/replica/testing/compacted.ts";
import { MemoryArchive, settle } from "../../src/storage/log/testing/tiered-log.ts";
import { hearing } from "../support/heard.ts";
import { bytesOf, Cluster } from "./cluster.ts";

const HOUR_MS = 3_600_000;
const INTERVAL_MS = 1_000 * HOUR_MS;
const COMPACT = { "cleanup.policy": "compact" };

/** A sole voter on which only the test starts rounds. Copying 1 KB takes a millisecond. */
async function start(t: TestContext) {
  const heard = hearing();
  const gauges = new Map<string, number | undefined>();
  const cluster = await Cluster.start({
    replicas: 1,
    compaction: { limits: { intervalMs: INTERVAL_MS, recentMs: 1, bytesPerSecond: 1e6 } },
    replica: { observer: { ...heard.observer, gauge: (name, to) => void gauges.set(name, to) } },
  });
  t.after(() => cluster[Symbol.asyncDispose]());
  const server = await cluster.leader();
  return {
    cluster,
    server,
    change: (kind: "create" | "set", name: string, settings: TopicSettings = COMPACT_AT_ONCE) =>
      cluster.wait(server.running.appends.changeTopic({ kind, name, settings })),
    /** Appends each key twice, with values of this size, or as tombstones. */
    async write(topic: string, keys: number, bytes: number | null = 10_000): Promise<void> {
      for (let at = 0; at < 2 * keys; at++) {
        const value = bytes === null ? null : new Uint8Array(bytes);
        const batch = encodeBatch([{ key: bytesOf(`k${at % keys}`), value }], { nowMs: 1 });
        await cluster.wait(
          server.running.appends.appendBatch(batch, { to: { topic, partition: 0 } }),
        );
      }
      await cluster.run(3);
    },
    /** Runs the due rounds, and `work` when the first one has begun its copy. */
    async look(work?: () => unknown): Promise<void> {
      const looked = server.running.compaction.look();
      if (work !== undefined) await cluster.until(() => server.opened.topics.unfinishedCopy);
      await work?.();
      await cluster.wait(looked);
    },
    idOf: (name: string): number => server.opened.topics.named(name)?.id ?? assert.fail(name),
    passHours: (hours: number): void => void (cluster.clock.ms += hours * HOUR_MS),
    async restart({ wasIdle = false } = {}): Promise<void> {
      // Retention trusts the clock after a start only if the last entry is recent.
      if (!wasIdle) await cluster.append(server, "recent");
      await cluster.wait(server.running.close());
      await cluster.restart(server);
      await cluster.leader();
      await cluster.run(3);
    },
    finished: (): unknown[] =>
      heard.events.flatMap(({ event, fields }) =>
        event === "compaction.finished" ? [fields["topic"]] : [],
      ),
    gauge(name: string): number {
      server.running.compaction.collect();
      return gauges.get(name) ?? assert.fail(`${name} is not reported`);
    },
  };
}

type Rig = Awaited<ReturnType<typeof start>>;

async function assertOverdueHours(rig: Rig, hours: number): Promise<void> {
  const name = "compaction_oldest_due_seconds";
  await rig.look(() => assert.equal(Math.round(rig.gauge(name) / 3_600), hours));
  assert.equal(rig.gauge(name), 0);
}

test("the cheapest due round runs first", async (t) => {
  const rig = await start(t);
  for (const [name, keys] of Object.entries({ large: 9, small: 1, medium: 4 })) {
    await rig.change("create", name);
    await rig.write(name, keys);
  }
  await rig.look();
  assert.deepEqual(rig.finished(), ["small", "medium", "large"]);
});

test("a round that is long overdue runs before a somewhat cheaper one, even after a restart", async (t) => {
  const rig = await start(t);
  for (const name of ["medium", "large"]) await rig.change("create", name);
  await rig.write("large", 9);
  rig.passHours(5);
  await rig.write("medium", 4);
  await rig.restart();
  await rig.look();
  assert.deepEqual(rig.finished(), ["large", "medium"]);
});

test("a small round that becomes due waits only for the running one", async (t) => {
  const rig = await start(t);
  for (const name of ["first", "second", "small"]) await rig.change("create", name);
  for (const name of ["first", "second"]) await rig.write(name, 30);
  await rig.look(async () => {
    await rig.write("small", 1);
    rig.cluster.clock.ms += INTERVAL_MS;
  });
  assert.deepEqual(rig.finished(), ["first", "small", "second"]);
});

test("a hanging archive does not delay the round of a larger local topic", async (t) => {
  const rig = await start(t);
  const { cluster, server } = rig;
  for (const name of ["cold", "local"]) await rig.change("create", name);
  await rig.write("cold", 2);
  const source = await MemoryArchive.of(server.opened);
  await rig.write("local", 9);
  await rig.restart();
  server.opened.tiering.start({ source, localBytes: 1 });
  await cluster.wait(settle(server.opened));
  source.hangs = true;
  void server.running.compaction.look();
  await cluster.until(() => rig.finished().length > 0, 1_000);
  assert.deepEqual(rig.finished(), ["local"]);
});

test("after a restart, a round by age is overdue since its first record reached that age", async (t) => {
  const rig = await start(t);
  await rig.change("create", "prices", { ...COMPACT, "segment.ms": String(3 * HOUR_MS) });
  await rig.write("prices", 20);
  rig.passHours(5);
  await rig.restart();
  await assertOverdueHours(rig, 2);
});

test("after a restart, a round by size is overdue since the records reached that size", async (t) => {
  const rig = await start(t);
  await rig.change("create", "prices", { ...COMPACT, "segment.bytes": "100000" });
  for (const keys of [2, 10, 20]) {
    await rig.write("prices", keys);
    rig.passHours(3);
  }
  await rig.restart();
  await assertOverdueHours(rig, 6);
});

test("after a restart, a round for tombstones is overdue since they expired", async (t) => {
  const rig = await start(t);
  await rig.change("create", "prices", {
    ...COMPACT_AT_ONCE,
    "delete.retention.ms": String(HOUR_MS),
  });
  await rig.write("prices", 20);
  await rig.write("prices", 2, null);
  await rig.look();
  rig.passHours(5);
  await rig.restart();
  await assertOverdueHours(rig, 4);
});

test("the age of a round survives a start after which the clock is not trusted yet", async (t) => {
  const rig = await start(t);
  const lag = String(HOUR_MS);
  const settings = { ...COMPACT, "min.compaction.lag.ms": lag, "max.compaction.lag.ms": lag };
  await rig.change("create", "prices", settings);
  await rig.write("prices", 20);
  rig.passHours(5);
  await rig.restart({ wasIdle: true });
  await rig.look();
  assert.deepEqual(rig.finished(), []);
  rig.passHours(1);
  await assertOverdueHours(rig, 5);
});

test("a round that new settings make due is not overdue, however old its records are", async (t) => {
  const rig = await start(t);
  await rig.change("create", "prices", COMPACT);
  await rig.write("prices", 20);
  rig.passHours(5);
  await rig.look();
  await rig.change("set", "prices");
  await assertOverdueHours(rig, 0);
});

test("the cancellations of a round are counted until it finishes", async (t) => {
  const rig = await start(t);
  await rig.change("create", "prices");
  await rig.write("prices", 20);
  for (const count of [1, 2, 3]) {
    await rig.look(() => rig.change("set", "prices", { "delete.retention.ms": String(count) }));
    assert.equal(rig.gauge("compaction_round_cancellations"), count);
  }
  await rig.look();
  assert.equal(rig.gauge("compaction_round_cancellations"), 0);
});

for (const [cause, settings, hours] of [
  ["age", { "segment.ms": String(3 * HOUR_MS) }, 2],
  ["size", { "segment.bytes": "15000" }, 5],
] as const) {
  test(`after a restart, a round by ${cause} has its age before its cold records are fetched`, async (t) => {
    const rig = await start(t);
    const { cluster, server } = rig;
    await rig.change("create", "cold", { ...COMPACT, ...settings });
    await rig.write("cold", 4);
    const source = await MemoryArchive.of(server.opened);
    rig.passHours(5);
    await rig.write("cold", 1);
    await rig.restart();
    server.opened.tiering.start({ source, localBytes: 1 });
    await cluster.wait(settle(server.opened));
    source.hangs = true;
    void server.running.compaction.look();
    await cluster.run(100);
    assert.equal(Math.round(rig.gauge("compaction_oldest_due_seconds") / 3_600), hours);
  });
}

test("after a restart, a round that cannot be planned keeps its age", async (t) => {
  const rig = await start(t);
  await rig.change("create", "prices");
  await rig.write("prices", 2);
  rig.passHours(5);
  await rig.restart();
  t.mock.method(rig.server.opened.records, "partition", () => {
    throw new ProglogError("DATA_LOSS", "the batch is damaged");
  });
  await rig.look();
  assert.equal(Math.round(rig.gauge("compaction_oldest_due_seconds") / 3_600), 5);
});

test("later searches do not repeat the first read of a cold partition", async (t) => {
  const rig = await start(t);
  const { cluster, server } = rig;
  for (const name of ["cold", "first", "second"]) await rig.change("create", name);
  await rig.write("cold", 2);
  const source = await MemoryArchive.of(server.opened);
  for (const name of ["first", "second"]) await rig.write(name, 20);
  await rig.restart();
  server.opened.tiering.start({ source, localBytes: 1 });
  await cluster.wait(settle(server.opened));
  await rig.look(async () => {
    const reads = t.mock.method(server.opened.records, "partition").mock;
    cluster.clock.ms += INTERVAL_MS;
    await cluster.until(() => rig.finished().length > 0 && server.opened.topics.unfinishedCopy);
    assert.ok(!reads.calls.some(({ arguments: [id] }) => id.topicId === rig.idOf("cold")));
  });
});
