/** Rounds of compaction on replicas with virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { COMPACTION_CODECS } from "../../src/agent/compaction-codecs.ts";
import { ThreadPool } from "../../src/agent/threads/pool.ts";
import {
  asTransactional,
  decodeBatch,
  delayedTopicOf,
  delayedTopicSettings,
  encodeBatch,
  ProglogError,
  silentObserver,
} from "../../src/base/index.ts";
import type {
  Fields,
  JobRunner,
  JobSession,
  RecordInput,
  TopicSettings,
} from "../../src/base/index.ts";
import { encodeTopicChange, ENTRY_TYPE } from "../../src/storage/log/index.ts";
import { recordsAt } from "../../src/cluster/replica/index.ts";
import type { CompactionOptions } from "../../src/cluster/replica/index.ts";
import { Meter } from "../../src/server/service/index.ts";
import { COMPACT_AT_ONCE } from "../../src/cluster/replica/testing/compacted.ts";
import { packed, withCount } from "../support/compressed.ts";
import { hearing } from "../support/heard.ts";
import { bytesOf, Cluster, DIRECTORY, textOf } from "./cluster.ts";
import type { Server } from "./cluster.ts";

const RESERVE_BYTES = 1e6;
const TO = { topic: "prices", partition: 0 };
/** Each record is a batch of the copy, and takes about ten milliseconds on average. Only tests start rounds. */
const SLOW = {
  intervalMs: 1e9,
  retryMs: 50,
  stepBytes: 1_024,
  batchBytesMax: 64,
  bytesPerSecond: 10_000,
};

interface RigOptions extends CompactionOptions {
  readonly replicas?: number;
  readonly settings?: TopicSettings;
  readonly jobs?: JobRunner;
}

/** "k=v" is a record, "k" a tombstone, and "=v" has no key. */
function recordOf(text: string): RecordInput {
  const [key = "", value] = text.split("=");
  return {
    key: key === "" ? null : bytesOf(key),
    value: value === undefined ? null : bytesOf(value),
  };
}

class Rig implements AsyncDisposable {
  readonly heard = hearing();
  readonly gauges = new Map<string, number | undefined>();
  cluster!: Cluster;
  leader!: Server;

  static async start({
    replicas = 1,
    settings,
    limits,
    memory,
    codecs,
    jobs,
  }: RigOptions = {}): Promise<Rig> {
    const rig = new Rig();
    const gauge = (name: string, value: number | undefined): void =>
      void rig.gauges.set(name, value);
    const observer = { ...rig.heard.observer, gauge };
    const compaction = { limits: { ...SLOW, ...limits }, memory, codecs };
    const log = { freeBytesMin: RESERVE_BYTES };
    rig.cluster = await Cluster.start({
      replicas,
      compaction,
      log,
      replica: { observer, jobs },
    });
    rig.leader = await rig.cluster.leader();
    const create = {
      kind: "create",
      name: TO.topic,
      settings: { ...COMPACT_AT_ONCE, ...settings },
    } as const;
    await rig.cluster.wait(rig.leader.running.appends.changeTopic(create));
    return rig;
  }

  /** Appends each text as a batch, with a record for each word. */
  async write(...batches: string[]): Promise<void> {
    const appends = batches.map((text) => {
      const batch = encodeBatch(text.split(" ").map(recordOf), { nowMs: 1 });
      return this.leader.running.appends.appendBatch(batch, { to: TO });
    });
    await this.cluster.wait(Promise.all(appends));
  }

  set(settings: TopicSettings): Promise<void> {
    return this.cluster.wait(
      this.leader.running.appends.changeTopic({ kind: "set", name: TO.topic, settings }),
    );
  }

  async look(afterMs = 3): Promise<void> {
    await this.cluster.run(afterMs);
    await this.cluster.wait(this.leader.running.compaction.look());
  }

  /** Starts a round, and runs `work` when it marks, or when its copy has a batch. */
  async during(phase: "marking" | "copying", work: () => unknown): Promise<void> {
    const { running } = this.leader;
    await this.cluster.run(3);
    const looked = running.compaction.look();
    const id = recordsAt(running, TO) ?? assert.fail();
    await this.cluster.until(() =>
      phase === "marking"
        ? running.compaction.isRunningOn(id)
        : (running.topicTable.unfinishedCopy?.nextOffset ?? 0) > 0,
    );
    assert.equal(this.leader.opened.topics.unfinishedCopy === undefined, phase === "marking");
    await work();
    await this.cluster.wait(looked);
  }

  /** The records as "offset:k=v". */
  async read({ running }: Server = this.leader): Promise<string> {
    const records = recordsAt(running, TO) ?? assert.fail();
    const texts: string[] = [];
    for (let from = records.lowestOffset; from < records.stableOffset;) {
      const options = { maxBytes: 1e6, limitOffset: records.stableOffset };
      for (const { batch, to } of await records.readFound(from, options)) {
        for (const { offset, key, value } of decodeBatch(batch)) {
          if (offset >= from) {
            texts.push(`${offset}:${textOf(key)}${value === null ? "" : `=${textOf(value)}`}`);
          }
        }
        from = to;
      }
    }
    return texts.join(" ");
  }

  /** The events of compaction since the last call, with one of their fields. */
  events(field = "code"): string[] {
    const own = this.heard.events.filter(({ event }) => event.startsWith("compaction."));
    this.heard.forget();
    const text = (event: string, fields: Fields): string =>
      `${event.slice(11)} ${fields[field] ?? ""}`;
    return own.map(({ event, fields }) => text(event, fields).trim());
  }

  gauge(name: string): number | undefined {
    this.leader.running.compaction.collect();
    return this.gauges.get(name);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cluster[Symbol.asyncDispose]();
  }
}

interface Transactions {
  /** Appends one record. A transaction takes only one. */
  readonly send: (text: string) => Promise<unknown>;
  readonly end: (commit: boolean) => Promise<void>;
}

async function transactionsOf(rig: Rig): Promise<Transactions> {
  const { running } = rig.leader;
  const id = { transactionalId: "t" };
  let producer = await rig.cluster.wait(
    running.transactions.init({ ...id, timeoutMs: 60_000 }, {}),
  );
  const send = (text: string): Promise<unknown> => {
    const batch = encodeBatch([recordOf(text)], { stamp: { ...producer, sequence: 0 }, nowMs: 1 });
    const options = { to: TO, transaction: { ...id, addsPartition: true }, adoptsProducer: true };
    return rig.cluster.wait(running.appends.appendBatch(asTransactional(batch), options));
  };
  const end = async (commit: boolean): Promise<void> => {
    const request = { ...id, producer, commit, raisesEpoch: true };
    producer = await rig.cluster.wait(running.transactions.end(request, {}));
  };
  return { send, end };
}

/** Ten keys, twice. */
const TWICE = Array.from({ length: 20 }, (_, n) => `k${n % 10}=${n}`);
const ALL = TWICE.map((text, offset) => `${offset}:${text}`).join(" ");
const LAST = ALL.split(" ").slice(10).join(" ");

test("the timer finds a due round, and all replicas switch", async () => {
  await using rig = await Rig.start({ replicas: 3, limits: { intervalMs: 40 } });
  await rig.write("a=1 b=1", "a=2 c=1 b");
  assert.ok((rig.gauge("compaction_dirty_bytes") ?? 0) > 122);
  await rig.cluster.wait(rig.heard.told("compaction.finished"));
  await rig.cluster.caughtUp(rig.leader);
  for (const server of rig.cluster.servers) {
    assert.equal(await rig.read(server), "2:a=2 3:c=1 4:b");
  }
  assert.deepEqual(rig.events("removed_count"), ["finished 2"]);
  assert.equal(rig.gauge("compaction_dirty_bytes"), 0);
});

test("records without a key stay, also those without a value, and are reported once", async () => {
  await using rig = await Rig.start({ settings: { "delete.retention.ms": "0" } });
  await rig.write("=x a=1 =x  a=2");
  await rig.look();
  assert.deepEqual(rig.events("record_count"), ["finished", "keyless-records-kept 3"]);
  await rig.write("a=3");
  await rig.look();
  assert.equal(await rig.read(), "0:=x 2:=x 3: 5:a=3");
  assert.deepEqual(rig.events(), ["finished"]);
});

test("more keys than fit into the table take more passes, and the memory is given back", async () => {
  const memory = new Meter({ bytesMax: 40_000 });
  await using rig = await Rig.start({ memory, limits: { keyTableBytesMax: 64 } });
  await rig.write(...TWICE);
  await rig.during("copying", () => assert.ok(memory.free < memory.bytesMax));
  assert.equal(await rig.read(), LAST);
  assert.match(rig.events("passes").join(), /^finished [4-9]$/);
  assert.equal(memory.free, memory.bytesMax);
});

test("a round gives its memory to clients that need it, and is repeated", async () => {
  const memory = new Meter({ bytesMax: 20_000 });
  await using rig = await Rig.start({ memory });
  await rig.write(...TWICE);
  const clients = Array.from({ length: 4 }, () =>
    memory.open(() => assert.fail("a client was cut")),
  );
  await rig.during("copying", () => clients.map((client) => client.hold(4_000)));
  assert.deepEqual([rig.events(), await rig.read()], [["stopped RESOURCE_EXHAUSTED"], ALL]);
  for (const client of clients) client.close();
  await rig.look(1_000);
  assert.equal(await rig.read(), LAST);
});

test("a round ends at its limit of records, and says so if that cannot help", async () => {
  await using rig = await Rig.start({ limits: { recordsMax: 3 } });
  await rig.write("a=1", "a=2", "b=1", "c=1", "c=2");
  await rig.look();
  assert.equal(await rig.read(), "1:a=2 2:b=1 3:c=1 4:c=2");
  await rig.look();
  assert.deepEqual(rig.events(), ["finished", "stopped RESOURCE_EXHAUSTED"]);
});

test("the time of tombstones runs from their first switch, and newer ones wait for the next", async () => {
  await using rig = await Rig.start({ settings: { "delete.retention.ms": "100" } });
  await rig.write("a=1 b=1 a c=1");
  await rig.look(150);
  await rig.write("b c=2");
  await rig.look();
  assert.equal(await rig.read(), "2:a 4:b 5:c=2");
  await rig.look(100);
  assert.equal(await rig.read(), "4:b 5:c=2");
  await rig.look(50);
  assert.equal(await rig.read(), "4:b 5:c=2");
  await rig.look(55);
  assert.equal(await rig.read(), "5:c=2");
  rig.events();
  await rig.look(110);
  assert.deepEqual(rig.events(), []);
});

test("a tombstone stays while it is the last record, and causes no further rounds", async () => {
  await using rig = await Rig.start({ settings: { "delete.retention.ms": "100" } });
  await rig.write("a=1 b=1 c=1 a b");
  await rig.look();
  await rig.look(110);
  assert.equal(await rig.read(), "2:c=1 4:b");
  rig.events();
  await rig.look(110);
  assert.deepEqual(rig.events(), []);
  // This record replaces nothing, so only the tombstone makes the round worth a copy.
  await rig.write("d=1");
  await rig.look();
  assert.equal(await rig.read(), "2:c=1 4:b 5:d=1");
  await rig.look(110);
  assert.equal(await rig.read(), "2:c=1 5:d=1");
});

test("a tombstone is the last record if only markers and aborted records follow", async () => {
  await using rig = await Rig.start({ settings: { "delete.retention.ms": "100" } });
  const { send, end } = await transactionsOf(rig);
  await rig.write("a=1 b=1 a");
  await send("b");
  await end(true);
  await send("c=aborted");
  await end(false);
  await rig.look();
  await rig.look(110);
  assert.equal(await rig.read(), "3:b");
});

test("an internal topic does not keep its last tombstone", async () => {
  await using rig = await Rig.start();
  const { running } = rig.leader;
  const to = { topic: delayedTopicOf(1), partition: 0 };
  const settings = {
    ...delayedTopicSettings(""),
    ...COMPACT_AT_ONCE,
    "delete.retention.ms": "100",
  };
  await rig.cluster.wait(
    running.appends.changeTopic({ kind: "create", name: to.topic, settings, isOfServer: true }),
  );
  const batch = encodeBatch(["a=1", "a"].map(recordOf), { nowMs: 1 });
  await rig.cluster.wait(running.appends.appendBatch(batch, { to, isOfServer: true }));
  await rig.look();
  await rig.look(110);
  assert.deepEqual(rig.events("kept_count"), ["finished 1", "finished 0"]);
});

test("an erased tombstone is dropped even if it is the last record", async () => {
  await using rig = await Rig.start();
  await rig.write("a=1 b=1 b");
  await rig.cluster.wait(rig.leader.running.eraser.eraseRecords(TO, { from: 1, to: 3 }));
  await rig.look();
  assert.equal(await rig.read(), "0:a=1");
});

test("tombstones stay when the clock jumps ahead", async () => {
  await using rig = await Rig.start({ settings: { "delete.retention.ms": "3600000" } });
  await rig.write("a=1 a b=1");
  await rig.look();
  rig.cluster.clock.wallOffsetMs = 86_400_000;
  await rig.look();
  assert.equal(await rig.read(), "1:a 2:b=1");
});

test("records within the minimum lag stay, and replace nothing", async () => {
  const settings = { "min.compaction.lag.ms": "100", "max.compaction.lag.ms": "100" };
  await using rig = await Rig.start({ settings });
  await rig.write("a=1 a=2");
  await rig.look(50);
  await rig.write("a=3 a=4");
  await rig.look(60);
  assert.equal(await rig.read(), "1:a=2 2:a=3 3:a=4");
});

for (const [cause, trigger] of [
  ["age", { "max.compaction.lag.ms": "100" }],
  ["size", { "max.compaction.lag.ms": "", "segment.bytes": "1" }],
] as const) {
  test(`compaction by ${cause} continues after a clock was a day ahead, and keeps the minimum lag`, async () => {
    const settings = { "min.compaction.lag.ms": "100", ...trigger };
    await using rig = await Rig.start({ settings, limits: { recentMs: 1 } });
    const { clock } = rig.cluster;
    clock.wallOffsetMs = 86_400_000;
    await rig.write("a=1");
    clock.wallOffsetMs = 0;
    await rig.write("a=2");
    assert.ok(rig.leader.opened.lastAppendedAt > clock.now());
    await rig.look();
    await rig.look(50);
    assert.equal(await rig.read(), "0:a=1 1:a=2");
    await rig.write("a=3 a=4");
    await rig.look(60);
    assert.equal(await rig.read(), "1:a=2 2:a=3 3:a=4");
    await rig.look();
    await rig.look(110);
    assert.equal(await rig.read(), "3:a=4");
  });
}

test("a round that would remove too little writes nothing, and is not repeated without a change", async () => {
  const settings = { "max.compaction.lag.ms": "", "segment.bytes": "1" };
  await using rig = await Rig.start({ settings, limits: { recentMs: 1 } });
  await rig.write("a=1 b=1 c=1 d=1 a=2");
  const { lastIndex } = rig.leader.opened;
  await rig.look();
  await rig.look();
  assert.deepEqual([rig.events(), rig.leader.opened.lastIndex], [["skipped"], lastIndex]);
  assert.equal(rig.gauge("compaction_oldest_due_seconds"), 0);
});

test("pending records are marked exactly only if a sample shows a gain", async () => {
  let heldBytes = 0;
  const hold = (bytes: number): void => void (heldBytes = Math.max(heldBytes, bytes));
  const memory = { bytesMax: Infinity, open: () => ({ hold, close: () => undefined }) };
  const limits = { recentMs: 1, stepBytes: 1e6, batchBytesMax: 1e5, bytesPerSecond: 0 };
  await using rig = await Rig.start({ limits, memory });
  const { running } = rig.leader;
  const to = { topic: delayedTopicOf(1), partition: 0 };
  const settings = { "cleanup.policy": "compact", "segment.bytes": "1" };
  await rig.cluster.wait(
    running.appends.changeTopic({ kind: "create", name: to.topic, settings, isOfServer: true }),
  );
  // Long keys fill the table of the sample with few records.
  const write = async (parts: readonly number[]): Promise<void> => {
    for (const part of parts) {
      const records = Array.from({ length: 800 }, (_, at) =>
        recordOf(`${part} ${at}=1`.padStart(1_000)),
      );
      await rig.cluster.wait(
        running.appends.appendBatch(encodeBatch(records, { nowMs: 1 }), { to }),
      );
    }
    await rig.look();
  };
  await write([0, 1]);
  // Beside the table, the round holds both batches for its job.
  assert.deepEqual([rig.events(), heldBytes < 2 ** 20 + 1_650_000], [["skipped"], true]);
  await write([0, 1, 0]);
  assert.deepEqual(rig.events("removed_count"), ["finished 2400"]);
});

test("aborted and open records replace nothing, and a round ends before an open transaction", async () => {
  await using rig = await Rig.start();
  const { send, end } = await transactionsOf(rig);
  await rig.write("a=1 b=1");
  await send("a=aborted");
  await end(false);
  await send("b=open");
  await rig.write("a=2");
  await rig.look();
  assert.deepEqual([rig.events("end_offset"), await rig.read()], [["finished 4"], "0:a=1 1:b=1"]);
  await end(true);
  await rig.look();
  assert.equal(await rig.read(), "4:b=open 5:a=2");
});

test("an erased record is dropped, and replaces nothing", async () => {
  await using rig = await Rig.start();
  await rig.write("a=1 a=2 b=1");
  await rig.cluster.wait(rig.leader.running.eraser.eraseRecords(TO, { from: 1, to: 2 }));
  await rig.look();
  assert.equal(await rig.read(), "0:a=1 2:b=1");
});

for (const phase of ["marking", "copying"] as const) {
  const changes: Record<string, (rig: Rig) => Promise<unknown>> = {
    "an erasure": (rig) => rig.leader.running.eraser.eraseRecords(TO, { from: 19, to: 20 }),
    "a removal": (rig) => rig.leader.running.retention.removeBefore(TO, 1),
    "a change of settings": (rig) =>
      rig.leader.running.appends.changeTopic({
        kind: "set",
        name: TO.topic,
        settings: { "compaction.enabled": "false" },
      }),
    "a deletion": (rig) =>
      rig.leader.running.appends.changeTopic({ kind: "delete", name: TO.topic }),
  };
  for (const [name, change] of Object.entries(changes)) {
    test(`${name} while ${phase} cancels the round`, async () => {
      await using rig = await Rig.start({ limits: { keyTableBytesMax: 64 } });
      await rig.write(...TWICE);
      await rig.during(phase, () => rig.cluster.wait(change(rig)));
      assert.deepEqual([rig.events(), [...rig.leader.opened.topics.copies]], [["cancelled"], []]);
    });
  }
}

/** With these limits, jobs take 8 KiB, and a thread gets those from 1 KiB. */
const JOB_NAMES = ["compaction.mark", "compaction.end-marking", "compaction.copy"];
const SMALL_JOBS = { stepBytes: 256, batchBytesMax: 500, bytesPerSecond: 0, spanRecordsMin: 8 };
/** 100 batches with 300 of 400 keys twice, and tombstones. */
const MANY = Array.from({ length: 100 }, (_, batch) =>
  Array.from({ length: 7 }, (_, at) => 7 * batch + at)
    .map((n) => (n % 50 === 0 ? `k${n % 400}` : `k${n % 400}=${"v".repeat(n % 60)}`))
    .join(" "),
);

test("the pool's threads make the same copy as the event loop, and small rounds start none", async (t) => {
  const pool = new ThreadPool({ observer: silentObserver });
  t.after(() => pool.close());
  const names = new Set<string>();
  const compact = async (runner: JobRunner | undefined) => {
    // Virtual time stands still while real work is awaited.
    let real: Promise<unknown> = Promise.resolve();
    const awaited = <T>(work: Promise<T>): Promise<T> => (
      (real = work.catch(() => undefined)),
      work
    );
    const jobs: JobRunner | undefined = runner && {
      run: (job, input, options) => (names.add(job.name), awaited(runner.run(job, input, options))),
    };
    const codecs = {
      inflate: (batch: Uint8Array) => awaited(COMPACTION_CODECS.inflate(batch)),
      gzip: (records: Uint8Array) => awaited(COMPACTION_CODECS.gzip(records)),
    };
    const limits = { ...SMALL_JOBS, keyTableBytesMax: 4_096 };
    await using rig = await Rig.start({ limits, codecs, ...(jobs && { jobs }) });
    const { running } = rig.leader;
    await rig.write("a=1 a=2");
    await rig.look();
    assert.deepEqual([rig.events(), pool.threadCount], [["finished"], 0]);

    const append = (batch: Uint8Array) =>
      rig.cluster.wait(running.appends.appendBatch(batch, { to: TO }));
    const pack = (text: string) =>
      packed(text.split(" ").map(recordOf), text.length % 2 === 0 ? "lz4" : "zstd");
    await rig.write(...MANY.slice(0, 90));
    // Each of these ends a job, which leaves the later batches to the next one.
    for (const text of MANY.slice(90)) {
      await append(pack(text.replace("=", "=".padEnd(5_000, "v"))));
    }
    await append(withCount(pack("k1=lost"), 2));
    await rig.write(...MANY.slice(0, 10));
    await rig.cluster.wait(running.eraser.eraseRecords(TO, { from: 500, to: 510 }));
    await rig.cluster.run(3);
    const looked = { hasEnded: false };
    void running.compaction.look().then(() => (looked.hasEnded = true));
    for (let ms = 0; !looked.hasEnded && ms < 10_000; ms++) {
      await real.then(() => rig.cluster.run(1));
    }
    assert.deepEqual(rig.events("kept_count"), ["finished 401", "stopped"]);
    const records = recordsAt(running, TO) ?? assert.fail();
    assert.equal(records.ownLowestOffset, 702);
    const copy = await records.readBatches(0, { maxBytes: 1e6, limitOffset: 702 });
    return copy.map((batch) => Buffer.from(batch).toString("hex"));
  };
  const expected = await compact(undefined);
  assert.deepEqual(await compact(pool), expected);
  assert.deepEqual([[...names], pool.threadCount], [JOB_NAMES, 1]);
});

const withoutBytes = (_: string, value: unknown): unknown =>
  ArrayBuffer.isView(value) ? undefined : value;

for (const name of JOB_NAMES) {
  test(`a thread that dies in ${name} with the buffers stops the round, and a later one succeeds`, async () => {
    let calls = 0;
    const sessions = new Set<JobSession>();
    const jobs: JobRunner = {
      async run(job, input, options) {
        const session = options?.session;
        if (session !== undefined && !sessions.has(session)) {
          sessions.add(session);
          session.onEnd(() => sessions.delete(session));
        }
        const given = structuredClone(input, { transfer: [...(options?.transfer ?? [])] });
        if (job.name === name && ++calls === (name.includes("end") ? 1 : 2)) {
          throw new ProglogError("UNAVAILABLE", "it has died");
        }
        const output = await job.run(given, undefined, session);
        assert.doesNotMatch(
          JSON.stringify(output, withoutBytes),
          /slotMemory/,
          "the table of keys stays",
        );
        return output;
      },
    };
    const memory = new Meter({ bytesMax: 1e6 });
    await using rig = await Rig.start({ limits: SMALL_JOBS, jobs, memory });
    await rig.write(...MANY);
    const before = await rig.read();
    await rig.look();
    assert.deepEqual([rig.events(), await rig.read()], [["stopped UNAVAILABLE"], before]);
    assert.deepEqual([[...rig.leader.opened.topics.copies], memory.free], [[], memory.bytesMax]);
    await rig.look(2_000);
    assert.equal(await rig.read(), before.split(" ").slice(300).join(" "));
    assert.equal(sessions.size, 0, "no session keeps a thread");
  });
}

test("the leader refuses entries of a round that a change or another term has made obsolete", async () => {
  await using rig = await Rig.start();
  await rig.write("a=1");
  const { appends } = rig.leader.running;
  const { term } = rig.leader.running.consensus;
  const { topicId } = recordsAt(rig.leader.running, TO) ?? assert.fail();
  const begin = { kind: "begin", topicId, partition: 0, offset: 0 } as const;
  const batches = { kind: "batches", copyId: 1, offset: 0, payload: new Uint8Array(0) } as const;
  for (const [fields, message] of [
    [{ step: begin, term, basis: "other" }, /has changed/],
    [{ step: begin, term: term - 1 }, /election has taken place since the round began/],
    [{ step: batches, term }, /was deleted/],
  ] as const) {
    await assert.rejects(rig.cluster.wait(appends.propose({ kind: "compaction", ...fields }, {})), {
      message,
    });
  }
});

test("after an election during a round, the next leader deletes the copy and compacts", async () => {
  await using rig = await Rig.start({ replicas: 3 });
  const { cluster, leader: first } = rig;
  await rig.write(...TWICE);
  await rig.during("copying", () => cluster.isolate(first.id));
  assert.deepEqual(rig.events("reason"), ["cancelled the leader's term has ended"]);
  rig.leader = await cluster.leader(...[1, 2, 3].filter((id) => id !== first.id));
  assert.ok(rig.leader.opened.topics.unfinishedCopy);
  for (const server of cluster.servers) assert.equal(await rig.read(server), ALL);
  cluster.heal();
  await rig.look();
  assert.deepEqual(rig.events(), ["cancelled", "finished"]);
  await cluster.caughtUp(rig.leader);
  for (const server of cluster.servers) assert.equal(await rig.read(server), LAST);
});

test("a replica closes during a round", async () => {
  await using rig = await Rig.start({ limits: { bytesPerSecond: 1 } });
  await rig.write(...TWICE);
  await rig.during("copying", () => rig.cluster.wait(rig.leader.running.close(), 100));
  assert.deepEqual(rig.events("reason"), ["cancelled the server is stopping"]);
});

test("no round begins without room on every voter, and it counts as due meanwhile", async () => {
  await using rig = await Rig.start({ replicas: 3, limits: { spaceFactor: 1e6 } });
  const { disk, opened } = rig.cluster.servers.find((each) => each !== rig.leader) ?? assert.fail();
  disk.capacityBytes = 3 * RESERVE_BYTES;
  rig.cluster.clock.ms += 1_000;
  opened.space.admission();
  await rig.write(...TWICE);
  await rig.look();
  await rig.look(200);
  assert.deepEqual([rig.events(), await rig.read()], [["stopped RESOURCE_EXHAUSTED"], ALL]);
  assert.ok((rig.gauge("compaction_oldest_due_seconds") ?? 0) >= 0.2);
});

for (const [how, capacityBytes] of [
  ["to its reserve", RESERVE_BYTES],
  ["completely", 0],
] as const) {
  test(`a disk that fills ${how} stops the round, and a later one succeeds`, async () => {
    await using rig = await Rig.start({ limits: { bytesPerSecond: 100_000 } });
    const { disk, opened } = rig.leader;
    await rig.write(...TWICE.map((text) => text + "x".repeat(2_000)));
    const before = await rig.read();
    await rig.during("copying", () => {
      disk.capacityBytes = capacityBytes;
      if (capacityBytes > 0) rig.cluster.clock.ms += 1_000;
    });
    assert.deepEqual([rig.events(), await rig.read()], [["stopped RESOURCE_EXHAUSTED"], before]);
    if (capacityBytes > 0) assert.equal(opened.topics.unfinishedCopy, undefined);
    disk.capacityBytes = Infinity;
    rig.cluster.clock.ms += 10_000;
    opened.space.admission();
    await rig.cluster.run(1);
    await rig.cluster.append(rig.leader, "a sole voter leads again for an append");
    await rig.look();
    assert.equal(await rig.read(), before.split(" ").slice(10).join(" "));
  });
}

test("damage stops the round, because a copy would hide it", async () => {
  await using rig = await Rig.start();
  await rig.write("a=1", "b=1");
  await rig.write("a=lost");
  await rig.write("b=2");
  const { disk } = rig.leader;
  const name = (await disk.list(DIRECTORY)).find((each) => each.endsWith(".log")) ?? assert.fail();
  const file = await disk.open(`${DIRECTORY}/${name}`, "write");
  const bytes = Buffer.alloc(await file.size());
  await file.read(bytes, 0);
  await file.write(bytesOf("LOST"), bytes.indexOf("lost"));
  await file.close();
  await rig.look();
  assert.deepEqual(
    [rig.events(), [...rig.leader.opened.topics.copies]],
    [["stopped DATA_LOSS"], []],
  );
});

/** Stores settings without a check, as release 0.2.0 does, and restarts the server. */
async function storeUnchecked(rig: Rig, settings: TopicSettings): Promise<void> {
  const { running, opened: log } = rig.leader;
  const { topicId } = recordsAt(running, TO) ?? assert.fail();
  await rig.cluster.wait(running.close());
  const payload = encodeTopicChange({ kind: "change", topicId, partitions: 1, settings });
  const place = {
    index: log.lastIndex + 1,
    term: log.lastTerm,
    baseOffset: 0,
    appendedAt: log.lastAppendedAt,
  };
  log.append({ ...place, type: ENTRY_TYPE.topic, recordCount: 0, payload });
  await log.close();
  await rig.cluster.open(rig.leader);
}

test("a topic of 0.2.0 is counted at the start, and keeps its records, also while a setting is invalid", async () => {
  await using rig = await Rig.start();
  await rig.write("a=1 a=2");
  await storeUnchecked(rig, { ...COMPACT_AT_ONCE, "delete.retention.ms": "soon" });
  await rig.look();
  assert.deepEqual(rig.events("topics"), ["not-enabled 1"]);
  await rig.set({ "compaction.enabled": "true" });
  await rig.look();
  await rig.look();
  assert.match(rig.events("reason").join("|"), /^stopped [^|]*delete\.retention\.ms[^|]*$/);
  assert.equal(await rig.read(), "0:a=1 1:a=2");
  await rig.set({ "delete.retention.ms": "" });
  await rig.look();
  assert.equal(await rig.read(), "1:a=2");
});
