/**
 * Each resource that clients share, with a load of `alice` that fills it. `bob` must be served all the same, and
 * before most of that load. Every row runs for each way in which the two can differ (`PAIRS`), unless it says why not.
 * A limit that refuses or drops something must report it, for `alice` alone.
 *
 * The last tests fail if the sources get a limit that this file does not name.
 */
import assert from "node:assert/strict";
import { PassThrough, Transform } from "node:stream";
import { describe, mock, test } from "node:test";
import type { TestContext } from "node:test";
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
  expectLimits,
  ProglogError,
  seededRandom,
  silentObserver,
  systemClock,
  withReserves,
} from "../../src/base/index.ts";
import type {
  AppendOrigin,
  ConfigurationMember,
  Observer,
  Sender,
  SharedLimit,
  WorkRequest,
} from "../../src/base/index.ts";
import { compressBatch, inflateInChunks } from "../../src/storage/compression/index.ts";
import { RecordCache } from "../../src/groups/consumers/driver/record-cache.ts";
import * as consumerLimits from "../../src/groups/consumers/driver/limits.ts";
import type { Dependencies } from "../../src/groups/consumers/driver/options.ts";
import {
  bytes,
  KEY,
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
import { Meter, shortSteps, Tails } from "../../src/server/service/index.ts";
import type { PartitionReader } from "../../src/server/service/index.ts";
import { processMeter } from "../../src/server/service/memory/meter.ts";
import { firstAtTime } from "../../src/server/service/offsets-by-time.ts";
import { cutRun } from "../../src/server/service/tails/cut.ts";
import { inflateRun } from "../../src/server/service/tails/inflate.ts";
import { LargeBatches } from "../../src/server/service/tails/large-batches.ts";
import { LeaderMethods } from "../../src/agent/methods/leader-methods.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { forwardedLongPollsMax } from "../../src/cluster/transport/limits.ts";
import { CALLER } from "../../src/groups/consumers/driver/testing/jobs.ts";
import { KafkaMemory } from "../../src/protocols/kafka/request-memory.ts";
import { waitingChangesMax } from "../../src/schemas/registry/limits.ts";
import { RegistryStore } from "../../src/schemas/registry/store.ts";
import { Fetcher } from "../../src/storage/log/cold/fetcher.ts";
import { ManualClock } from "../log/manual-clock.ts";
import { startCluster } from "../support/cluster.ts";
import { ServedLog } from "../support/served-log.ts";
import { startServer } from "../support/server.ts";
import { readSources } from "../support/sources.ts";
import { until } from "../support/until.ts";

const KiB = 1024;
const MiB = 1024 * KiB;
const FULL = { code: "RESOURCE_EXHAUSTED" };
const LEADER = { replicaId: 1, name: "leader" } as ConfigurationMember;

/** Two clients, and how much of a limit `alice` may use. */
interface Pair {
  readonly differBy: "principal" | "clientId" | "connection";
  readonly senderOf: (name: string) => Sender;
  /** Undefined if alice invents names, because she can then also use her principal's reserve. */
  readonly fraction?: number;
}

let invented = 0;

const PAIRS: Readonly<Record<string, Pair>> = {
  "two principals": {
    differBy: "principal",
    senderOf: (subject) => ({ subject }),
    fraction: 3 / 4,
  },
  "a principal that invents a client id for each call, and another": {
    differBy: "principal",
    senderOf: (subject) => ({ subject, clientId: subject === "alice" ? `${invented++}` : "" }),
  },
  "two applications under one principal": {
    differBy: "clientId",
    senderOf: (name) => ({ subject: "service", clientId: name, connection: name }),
    fraction: 3 / 4,
  },
  "two anonymous clients": {
    differBy: "clientId",
    senderOf: (name) => ({ subject: "", clientId: name, connection: name }),
    fraction: 1,
  },
  "two anonymous clients without client ids": {
    differBy: "connection",
    senderOf: (name) => ({ subject: "", clientId: "", connection: name }),
    fraction: 1,
  },
};

interface Resource {
  /** The limits that report the load. */
  readonly limits?: readonly SharedLimit[];
  /** For each `Shares` and each `waitingMax` that the row fills, the file in `src` that has it. */
  readonly sources?: readonly string[];
  /** Selects the pairs to which the row applies. The default is all. */
  readonly only?: (pair: Pair) => boolean;
  readonly run: (observer: Observer, t: TestContext) => Promise<void> | void;
}

/** The rows outlive their calls, so only a verified name can own them. */
const isStored = ({ differBy }: Pair): boolean => differBy === "principal";
/** The limit applies before a request names its client. */
const isBeforeLogin = isStored;
/** A principal's clients take turns for slots, but only another principal finds one free. A row "in turn" covers them. */
const needsFreeSlot = isStored;
/** Without client ids, a load on many connections looks like many clients. */
const needsClientIds = ({ differBy, fraction }: Pair): boolean =>
  differBy !== "connection" && fraction !== undefined;
/** The row's server has no authentication. */
const isAnonymous = ({ fraction }: Pair): boolean => fraction === 1;

/** The pair of the running test. Tests run one at a time. */
let pair: Pair;

const from = (name: string): AppendOrigin => ({ ...pair.senderOf(name), deadlineMs: undefined });
/** The fewest calls of alice that exceed her share of `max`. */
const beyond = (max: number): number =>
  Math.floor(pair.fraction === undefined ? withReserves(0.75 * max) : pair.fraction * max) + 1;
const times = <T>(count: number, make: (at: number) => T): T[] =>
  Array.from({ length: count }, (_, at) => make(at));
const never = <T>(): Promise<T> => new Promise<T>(() => undefined);
const ignore = (): void => undefined;

/** `take` returns false, or throws, when the client has its share. Returns how often alice has succeeded. */
function fillThenServe(take: (name: string) => unknown, countMax: number): number {
  const tryTake = (name: string): boolean => {
    try {
      return take(name) !== false;
    } catch (error) {
      assert.equal(ProglogError.from(error).code, FULL.code);
      return false;
    }
  };
  let count = 0;
  for (; tryTake("alice"); count++) assert.ok(count < countMax, "alice has a limit");
  assert.ok(tryTake("bob"), "bob is refused");
  return count;
}

/** A lone client gets exactly its principal's share of `max`. */
function assertShare(count: number, max: number): void {
  if (pair.fraction === undefined) assert.ok(count < beyond(max));
  else assert.equal(count, beyond(max) - 1);
}

/** Starts calls of alice that stay pending until one is rejected. A call of bob must then be accepted. */
async function overfill(max: number, call: (name: string) => Promise<unknown>): Promise<void> {
  const rejected: string[] = [];
  const start = async (name: string): Promise<void> => {
    try {
      await call(name);
    } catch (error) {
      if (ProglogError.from(error).code === FULL.code) rejected.push(name);
    }
  };
  times(beyond(max), () => void start("alice"));
  await until(() => rejected.length > 0, "alice has no limit");
  void start("bob");
  await nextTurn();
  assertShare(beyond(max) - rejected.length, max);
  assert.ok(!rejected.includes("bob"), "bob is refused");
}

/** Within one principal no slot is free, so bob takes turns with the first of alice's waiting calls. */
const placeBehind = (slots: number): number => (needsFreeSlot(pair) ? slots : slots + 1);

/** The account of a new connection. */
function accountOf(meter: Meter, name: string, onCut: () => void = ignore) {
  const { subject, clientId = "" } = from(name);
  const account = meter.open(onCut, subject);
  account.identify(clientId);
  return account;
}

/** The clients in the order in which they were served. */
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
      .follow(sink, { sender: from(subject), format: CONSUME_RESPONSES, offset: 0, maxRecords: 1 });
  });
}

/** Each subject works in a group with its own name. */
function withWorkers(observer: Observer, run: (work: Work, rig: Rig) => Promise<void>) {
  return withRig(async (rig) => {
    await rig.failOver({ observer });
    await rig.createTopic("pages");
    await rig.produce(times(30, String));
    await run((subject, fields) => rig.work({ group: subject, ...fields }, from(subject)), rig);
  });
}
type Work = (subject: string, fields?: Partial<WorkRequest>) => ReturnType<Rig["work"]>;

const RESOURCES: Readonly<Record<string, Resource>> = {
  connections: {
    only: needsClientIds,
    limits: ["connections"],
    run: async (observer) => {
      const shares = new ConnectionShares(new ConnectionSlots(64), observer);
      const sockets = times(64, () => new PassThrough());
      let next = 0;
      fillThenServe((name) => {
        const { subject, clientId = "" } = from(name);
        const socket = sockets[next++] as PassThrough;
        return shares.open(socket, subject) && shares.identify(socket, clientId);
      }, 63);
      for (const socket of sockets) socket.destroy();
      await nextTurn();
      assert.equal(shares.open(new PassThrough(), from("alice").subject), true);
    },
  },
  "running calls, each on a connection of its own": {
    sources: ["server/service/memory/meter.ts", "server/service/memory/meter.ts"],
    only: needsClientIds,
    run: () => {
      const meter = new Meter({ callsBytesMax: 1_000 * KiB });
      fillThenServe((subject) => accountOf(meter, subject).begin(KiB), 1_000);
    },
  },
  "running calls on one connection": {
    run: () => {
      const meter = new Meter({ callsBytesMax: 1_000 * KiB });
      const ofAlice = accountOf(meter, "alice");
      fillThenServe(
        (name) => (name === "alice" ? ofAlice : accountOf(meter, name)).begin(KiB),
        1_000,
      );
    },
  },
  "short steps of requests": {
    run: async () => {
      const order = await new Order().race(
        100,
        (name) => new Promise<void>((step) => shortSteps.defer(from(name), step)),
      );
      order.bobFollowsAtMost(1);
    },
  },
  "memory of Kafka's fetch sessions": {
    sources: ["protocols/kafka/request-memory.ts"],
    run: () => {
      const memory = new KafkaMemory(new Meter({ bytesMax: 100 * MiB }));
      fillThenServe((name) => {
        const sender = from(name);
        const fits = memory.makeSpaceForSession(sender, KiB);
        if (fits) memory.sessions.add(sender, KiB);
        return fits;
      }, 100 * KiB);
    },
  },
  "memory of requests and answers, spread over many connections": {
    only: needsClientIds,
    run: () => {
      const meter = new Meter({ bytesMax: 100 * KiB });
      const cut = new Set<string>();
      const hold = (subject: string, size: number): void =>
        accountOf(meter, subject, () => cut.add(subject)).hold(size);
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
        if (!pool.tryTake(allocation, MiB)) await pool.wait(allocation, MiB, from(subject));
        setImmediate(() => pool.release(allocation));
      });
      order.bobFollowsAtMost(3);
    },
  },
  "long steps of Kafka's requests": {
    run: async () => {
      const elements = times(kafkaElementsPerTurn + 1, Number);
      const order = await new Order().race(80, (subject) =>
        mapElements({ sender: from(subject) }, elements, Number),
      );
      order.bobFollowsAtMost(1);
    },
  },
  "checks of passwords": {
    sources: ["server/auth/sasl.ts"],
    only: isBeforeLogin,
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
    sources: ["server/service/memory/in-flight-appends.ts"],
    run: () => {
      const inFlight = new InFlightAppends();
      fillThenServe(
        (subject) => inFlight.admits(from(subject), MiB) && inFlight.add(from(subject), MiB),
        100,
      );
    },
  },
  "appends that wait on the leader": {
    sources: ["cluster/replica/appends/pending-appends.ts"],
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
          order.served.push(
            ...decodeForwardRequest(payload).appends.map(({ expectedOffset }) =>
              expectedOffset === 1 ? "bob" : "alice",
            ),
          );
          return never();
        },
        clock: systemClock,
        random: seededRandom(1),
        observer,
        schedule: setImmediate,
      });
      const batch = encodeBatch([{ value: new Uint8Array(900 * KiB) }], { nowMs: 0 });
      for (const subject of [...times(40, () => "alice"), "bob"]) {
        const options = { origin: from(subject), expectedOffset: subject === "bob" ? 1 : 0 };
        void order.note(subject, forwarder.appendBatch(batch, options));
      }
      await nextTurn();
      order.bobFollowsAtMost(1);
    },
  },
  "compressed appends that wait, each on a connection of its own": {
    sources: ["cluster/replica/appends/ordered-appends.ts"],
    run: () => {
      const backlog = new InflationBacklog();
      const content = { kind: "record", record: { value: new Uint8Array(MiB) } } as const;
      fillThenServe((subject) => backlog.enter({}, content, from(subject)) !== undefined, 100);
    },
  },
  "threads that decompress appends": {
    run: async () => {
      using _ordered = gunzipInStartOrder();
      const block = gzipSync("x");
      const order = await new Order().race(20, (subject) =>
        inflateInChunks(block, { bytesMax: 1, take: ignore, sender: from(subject) }),
      );
      order.bobFollowsAtMost(3);
    },
  },
  "idempotent producers": {
    only: isStored,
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
    only: isStored,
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
    only: isStored,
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
    sources: ["server/service/tails/tails.ts"],
    limits: ["waiting_reads"],
    run: async (observer) => {
      const { tails } = await disk(observer);
      assertShare(
        fillThenServe((name) => tails.admit(from(name)), 100_000),
        100_000,
      );
    },
  },
  "streams of whole topics": {
    sources: ["server/service/tails/tails.ts"],
    limits: ["waiting_reads"],
    run: async (observer) => {
      const { tails } = await disk(observer);
      fillThenServe((subject) => tails.takeShare(1_025, from(subject)), 100);
    },
  },
  "streams that a new record wakes": {
    only: ({ differBy }) => differBy !== "connection",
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
    only: needsFreeSlot,
    run: async () => {
      const { tails, partitionOf } = await disk();
      const { signal } = new AbortController();
      const read = (subject: string) => [
        firstOfStream(tails, partitionOf(subject), subject),
        readRecord(tails.of(partitionOf(subject)), 0, () => signal, String, {
          sender: from(subject),
        }),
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
          large.join({ sender: from(subject), wake, onDropped: ignore }, log.readerWith({}), 0, 1);
        });
      });
      order.bobFollowsAtMost(2);
    },
  },
  "threads that decompress for readers": {
    run: async () => {
      using _ordered = gunzipInStartOrder();
      const { batch } = await compressed(512 * KiB);
      (
        await new Order().race(12, (subject) => inflateRun([batch], from(subject)))
      ).bobFollowsAtMost(3);
    },
  },
  "large batches that are cut for a stream": {
    run: async () => {
      using _ordered = gunzipInStartOrder();
      const { batch } = await compressed(2 * MiB + 2 * KiB);
      (await new Order().race(10, (subject) => cutRun([batch], 0, from(subject)))).bobFollowsAtMost(
        3,
      );
    },
  },
  "memory for a large batch, which the meter takes back": {
    limits: ["read_memory"],
    run: async (observer) => {
      const { log } = await compressed(2 * KiB);
      const { tails } = await disk(observer);
      await new Promise<void>((wake) => {
        tails.large.join({ sender: from("alice"), wake, onDropped: ignore }, log, 0, 4);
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
        firstAtTime(log, 0, {
          sender: from(subject),
          isolation: "committed",
          endMs: Infinity,
          observer,
        });
      const account = accountOf(processMeter(), "alice");
      account.hold(processMeter().free - 8 * MiB);
      await assert.rejects(search("alice"), FULL).finally(() => account.close());
      assert.equal((await search("bob"))?.offset, 0);
    },
  },
  "commands that a follower forwards": {
    only: needsFreeSlot,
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
      const send = (subject: string) => sender.send(LEADER, bytes(subject), from(subject), 60_000);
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
    sources: ["server/service/search/search-slots.ts"],
    limits: ["searches"],
    run: async (observer) => {
      const { searches } = (await disk()).tails;
      const order = await new Order().race(100, (subject) =>
        searches.run(from(subject), nextTurn, observer),
      );
      order.bobFollowsAtMost(placeBehind(2));
    },
  },
  "calls of workers that wait on the leader": {
    sources: ["groups/consumers/driver/round.ts"],
    limits: ["consumer_calls"],
    run: (observer) =>
      withWorkers(observer, async (work) => {
        await Promise.all([work("alice"), work("bob")]);
        const order = new Order();
        const load = times(beyond(consumerLimits.queuedCallsMax), () =>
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
    only: isStored,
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
    only: isStored,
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
    sources: ["groups/consumers/driver/polls.ts"],
    limits: ["consumer_polls"],
    run: (observer) =>
      withWorkers(observer, async (work, rig) => {
        const poll = { topic: "pages", maxLeases: 1, waitMs: 9_000 };
        await work("alice", { topic: "pages" });
        const polls = times(beyond(consumerLimits.pollsMax), () => work("alice", poll));
        await assert.rejects(Promise.all(polls), FULL);
        const ofBob = work("bob", poll);
        await work("bob", { topic: "pages" });
        await rig.topics.append({ value: null }, { to: { topic: "pages", partition: 0 } });
        assert.equal((await ofBob).leases.length, 1);
      }),
  },
  "reads for consumers": {
    only: needsFreeSlot,
    run: async () => {
      const { partitionOf } = await disk();
      const deps = { meter: new Meter(), clock: new ManualClock(), schedule: setImmediate };
      const cache = new RecordCache(deps as unknown as Dependencies);
      const load = (subject: string) => cache.load(partitionOf(subject), 0, KiB, from(subject));
      void Promise.all(times(50, () => load("alice")));
      await load("bob");
    },
  },
  "polls that wait on a follower": {
    sources: ["agent/work/held-polls.ts"],
    limits: ["consumer_polls"],
    run: (observer) => {
      const topics = { named: () => undefined, partition: () => undefined };
      const polls = new HeldPolls(topics, new ManualClock(), observer);
      const { heldPollsMax } = agentLimits;
      assertShare(
        fillThenServe((name) => polls.enter(requestOf({}), from(name)), heldPollsMax),
        heldPollsMax,
      );
    },
  },
  "calls of workers that a follower forwards": {
    run: async (observer) => {
      const response = encodeWorkResponse({ leases: [], refused: [], lagRecords: 0 });
      const call = () => nextTurn(Buffer.concat([Buffer.of(0), response]));
      const sender = new WorkSender({ call }, observer);
      const leader = { member: LEADER, replaced: new AbortController().signal };
      const order = await new Order().race(200, (subject) =>
        sender.send(requestOf({}), from(subject), () => leader),
      );
      order.bobFollowsAtMost(placeBehind(agentLimits.forwardedWorkCallsMax));
    },
  },
  "calls of workers that wait for a follower to forward them": {
    limits: ["consumer_calls"],
    sources: ["agent/work/work-link.ts"],
    run: async (observer) => {
      const sender = new WorkSender({ call: never }, observer);
      const leader = { member: LEADER, replaced: new AbortController().signal };
      const { forwardedWorkCallsMax, forwardedWorkWaitingMax } = agentLimits;
      for (let at = 0; at < forwardedWorkCallsMax; at++) {
        void sender.send(requestOf({}), { subject: `${at}` }, () => leader);
      }
      await overfill(forwardedWorkWaitingMax, (name) =>
        sender.send(requestOf({}), from(name), () => leader),
      );
    },
  },
  "commands that a follower forwards, in turn": {
    limits: ["forwarded_commands"],
    sources: ["agent/methods/command-sender.ts"],
    run: async (observer) => {
      const sender = new CommandSender(
        { call: () => nextTurn(bytes("")) },
        new ManualClock(),
        observer,
      );
      const order = await new Order().race(2_000, (name) =>
        sender.send(LEADER, bytes(""), from(name), 60_000),
      );
      order.bobFollowsAtMost(agentLimits.forwardedCommandsMax + 1);
    },
  },
  "reads from the disk, in turn": {
    run: async () => {
      const { log, tails } = await disk();
      const { signal } = new AbortController();
      const deps = { meter: new Meter(), clock: new ManualClock(), schedule: setImmediate };
      const cache = new RecordCache(deps as unknown as Dependencies);
      const batches = await log.reader.read(0, KiB);
      const slow = () =>
        log.readerWith({ readCached: () => undefined, read: () => nextTurn(batches) });
      for (const read of [
        (name: string) =>
          readRecord(tails.of(slow()), 0, () => signal, String, { sender: from(name) }),
        (name: string) => cache.load(slow(), 0, KiB, from(name)),
      ]) {
        (await new Order().race(200, read)).bobFollowsAtMost(40);
      }
    },
  },
  "downloads from the archive": {
    sources: ["storage/log/cold/fetcher.ts"],
    run: (observer) => {
      const fetcher = new Fetcher({ clock: new ManualClock(), observer }, never);
      fetcher.source = { bytesIn: () => 0, read: never };
      fillThenServe((name) => {
        const sender = from(name);
        return fetcher.mayRequest(sender) && fetcher.request(sender, never, () => true);
      }, 2_048);
    },
  },
  "changes of schemas": {
    limits: ["schema_changes"],
    sources: ["schemas/registry/store.ts"],
    run: async (observer) => {
      const store = new RegistryStore({ topics: { readBarrier: never }, observer } as never);
      const change = (sender: Sender) =>
        store.change({ client: sender.subject, sender, signal: undefined, title: "" }, () =>
          assert.fail(),
        );
      void change({ subject: "holder" });
      await overfill(waitingChangesMax, (name) => change(from(name)));
    },
  },
  "calls about delayed records": {
    limits: ["consumer_calls"],
    sources: ["groups/consumers/driver/delays/delays.ts"],
    run: (observer, t) =>
      withWorkers(observer, async (work, rig) => {
        await work("alice");
        t.mock.method(rig.topics, "readBarrier", never);
        await overfill(consumerLimits.queuedCallsMax, (name) =>
          rig.consumers.pending(KEY.topic, "id", from(name)),
        );
      }),
  },
  "awaited jobs": {
    limits: ["job_waits"],
    sources: ["groups/consumers/driver/jobs/jobs.ts"],
    run: (observer) =>
      withWorkers(observer, async (work, rig) => {
        await work("alice");
        const jobs = await rig.consumers.jobs();
        const key = { ...KEY, group: "alice" };
        const positions = times(500, () => ({ offset: 0 }));
        await overfill(consumerLimits.watchedJobsMax / positions.length, (name) =>
          jobs.waitFor(key, positions, 9_000, { ...CALLER, ...from(name) }),
        );
        const { state } = await jobs.stateOf(key, { offset: 0 }, { ...CALLER, ...from("bob") });
        assert.equal(state, "waiting");
      }),
  },
  "waits for jobs that a follower forwards": {
    limits: ["job_waits"],
    sources: ["agent/methods/leader-methods.ts"],
    run: async (observer) => {
      const follower = new LeaderMethods({
        replica: { decides: false, leader: LEADER, levels: {} },
        calls: { handle: ignore, call: never },
        observer,
      } as never);
      await overfill(forwardedLongPollsMax, (name) => {
        const sender = from(name);
        const access =
          sender.subject === ""
            ? undefined
            : ({ caller: { subject: sender.subject, peer: "" } } as never);
        return follower.ask(
          "WaitForJobs",
          { group: "g", jobs: [{ offset: 0 }] },
          access,
          undefined,
          sender,
        );
      });
    },
  },
  "awaited jobs, for gRPC and HTTP clients of the leader and of a follower": {
    limits: ["job_waits"],
    only: isAnonymous,
    run: async (observer, t) => {
      const cluster = await startCluster(t, 2, { optionsFor: () => ({ observer }) });
      const leader = await cluster.untilLed();
      const follower = cluster.agents.find((agent) => agent !== leader) ?? assert.fail();
      await using alice = new ClusterClient(follower.rpcAddress, {
        clientId: from("alice").clientId,
      });
      await leader.replica.appends.append({ value: bytes("x") });
      const work = JSON.stringify({ worker: "w", max_leases: 1 });
      const headers = { "content-type": "application/json" };
      const leased = await fetch(`http://${leader.rpcAddress}/v1/work?group=g`, {
        method: "POST",
        headers,
        body: work,
      });
      assert.equal(leased.status, 200, await leased.text());
      const jobs = times(500, () => ({ offset: 0 }));
      const waits = times(consumerLimits.watchedJobsMax / jobs.length + 1, () =>
        alice.ask("WaitForJobs", { group: "g", jobs, waitMs: 30_000 }),
      );
      await assert.rejects(Promise.race(waits), FULL);
      await assert.rejects(alice.ask("GetJobState", { group: "g", offset: 0 }), FULL);
      const { clientId = "" } = from("bob");
      for (const { rpcAddress: address } of [leader, follower]) {
        await using bob = new ClusterClient(address, { clientId });
        assert.equal((await bob.ask("GetJobState", { group: "g", offset: 0 })).state, "active");
        const response = await fetch(
          `http://${address}/v1/jobs/state?topic=default&group=g&offset=0`,
          {
            headers: { "proglog-client-id": clientId },
          },
        );
        assert.equal(response.status, 200, await response.text());
      }
    },
  },
  backups: {
    limits: ["backups"],
    only: isAnonymous,
    run: async (observer, t) => {
      const { rpcAddress: address } = await startServer(t, {}, { observer });
      await using alice = new ClusterClient(address, { clientId: from("alice").clientId });
      await using bob = new ClusterClient(address, { clientId: from("bob").clientId });
      const backups = times(2, () => alice.backupReader());
      for (const backup of backups) await backup.barrier();
      await assert.rejects(alice.backupReader().barrier(), FULL);
      await bob.backupReader().barrier();
    },
  },
};

/** The `Shares` and `waitingMax` in `src` that have no row, by file, each with the reason. */
const OTHER_SOURCES: Readonly<Record<string, readonly string[]>> = {
  "base/sharing/semaphore.ts": ["implements waitingMax"],
  "server/auth/tokens/tokens.ts": ["before login", "before login", "before login"],
  "server/service/memory/login-bodies.ts": ["before login"],
  "schemas/formats/thread/threads.ts": ["by principal", "by topic, for anonymous clients"],
  "agent/clients/quota-store.ts": ["one queue for all operators"],
  "groups/consumers/driver/lane-keys.ts": ["rejects nothing"],
  "storage/log/read/batch-finder.ts": ["rejects nothing"],
  "storage/log/copy/committed-entries.ts": ["rejects nothing"],
  "schemas/registry/table.ts": ["stored"],
  "agent/erasure/range-shares.ts": ["stored"],
  "cluster/replica/producers/transient-shares.ts": ["stored"],
  "groups/consumers/core/dispatcher.ts": ["stored", "stored"],
  "groups/consumers/core/state.ts": ["stored", "stored", "stored", "stored"],
  "groups/consumers/driver/job-ids/job-room.ts": ["stored", "stored"],
  "groups/consumers/driver/delays/delayed-topics.ts": ["stored", "stored"],
  "groups/consumers/driver/active-groups.ts": ["held by a group"],
  "groups/consumers/driver/waiting-results.ts": ["held by a group"],
};

/** The limits that no row reports, by the reason. */
const OTHER_LIMITS: Readonly<Record<string, readonly SharedLimit[]>> = {
  "has a row, but the caller of the tested code reports it": [
    "calls",
    "call_memory",
    "compressed_appends",
  ],
  "before login": ["token_checks"],
  "by principal, or by topic for anonymous clients": ["schema_checks"],
  "between servers": ["peer_calls", "forwarded_streams"],
  stored: [
    ...(["schemas", "partitions", "erasures", "erased_ranges", "producer_batches"] as const),
    ...(["transient_batches", "group_offsets", "group_members", "group_size"] as const),
    ...(["consumer_groups", "consumer_cancellations", "consumer_letters", "job_ids"] as const),
    ...(["dedupe_ids", "backlog_bytes", "kept_bytes", "delayed_topics"] as const),
  ],
};

for (const [title, each] of Object.entries(PAIRS)) {
  describe(`the second client is served while the first fills a resource: ${title}`, () => {
    for (const [name, { limits = [], only, run }] of Object.entries(RESOURCES)) {
      if (only?.(each) === false) continue;
      test(name, async (t) => {
        pair = each;
        const reports = new Set<string>();
        const log: Observer["log"] = (_level, event, { limit, subject } = {}) => {
          if (event === "limit.reached") reports.add(`${limit} ${subject}`);
        };
        await run({ ...silentObserver, log }, t);
        assert.deepEqual(
          [...reports],
          limits.map((limit) => `${limit} ${from("alice").subject || "anonymous"}`),
        );
      });
    }
  });
}

test("every shared limit in the sources has a row, or a reason for having none", () => {
  const found = readSources("src")
    .filter(({ path }) => !/\.test\.ts$|\/testing\//.test(path))
    .flatMap(({ path, text }) =>
      [...text.matchAll(/new Shares\(|\bwaitingMax: limits/g)].map(() => path.slice("src/".length)),
    );
  const named = [
    ...Object.values(RESOURCES).flatMap(({ sources = [] }) => sources),
    ...Object.entries(OTHER_SOURCES).flatMap(([path, reasons]) => reasons.map(() => path)),
  ];
  assert.deepEqual(found.sort(), named.sort());
});

test("every limit that can be reported has a row, or a reason for having none", () => {
  const all: unknown[] = [];
  expectLimits({
    ...silentObserver,
    count: (_name, _by, labels) => void all.push(labels?.["limit"]),
  });
  const named = Object.values(RESOURCES).flatMap(({ limits = [] }) => limits);
  assert.deepEqual(new Set(all), new Set([...named, ...Object.values(OTHER_LIMITS).flat()]));
});
