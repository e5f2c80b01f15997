/**
 * One client fills each table that the whole cluster shares, and a bystander's usual calls must still work. Both are
 * anonymous, unless the table's row says why that cannot work.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { RangeShares } from "../../src/agent/erasure/range-shares.ts";
import { hasCode, silentObserver, TRANSIENT_PRODUCER_NAME } from "../../src/base/index.ts";
import type { AppendOrigin, Observer, SharedTable } from "../../src/base/index.ts";
import * as baseLimits from "../../src/base/limits.ts";
import * as replicaLimits from "../../src/cluster/replica/limits.ts";
import { ProducerTable } from "../../src/cluster/replica/producers/producers.ts";
import { Writer } from "../../src/cluster/replica/testing/sharing.ts";
import { withReplica } from "../../src/cluster/replica/testing/sole-voter.ts";
import { cancel, checkRoomToCancel } from "../../src/groups/consumers/core/cancel.ts";
import { Dispatcher } from "../../src/groups/consumers/core/dispatcher.ts";
import * as consumerLimits from "../../src/groups/consumers/core/limits.ts";
import { settleLetters } from "../../src/groups/consumers/core/redrive.ts";
import { type Group, LANE_LIMITS } from "../../src/groups/consumers/core/state.ts";
import { later, send, SMALL } from "../../src/groups/consumers/driver/testing/delays.ts";
import { resultOf, Rig } from "../../src/groups/consumers/driver/testing/rig.ts";
import { Lab } from "../../src/groups/kafka/core/testing/lab.ts";
import { RegistryStore } from "../../src/schemas/registry/store.ts";

const KiB = 1024;

interface Scene {
  /** Has the topics `orders`, and `t` with 1,024 partitions. */
  readonly rig: Rig;
  /** The subjects of the two clients. */
  readonly filler: string;
  readonly bystander: string;
  /** The gauge of the table. */
  readonly usedRatio: () => number;
}

interface Table {
  readonly needsAuthentication?: string;
  readonly run: (scene: Scene) => Promise<void> | void;
}

const PERMANENT = "its rows are data, which only a client may delete";
const IN_USE = "its rows are in use, and only the subject shows which belong to one application";

const from = (subject: string): { origin: AppendOrigin } => ({
  origin: { subject, deadlineMs: undefined },
});
const times = <T>(length: number, make: (at: number) => T): T[] =>
  Array.from({ length }, (_, at) => make(at));

/** Calls `add` with rising numbers, `width` at a time, until the table's limit rejects a call. */
async function fill(
  table: SharedTable,
  add: (at: number) => Promise<unknown>,
  width = 1,
): Promise<void> {
  for (let round = 0; round < 200; round++) {
    const results = await Promise.allSettled(times(width, (at) => add(round * width + at)));
    const error: unknown = results.find((each) => each.status === "rejected")?.reason;
    if (error === undefined) continue;
    assert.ok(hasCode(error, "RESOURCE_EXHAUSTED"), error as Error);
    assert.equal(error.details["limit"], table);
    return;
  }
  assert.fail("the table has no limit");
}

async function writerOf({ replica }: Rig, subject: string, name = ""): Promise<Writer> {
  const identity = await replica.appends.createProducer(name, undefined, from(subject).origin);
  return new Writer(replica, subject, identity);
}

async function assertIdempotent(writer: Writer): Promise<void> {
  assert.deepEqual([await writer.send(0, 0), await writer.send(0, 0)], ["appended", "duplicate"]);
}

function fillsBatches(name: string): Table["run"] {
  return async ({ rig, filler, bystander, usedRatio }) => {
    const writer = await writerOf(rig, filler, name);
    for (let partition = 0; (await writer.send(partition)) === "appended";) partition += 1;
    assert.ok(usedRatio() > baseLimits.tableNearlyFullRatio);
    await assertIdempotent(await writerOf(rig, bystander, name));
  };
}

async function transactionalOf({ replica }: Rig, subject: string, transactionalId: string) {
  const { transactions } = replica;
  const call = from(subject);
  const producer = await transactions.init({ transactionalId, timeoutMs: 900_000 }, call);
  const sender = { transactionalId, producer };
  return {
    open: (bytes: number) =>
      transactions.addOffsets({ ...sender, entry: new Uint8Array(bytes), opens: true }, call),
    commit: () => transactions.end({ ...sender, commit: true, raisesEpoch: false }, call),
  };
}

/** `add` returns Kafka's error code. */
function fillsKafkaGroups(add: (lab: Lab, group: string) => number | undefined): Table["run"] {
  return ({ filler, bystander }) => {
    const lab = new Lab();
    lab.subject = filler;
    for (let at = 0; add(lab, `${at}`) === 0; at++) assert.ok(at < 200, "the table has a limit");
    lab.subject = bystander;
    assert.equal(add(lab, "billing"), 0);
  };
}

async function assertConsumes({ rig, bystander: subject }: Scene): Promise<void> {
  await rig.produce(["order"]);
  const { leases } = await rig.work({ maxLeases: 1, waitMs: 9_000 }, { subject });
  const { refused } = await rig.work(
    { results: leases.map((each) => resultOf(each)) },
    { subject },
  );
  assert.deepEqual([leases.length, refused], [1, []]);
}

async function schedule(rig: Rig, topic: string, subject: string, dedupeId: string): Promise<void> {
  await send(rig, [later("value", { dedupeId })], topic, subject);
}

const TABLES: Readonly<Partial<Record<SharedTable, Table>>> = {
  transactional_ids: {
    run: async ({ rig, filler, bystander, usedRatio }) => {
      const stopped = await transactionalOf(rig, bystander, "invoices-0-25");
      await stopped.open(1);
      await stopped.commit();
      for (let checkpoint = 0; checkpoint < 320; checkpoint++) {
        await Promise.all(
          times(32, (at) => transactionalOf(rig, filler, `clicks-${at}-${checkpoint}`)),
        );
      }
      assert.equal(usedRatio(), 1);
      await stopped.commit();
      await (await transactionalOf(rig, bystander, "invoices-0-26")).open(1);
    },
  },
  transient_batches: { run: fillsBatches(TRANSIENT_PRODUCER_NAME) },
  producer_batches: { needsAuthentication: IN_USE, run: fillsBatches("") },
  producers: {
    needsAuthentication: "an idle producer looks like an abandoned one",
    run: async ({ rig, filler, bystander, usedRatio }) => {
      const quiet = await writerOf(rig, bystander);
      await Promise.all(times(replicaLimits.producersMax, () => writerOf(rig, filler)));
      assert.equal(usedRatio(), 1);
      await assertIdempotent(quiet);
    },
  },
  open_transactions: {
    needsAuthentication: IN_USE,
    run: async ({ rig, filler, bystander }) => {
      const quiet = await transactionalOf(rig, bystander, "quiet");
      await fill("open_transactions", async (at) =>
        (await transactionalOf(rig, filler, `${at}`)).open(100 * KiB),
      );
      await quiet.open(100 * KiB);
      await quiet.commit();
    },
  },
  partitions: {
    needsAuthentication: PERMANENT,
    run: async ({ rig, filler, bystander }) => {
      const create = (topic: string, subject: string) =>
        rig.replica.appends.append(
          { value: null },
          { ...from(subject), to: { topic, partition: 0, create: true } },
        );
      await fill("partitions", (at) => rig.createTopic(`wide${at}`, 1_024));
      await fill("partitions", (at) => create(`narrow${at}`, filler), 100);
      await create("invoices", bystander);
    },
  },
  erased_ranges: {
    needsAuthentication: PERMANENT,
    run: async ({ rig: { replica }, filler, bystander }) => {
      const shares = new RangeShares();
      const owners: Record<string, string> = { t: filler, orders: bystander };
      const erase = async (topic: string, round: number): Promise<void> => {
        const topicId = replica.topicTable.named(topic)?.id ?? assert.fail();
        const offsets = times(5_000, (at) => 10_000 * round + 2 * at);
        shares.check(replica.topicTable, topicId, 5_000, (each) => owners[each] === owners[topic]);
        await replica.eraser.eraseAll(
          offsets.map((at) => ({ topicId, partition: 0, from: at, to: at + 1 })),
        );
      };
      await fill("erased_ranges", (round) => erase("t", round));
      await erase("orders", 0);
    },
  },
  group_offsets: {
    needsAuthentication: PERMANENT,
    run: fillsKafkaGroups((lab, group) => {
      const offset = { topicId: 7, offset: 1, leaderEpoch: -1, metadata: "x".repeat(4_000) };
      const offsets = times(100, (partition) => ({ ...offset, partition }));
      return lab.committed(lab.commit("", -1, { group, offsets }));
    }),
  },
  group_members: {
    needsAuthentication: IN_USE,
    run: fillsKafkaGroups((lab, group) => {
      const protocols = [{ name: "range", metadata: new Uint8Array(900 * KiB) }];
      lab.join({ group, version: 3, protocols });
      return lab.reply("join").errorCode;
    }),
  },
  consumer_groups: {
    needsAuthentication: PERMANENT,
    run: async (scene) => {
      const { rig, filler: subject } = scene;
      await fill("consumer_groups", (at) => rig.work({ group: `g${at}` }, { subject }), 500);
      await assertConsumes(scene);
    },
  },
  consumer_partitions: {
    needsAuthentication: PERMANENT,
    run: async ({ rig, filler, bystander }) => {
      const join = (group: string, subject: string) => rig.work({ group, topic: "t" }, { subject });
      await fill("consumer_partitions", (at) => join(`g${at}`, filler), 10);
      await join("billing", bystander);
    },
  },
  consumer_lanes: {
    run: async (scene) => {
      const { rig } = scene;
      const { lanesMax, groupLanesMax } = consumerLimits;
      await rig.produce(times(groupLanesMax, String));
      for (let count = 0; count < lanesMax;) {
        const group = `g${Math.floor(count / groupLanesMax)}`;
        count += (await rig.lease({ group, worker: `w${count}`, maxLeases: 1_000, waitMs: 9_000 }))
          .length;
      }
      await assertConsumes(scene);
    },
  },
  consumer_polls: {
    needsAuthentication: IN_USE,
    run: async ({ rig, filler, bystander }) => {
      const poll = (group: string, subject: string, waitMs = 9_000) =>
        rig.work({ group, maxLeases: 1, waitMs }, { subject });
      // A call that does not wait returns when the polls before it are waiting or rejected.
      await fill("consumer_polls", () =>
        Promise.race([...times(1_000, () => poll("idle", filler)), poll("idle", filler, 0)]),
      );
      const waiting = poll("billing", bystander);
      await poll("billing", bystander, 0);
      await rig.produce(["order"]);
      assert.equal((await waiting).leases.length, 1);
    },
  },
  dedupe_ids: {
    needsAuthentication: "evicting an id early would store a duplicate",
    run: async ({ rig, filler, bystander }) => {
      await rig.failOver(SMALL);
      await fill("dedupe_ids", (at) => schedule(rig, "clicks", filler, `${at}`));
      await schedule(rig, "orders", bystander, "order");
    },
  },
  job_ids: {
    run: async ({ rig, filler, bystander }) => {
      const delayLimits = { positionsMax: 0, positionsMin: 4, markersMax: 0, jobIdsMax: 16 };
      await rig.failOver({ delayLimits });
      await fill("job_ids", (at) =>
        send(rig, [later("value", { jobId: `${at}` })], "clicks", filler),
      );
      await send(rig, [later("value", { jobId: "order" })], "orders", bystander);
    },
  },
  delayed_topics: {
    needsAuthentication: PERMANENT,
    run: async ({ rig, filler, bystander }) => {
      await fill("delayed_topics", (at) => schedule(rig, `clicks${at}`, filler, "click"), 256);
      await schedule(rig, "orders", bystander, "order");
    },
  },
  schemas: {
    needsAuthentication: PERMANENT,
    run: async ({ rig: { topics }, filler, bystander }) => {
      const deps = { topics, observer: silentObserver };
      const store = new RegistryStore({ ...deps, clusterId: () => "cluster" });
      const schema = { kind: "schema", type: "JSON", guid: "", references: [] } as const;
      const register = (id: number, client: string) =>
        store.change({ client, signal: undefined, title: "" }, () => ({
          response: id,
          rows: [{ ...schema, id, hash: `${id}`, text: "{}".padEnd(900 * KiB) }],
        }));
      await fill("schemas", (at) => register(at + 1, filler));
      await register(1_000, bystander);
    },
  },
};

/** The calls that store spans. Each takes 100 of them, which cannot be merged while their jobs are unfinished. */
const SPANS: Readonly<Record<string, (group: Group) => void>> = {
  cancellations: ({ partitions: [source = assert.fail()] }) => {
    for (let offset = 0; offset < 200; offset += 2) {
      checkRoomToCancel(source, offset);
      cancel(source, offset, undefined);
    }
  },
  discards: (group) => {
    const discard = times(100, (at) => ({ from: 2 * at, to: 2 * at + 1 }));
    settleLetters(group, { topicId: 6, lowest: 0, end: 200 }, { redrive: [], discard }, () => 1);
  },
};

describe("a bystander is served after one client has filled", () => {
  for (const [name, store] of Object.entries(SPANS)) {
    test(`job_ids with ${name}, with authentication: ${PERMANENT}`, async () => {
      const core = new Dispatcher(LANE_LIMITS, { rowsMax: 0, spansMax: 4_000, seed: 1 });
      const storeIn = (group: string, owner: string): void =>
        store(
          core.create({ name: group, owner, topic: "t", topicId: 5, order: "key", epoch: 1 }, [0]),
        );
      await fill("job_ids", (at) => Promise.resolve().then(() => storeIn(`g${at}`, "alice")));
      storeIn("billing", "bob");
    });
  }
  for (const [name, { needsAuthentication, run }] of Object.entries(TABLES)) {
    const isAnonymous = needsAuthentication === undefined;
    test(isAnonymous ? name : `${name}, with authentication: ${needsAuthentication}`, () => {
      let ratio = 0;
      const gauge: Observer["gauge"] = (metric, value = 0, { table } = {}) => {
        if (metric === "table_used_ratio" && table === name) ratio = value;
      };
      const subjects = isAnonymous
        ? { filler: "", bystander: "" }
        : { filler: "alice", bystander: "bob" };
      const producers = new ProducerTable(undefined, undefined, 32 * KiB);
      return withReplica(
        async (replica) => {
          const rig = new Rig(replica);
          try {
            await Promise.all([rig.createTopic("orders"), rig.createTopic("t", 1_024)]);
            await run({ rig, ...subjects, usedRatio: () => ratio });
          } finally {
            rig.consumers.close();
          }
        },
        { producers, observer: { ...silentObserver, gauge } },
      );
    });
  }
});
