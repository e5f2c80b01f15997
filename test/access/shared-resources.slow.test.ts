/**
 * Each resource that subjects share, with a load of `alice` that fills it. `bob` must be served all the same, and
 * before most of that load. A limit that refuses or drops something must report it, for `alice` alone.
 */
import assert from "node:assert/strict";
import { PassThrough, Transform } from "node:stream";
import { describe, mock, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { createGunzip, gzipSync } from "node:zlib";
import type { Gunzip } from "node:zlib";
import { CommandSender } from "../../src/agent/methods/command-sender.ts";
import { ConnectionShares } from "../../src/agent/connection-shares.ts";
import { ConnectionSlots } from "../../src/cluster/transport/index.ts";
import * as agentLimits from "../../src/agent/limits.ts";
import * as baseLimits from "../../src/base/limits.ts";
import * as authLimits from "../../src/server/auth/limits.ts";
import { HeldPolls } from "../../src/agent/work/held-polls.ts";
import { WorkSender } from "../../src/agent/work/work-link.ts";
import { encodeWorkResponse } from "../../src/api/codecs/index.ts";
import { Passwords } from "../../src/server/auth/sasl.ts";
import { userLine, Users } from "../../src/server/auth/users.ts";
import {
  BatchBuilder,
  encodeBatch,
  ProglogError,
  seededRandom,
  silentObserver,
  systemClock,
} from "../../src/base/index.ts";
import type {
  AppendOrigin,
  ConfigurationMember,
  Observer,
  SharedLimit,
  WorkRequest,
} from "../../src/base/index.ts";
import { compressBatch, inflateInChunks } from "../../src/storage/compression/index.ts";
import { RecordCache } from "../../src/groups/consumers/driver/record-cache.ts";
import * as consumerLimits from "../../src/groups/consumers/driver/limits.ts";
import type { Dependencies } from "../../src/groups/consumers/driver/options.ts";
import {
  bytes,
  requestOf,
  resultOf,
  withRig,
} from "../../src/groups/consumers/driver/testing/rig.ts";
import type { Rig } from "../../src/groups/consumers/driver/testing/rig.ts";
import { Groups } from "../../src/groups/kafka/core/groups.ts";
import { Lab } from "../../src/groups/kafka/core/testing/lab.ts";
import { CONSUME_RESPONSES } from "../../src/protocols/grpc/consume-stream.ts";
import { InFlightAppends } from "../../src/server/service/memory/in-flight-appends.ts";
import { Allocation, Pool } from "../../src/protocols/kafka/memory-pool.ts";
import { kafkaElementsPerTurn } from "../../src/protocols/kafka/limits.ts";
import { mapElements } from "../../src/protocols/kafka/requests/elements.ts";
import { InflationBacklog } from "../../src/cluster/replica/appends/ordered-appends.ts";
import { decodeForwardRequest } from "../../src/cluster/replica/forward/codec.ts";
import { Forwarder } from "../../src/cluster/replica/forward/sender.ts";
import type { LocalReplica } from "../../src/cluster/replica/forward/sender.ts";
import { ProducerTable } from "../../src/cluster/replica/producers/producers.ts";
import { withReplica } from "../../src/cluster/replica/testing/sole-voter.ts";
import { readRecord } from "../../src/server/service/consume.ts";
import { Meter, Tails } from "../../src/server/service/index.ts";
import type { PartitionReader } from "../../src/server/service/index.ts";
import { processMeter } from "../../src/server/service/memory/meter.ts";
import { firstAtTime } from "../../src/server/service/offsets-by-time.ts";
import { cutRun } from "../../src/server/service/tails/cut.ts";
import { inflateRun } from "../../src/server/service/tails/inflate.ts";
import { LargeBatches } from "../../src/server/service/tails/large-batches.ts";
import { ManualClock } from "../log/manual-clock.ts";
import { ServedLog } from "../support/served-log.ts";

const KiB = 1024;
const MiB = 1024 * KiB;
const FULL = { code: "RESOURCE_EXHAUSTED" };
const LEADER = { replicaId: 1, name: "leader" } as ConfigurationMember;

interface Resource {
  /** The limits that report the load. */
  readonly limits?: readonly SharedLimit[];
  readonly run: (observer: Observer) => Promise<void> | void;
}

const from = (subject: string): AppendOrigin => ({ subject, deadlineMs: undefined });
const times = <T>(count: number, make: (at: number) => T): T[] =>
  Array.from({ length: count }, (_, at) => make(at));
const never = <T>(): Promise<T> => new Promise<T>(() => undefined);
const ignore = (): void => undefined;

/** `take` returns false, or throws, when the subject has its share. */
function fillThenServe(take: (subject: string) => unknown, countMax: number): void {
  const tryTake = (subject: string): boolean => {
    try {
      return take(subject) !== false;
    } catch (error) {
      assert.equal(ProglogError.from(error).code, FULL.code);
      return false;
    }
  };
  for (let count = 0; tryTake("alice"); count++) assert.ok(count < countMax, "alice has a limit");
  assert.ok(tryTake("bob"), "bob is refused");
}

/** The subjects in the order in which they were served. */
class Order {
  readonly served: string[] = [];

  /** A refusal is not noted. */
  note(subject: string, call: Promise<unknown>): Promise<unknown> {
    return call.then(
      () => this.served.push(subject),
      (error: unknown) =>
        assert.deepEqual([subject, ProglogError.from(error).code], ["alice", FULL.code]),
    );
  }

  /** Starts `count` calls of alice and then one of bob, and waits for all. */
  async race(count: number, call: (subject: string, at: number) => Promise<unknown>) {
    const load = times(count, (at) => this.note("alice", call("alice", at)));
    await Promise.all([...load, this.note("bob", call("bob", count))]);
    return this;
  }

  bobFollowsAtMost(count: number): void {
    const place = this.served.indexOf("bob");
    assert.ok(place >= 0 && place <= count, `bob has place ${place} of ${this.served.length}`);
  }
}

/** A log with one record, and partitions of it whose reads for alice never end. */
async function disk(observer?: Observer) {
  const log = await ServedLog.start();
  await log.append({ value: bytes("x") });
  const partitionOf = (subject: string): PartitionReader =>
    log.readerWith({
      readCached: () => undefined,
      read: (offset, size) => (subject === "alice" ? never() : log.reader.read(offset, size)),
    });
  return { log, tails: new Tails(log, { observer }), partitionOf };
}

/** Four records that inflate to about `size` bytes, and a partition with only this batch. */
async function compressed(size: number) {
  const builder = new BatchBuilder({ bytesMax: 2 * size });
  times(4, () => builder.add({ value: new Uint8Array(size / 4) }, 1));
  const batch = await compressBatch(builder.finish({}), "gzip");
  const offsets = { lowestOffset: 0, stableOffset: 4, highWatermark: 4, erasures: 0 };
  const log = { ...offsets, read: () => Promise.resolve([batch]) } as unknown as PartitionReader;
  return { batch, log };
}

/**
 * Makes decompressions finish in the order in which they start. The server controls only the start order: while the
 * kernel suspends the thread with bob's job, another thread can finish any number of alice's jobs.
 */
function gunzipInStartOrder(): Disposable {
  let previous: Promise<unknown> = Promise.resolve();
  const prototype = Object.getPrototypeOf(createGunzip().destroy()) as Gunzip;
  const end = mock.method(prototype, "end", function (this: Gunzip, block: Uint8Array) {
    void previous.then(() => Transform.prototype.end.call(this, block, "binary"));
    previous = new Promise((resolve) => this.once("close", resolve));
    return this;
  });
  return { [Symbol.dispose]: () => end.mock.restore() };
}

/** Resolves with the first record of a stream. */
function firstOfStream(tails: Tails, log: PartitionReader, subject: string): Promise<void> {
  return new Promise((resolve, fail) => {
    const sink = { write: () => true, end: resolve, fail };
    tails
      .of(log)
      .follow(sink, { sender: subject, format: CONSUME_RESPONSES, offset: 0, maxRecords: 1 });
  });
}

/** Each subject works in a group with its own name. */
function withWorkers(observer: Observer, run: (work: Work, rig: Rig) => Promise<void>) {
  return withRig(async (rig) => {
    await rig.failOver({ observer });
    await rig.createTopic("pages");
    await rig.produce(times(30, String));
    await run((subject, fields) => rig.work({ group: subject, ...fields }, { subject }), rig);
  });
}
type Work = (subject: string, fields?: Partial<WorkRequest>) => ReturnType<Rig["work"]>;

const RESOURCES: Readonly<Record<string, Resource>> = {
  connections: {
    limits: ["connections"],
    run: async (observer) => {
      const shares = new ConnectionShares(new ConnectionSlots(64), observer);
      const sockets = times(32, () => new PassThrough());
      let next = 0;
      fillThenServe((subject) => shares.open(sockets[next++] as PassThrough, subject), 31);
      for (const socket of sockets) socket.destroy();
      await nextTurn();
      assert.equal(shares.open(new PassThrough(), "alice"), true);
    },
  },
  "running calls, each on a connection of its own": {
    run: () => {
      const meter = new Meter({ callsBytesMax: 1_000 * KiB });
      fillThenServe((subject) => meter.open(ignore, subject).begin(KiB), 1_000);
    },
  },
  "memory of requests and answers, spread over many connections": {
    run: () => {
      const meter = new Meter({ bytesMax: 100 * KiB });
      const cut = new Set<string>();
      const hold = (subject: string, size: number): void =>
        meter.open(() => cut.add(subject), subject).hold(size);
      hold("bob", 10 * KiB);
      times(200, () => hold("alice", KiB));
      assert.deepEqual([...cut], ["alice"]);
    },
  },
  "memory of Kafka's requests": {
    run: async () => {
      const pool = new Pool(3 * MiB, { free: Infinity }, ignore);
      const order = await new Order().race(20, async (subject) => {
        const allocation = new Allocation();
        if (!pool.tryTake(allocation, MiB)) await pool.wait(allocation, MiB, subject);
        setImmediate(() => pool.release(allocation));
      });
      order.bobFollowsAtMost(3);
    },
  },
  "long steps of Kafka's requests": {
    run: async () => {
      const elements = times(kafkaElementsPerTurn + 1, Number);
      const order = await new Order().race(80, (subject) =>
        mapElements({ sender: { subject } }, elements, Number),
      );
      order.bobFollowsAtMost(1);
    },
  },
  "checks of passwords": {
    limits: ["password_checks"],
    run: async (observer) => {
      const lines = [await userLine("alice", "a"), await userLine("bob", "b")];
      const value = Users.parse(lines.join("\n"), "users");
      // The rest of the load should not keep the processor busy.
      for (const keys of Object.values(value.find("alice")?.keys ?? {})) {
        Object.assign(keys, { iterations: 1 });
      }
      const passwords = new Passwords({ value, version: 1, onChange: () => ignore }, observer);
      const order = await new Order().race(authLimits.passwordChecksWaitingMax, (subject) => {
        const login = passwords.begin("PLAIN").next(bytes(`\0${subject}\0b`));
        if (subject === "bob") return login;
        return login.catch((caught: unknown) => {
          const error = caught as Error;
          if (error.message.includes("too many")) throw new ProglogError("RESOURCE_EXHAUSTED", "");
        });
      });
      order.bobFollowsAtMost(2);
    },
  },
  "unanswered bytes of produce streams": {
    run: () => {
      const inFlight = new InFlightAppends();
      fillThenServe(
        (subject) => inFlight.admits({ subject }, MiB) && inFlight.add({ subject }, MiB),
        100,
      );
    },
  },
  "appends that wait on the leader": {
    limits: ["pending_appends"],
    run: (observer) =>
      withReplica(
        async (replica) => {
          const value = new Uint8Array(900 * KiB);
          const order = await new Order().race(40, (subject) =>
            replica.appends.append({ value }, { origin: from(subject) }),
          );
          order.bobFollowsAtMost(1);
        },
        { observer },
      ),
  },
  "appends that a follower forwards": {
    limits: ["pending_appends"],
    run: async (observer) => {
      const order = new Order();
      const forwarder = new Forwarder({
        local: {
          decides: false,
          leader: LEADER,
          consensus: { term: 1 },
          levels: {},
        } as LocalReplica,
        ask: (_leader, payload, { onWritten }) => {
          onWritten?.();
          order.served.push(...decodeForwardRequest(payload).appends.map(({ subject }) => subject));
          return never();
        },
        clock: systemClock,
        random: seededRandom(1),
        observer,
        schedule: setImmediate,
      });
      const batch = encodeBatch([{ value: new Uint8Array(900 * KiB) }], { nowMs: 0 });
      for (const subject of [...times(40, () => "alice"), "bob"]) {
        void order.note(subject, forwarder.appendBatch(batch, { origin: from(subject) }));
      }
      await nextTurn();
      order.bobFollowsAtMost(1);
    },
  },
  "compressed appends that wait, each on a connection of its own": {
    run: () => {
      const backlog = new InflationBacklog();
      const content = { kind: "record", record: { value: new Uint8Array(MiB) } } as const;
      fillThenServe((subject) => backlog.enter({}, content, subject) !== undefined, 100);
    },
  },
  "threads that decompress appends": {
    run: async () => {
      using _ordered = gunzipInStartOrder();
      const block = gzipSync("x");
      const order = await new Order().race(20, (subject) =>
        inflateInChunks(block, { bytesMax: 1, take: ignore, sender: subject }),
      );
      order.bobFollowsAtMost(3);
    },
  },
  "idempotent producers": {
    limits: ["producers"],
    run: (observer) =>
      withReplica(
        async (replica) => {
          const create = (subject: string) =>
            replica.appends.createProducer("", undefined, from(subject));
          const stamp = { ...(await create("bob")), sequence: 0 };
          await Promise.all(times(10, () => create("alice")));
          await replica.appends.append({ value: null }, { stamp, origin: from("bob") });
        },
        { observer, producers: new ProducerTable(4, 1) },
      ),
  },
  "transactional ids, and open transactions": {
    limits: ["transactional_ids", "open_transactions"],
    run: (observer) =>
      withReplica(
        async ({ transactions }) => {
          const init = async (subject: string, transactionalId: string) => {
            const call = { origin: from(subject) };
            const producer = await transactions.init({ transactionalId, timeoutMs: 900_000 }, call);
            return (size: number) =>
              transactions.addOffsets(
                { transactionalId, producer, entry: new Uint8Array(size), opens: true },
                call,
              );
          };
          const ofBob = await init("bob", "quiet");
          const ofAlice = await Promise.all(
            times(4_000, (at) => init("alice", `${at}`.padEnd(512))),
          );
          await assert.rejects(Promise.all(ofAlice.slice(-5).map((add) => add(500 * KiB))), FULL);
          await ofBob(100 * KiB);
        },
        { observer },
      ),
  },
  "offsets and members of Kafka's groups": {
    run: () => {
      const lab = new Lab();
      const refused = new Set<string>();
      lab.groups = new Groups({
        initialDelayMs: 0,
        onRejected: (limit, subject) => refused.add(`${limit} ${subject}`),
      });
      lab.groups.elected(lab.table, 0);
      const metadata = "x".repeat(4_000);
      const offsets = times(100, (partition) => {
        return { topicId: 7, partition, offset: 1, leaderEpoch: -1, metadata };
      });
      let groups = 0;
      fillThenServe((subject) => {
        lab.subject = subject;
        return lab.committed(lab.commit("", -1, { group: `${groups++}`, offsets })) === 0;
      }, 100);
      const protocols = [{ name: "range", metadata: new Uint8Array(900 * KiB) }];
      fillThenServe((subject) => {
        lab.subject = subject;
        lab.join({ group: `${groups++}`, version: 3, protocols });
        return lab.reply("join").errorCode === 0;
      }, 200);
      assert.deepEqual([...refused], ["group_offsets alice", "group_members alice"]);
    },
  },
  "reads that wait for new records": {
    limits: ["waiting_reads"],
    run: async (observer) => {
      const { tails } = await disk(observer);
      fillThenServe((subject) => tails.admit(subject), 100_000);
    },
  },
  "streams of whole topics": {
    limits: ["waiting_reads"],
    run: async (observer) => {
      const { tails } = await disk(observer);
      fillThenServe((subject) => tails.takeShare(1_025, subject), 100);
    },
  },
  "streams that a new record wakes": {
    run: async () => {
      const log = await ServedLog.start();
      // With a real clock, a pause of the process can end bob's turn before he is served.
      const tails = new Tails(log, { clock: new ManualClock() });
      const order = new Order().race(500, (subject) => firstOfStream(tails, log.reader, subject));
      await nextTurn();
      await log.append({ value: bytes("x") });
      (await order).bobFollowsAtMost(1);
    },
  },
  "reads from the disk, for streams and for single records": {
    run: async () => {
      const { tails, partitionOf } = await disk();
      const { signal } = new AbortController();
      const read = (subject: string) => [
        firstOfStream(tails, partitionOf(subject), subject),
        readRecord(tails.of(partitionOf(subject)), 0, () => signal, String, { sender: subject }),
      ];
      times(50, () => read("alice"));
      await nextTurn();
      await Promise.all(read("bob"));
    },
  },
  "memory for large batches": {
    run: async () => {
      const { log } = await disk();
      const large = new LargeBatches(new ManualClock(), new Meter());
      const order = await new Order().race(20, (subject) => {
        return new Promise<void>((wake) => {
          large.join({ sender: subject, wake, onDropped: ignore }, log.readerWith({}), 0, 1);
        });
      });
      order.bobFollowsAtMost(2);
    },
  },
  "threads that decompress for readers": {
    run: async () => {
      using _ordered = gunzipInStartOrder();
      const { batch } = await compressed(512 * KiB);
      (await new Order().race(12, (subject) => inflateRun([batch], subject))).bobFollowsAtMost(3);
    },
  },
  "large batches that are cut for a stream": {
    run: async () => {
      using _ordered = gunzipInStartOrder();
      const { batch } = await compressed(2 * MiB + 2 * KiB);
      (await new Order().race(10, (subject) => cutRun([batch], 0, subject))).bobFollowsAtMost(3);
    },
  },
  "memory for a large batch, which the meter takes back": {
    limits: ["read_memory"],
    run: async (observer) => {
      const { log } = await compressed(2 * KiB);
      const { tails } = await disk(observer);
      await new Promise<void>((wake) => {
        tails.large.join({ sender: "alice", wake, onDropped: ignore }, log, 0, 4);
        // Many small accounts, so that the one of the batch is the largest.
        const accounts = times(1_000, (at) => processMeter().open(ignore, `${at}`));
        for (const account of accounts) account.hold(Math.floor(processMeter().bytesMax / 1_000));
        for (const account of accounts) account.close();
      });
    },
  },
  "memory for a search by time in a large batch": {
    limits: ["read_memory"],
    run: async (observer) => {
      const { log } = await compressed(2 * MiB + 2 * KiB);
      const search = (subject: string) =>
        firstAtTime(log, 0, { sender: subject, isolation: "committed", endMs: Infinity, observer });
      const account = processMeter().open(ignore, "alice");
      account.hold(processMeter().free - 8 * MiB);
      await assert.rejects(search("alice"), FULL).finally(() => account.close());
      assert.equal((await search("bob"))?.offset, 0);
    },
  },
  "commands that a follower forwards": {
    limits: ["forwarded_commands"],
    run: async (observer) => {
      const clock = new ManualClock();
      const slow: (() => void)[] = [];
      const call = (_to: unknown, _method: unknown, payload: Uint8Array) =>
        new Promise<Uint8Array>((resolve) => {
          if (payload.length === "bob".length) resolve(payload);
          else slow.push(() => resolve(payload));
        });
      const sender = new CommandSender({ call }, clock, observer);
      const send = (subject: string) => sender.send(LEADER, bytes(subject), subject, 60_000);
      const order = new Order();
      const load = times(2_000, () => order.note("alice", send("alice")));
      await assert.rejects(send("alice"), FULL);
      await send("bob");
      clock.advance(baseLimits.controlTimeoutMs);
      for (const answer of slow) answer();
      await Promise.all(load);
      await nextTurn();
      assert.deepEqual([order.served.length, slow.length], [24, 24], "refused ones are not sent");
    },
  },
  "searches for a text or a time": {
    limits: ["searches"],
    run: async (observer) => {
      const { searches } = (await disk()).tails;
      const order = await new Order().race(100, (subject) =>
        searches.run(subject, nextTurn, observer),
      );
      order.bobFollowsAtMost(2);
    },
  },
  "calls of workers that wait on the leader": {
    limits: ["consumer_calls"],
    run: (observer) =>
      withWorkers(observer, async (work) => {
        await Promise.all([work("alice"), work("bob")]);
        const order = new Order();
        const load = times(0.75 * consumerLimits.queuedCallsMax + 1, () =>
          work("alice").then(() => order.served.push("alice")),
        );
        await Promise.all([
          assert.rejects(Promise.all(load), FULL),
          order.note("bob", work("bob")),
        ]);
        order.bobFollowsAtMost(consumerLimits.quantumSteps / consumerLimits.stepsPerCall);
      }),
  },
  "room for outputs in an entry": {
    run: (observer) =>
      withWorkers(observer, async (work) => {
        const { leases } = await work("alice", { maxLeases: 20 });
        await work("bob");
        const outputs = [{ topic: "pages", record: { value: new Uint8Array(500 * KiB) } }];
        const order = await new Order().race(leases.length, async (subject, at) => {
          const lease = leases[at];
          if (lease !== undefined) {
            return work(subject, { results: [resultOf(lease, "done", { outputs })] });
          }
          const next = await work(subject, { maxLeases: 1, waitMs: 9_000 });
          assert.equal(next.leases.length, 1);
          return next;
        });
        order.bobFollowsAtMost(4);
      }),
  },
  "leases that expire while calls wait": {
    run: (observer) => {
      const order = new Order();
      const log: Observer["log"] = (_level, event, { group } = {}) => {
        if (event === "consumer.leases-expired") order.served.push(String(group));
      };
      return withWorkers({ ...observer, log }, async (work, rig) => {
        const { leases } = await work("alice", { maxLeases: 20 });
        await work("bob", { maxLeases: 1, settings: { leaseMs: 1_000 } });
        const outputs = [{ topic: "pages", record: { value: new Uint8Array(500 * KiB) } }];
        const load = leases.map((lease) =>
          order.note("alice", work("alice", { results: [resultOf(lease, "done", { outputs })] })),
        );
        rig.clock.advance(1_001);
        await Promise.all(load);
        order.bobFollowsAtMost(4);
      });
    },
  },
  "groups that have work in a round": {
    run: (observer) =>
      withWorkers(observer, async (work, rig) => {
        const poll = { topic: "pages", maxLeases: 1, waitMs: 9_000 };
        const order = new Order().race(300, (subject, at) =>
          work(subject, { ...poll, group: `g${at}` }),
        );
        const key = { group: "g300", topic: "pages" };
        await rig.until(() => rig.consumers.table?.summary(key) !== undefined);
        await work("bob");
        await rig.topics.append({ value: null }, { to: { topic: "pages", partition: 0 } });
        (await order).bobFollowsAtMost(50);
      }),
  },
  "partitions of consumers' groups": {
    limits: ["consumer_partitions"],
    run: (observer) =>
      withWorkers(observer, async (work, rig) => {
        await rig.createTopic("wide", 1_024);
        const order = await new Order().race(74, (subject, at) =>
          work(subject, { topic: "wide", group: `g${at}` }),
        );
        order.bobFollowsAtMost(73);
      }),
  },
  "polls that wait on the leader": {
    limits: ["consumer_polls"],
    run: (observer) =>
      withWorkers(observer, async (work, rig) => {
        const poll = { topic: "pages", maxLeases: 1, waitMs: 9_000 };
        await work("alice", { topic: "pages" });
        const polls = times(0.75 * consumerLimits.pollsMax + 1, () => work("alice", poll));
        await assert.rejects(Promise.all(polls), FULL);
        const ofBob = work("bob", poll);
        await work("bob", { topic: "pages" });
        await rig.topics.append({ value: null }, { to: { topic: "pages", partition: 0 } });
        assert.equal((await ofBob).leases.length, 1);
      }),
  },
  "reads for consumers": {
    run: async () => {
      const { partitionOf } = await disk();
      const deps = { meter: new Meter(), clock: new ManualClock(), schedule: setImmediate };
      const cache = new RecordCache(deps as unknown as Dependencies);
      const load = (subject: string) => cache.load(partitionOf(subject), 0, KiB, subject);
      void Promise.all(times(50, () => load("alice")));
      await load("bob");
    },
  },
  "polls that wait on a follower": {
    limits: ["consumer_polls"],
    run: (observer) => {
      const topics = { named: () => undefined, partition: () => undefined };
      const polls = new HeldPolls(topics, new ManualClock(), observer);
      fillThenServe((subject) => polls.enter(requestOf({}), subject), agentLimits.heldPollsMax);
    },
  },
  "calls of workers that a follower forwards": {
    run: async (observer) => {
      const response = encodeWorkResponse({ leases: [], refused: [], lagRecords: 0 });
      const call = () => nextTurn(Buffer.concat([Buffer.of(0), response]));
      const sender = new WorkSender({ call }, observer);
      const leader = { member: LEADER, replaced: new AbortController().signal };
      const order = await new Order().race(200, (subject) =>
        sender.send(requestOf({}), { subject }, () => leader),
      );
      order.bobFollowsAtMost(agentLimits.forwardedWorkCallsMax);
    },
  },
};

describe("a second subject is served while another one fills", () => {
  for (const [name, { limits = [], run }] of Object.entries(RESOURCES)) {
    test(name, async () => {
      const reports = new Set<string>();
      await run({
        ...silentObserver,
        log: (_level, event, { limit, subject } = {}) => {
          if (event === "limit.reached") reports.add(`${limit} ${subject}`);
        },
      });
      assert.deepEqual(
        [...reports],
        limits.map((limit) => `${limit} alice`),
      );
    });
  }
});
