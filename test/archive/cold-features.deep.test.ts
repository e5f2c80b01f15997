/** Features of a server whose oldest segments are cold, and joins while packs are lost. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { z } from "zod";
import { Deferred, hasCode, NOT_RETRYABLE, ProglogError } from "../../src/base/index.ts";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import { Consensus } from "../../src/cluster/replica/consensus/consensus.ts";
import { COMPACT_AT_ONCE, compactWhole } from "../../src/cluster/replica/testing/compacted.ts";
import {
  LIST_OFFSETS,
  OFFSET_COMMIT,
  OFFSET_FETCH,
} from "../../src/protocols/kafka/messages/index.ts";
import type { Agent, AgentConfig } from "../../src/agent/index.ts";
import { StateGrowth } from "../../src/server/service/index.ts";
import { rebuildHead } from "../../src/storage/archive/index.ts";
import { readHead } from "../../src/storage/archive/catalog/head.ts";
import { DirectoryStore } from "../../src/storage/archive/stores/directory-store.ts";
import { ErasedSegments } from "../../src/storage/log/reclaim/erased-segments.ts";
import { Moves } from "../../src/storage/log/tiering/evict-and-fetch-back.ts";
import { fetchesMax, subjectFetchesMax } from "../../src/storage/log/limits.ts";
import { append, ArchivedServers, valuesOf } from "../support/archived-server.ts";
import { BOOK_POLICY, credentials, writeServerFiles } from "../support/credentials.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { until } from "../support/until.ts";

const SETTINGS = {
  segmentBytes: 16_384,
  localBytes: 131_072,
  kafkaPort: "auto",
  fsync: "relaxed",
} as const;
const LARGE = ".".repeat(6_000);

/** A server on which all that `fill` has appended is cold, and not in memory. */
async function coldServer(
  t: TestContext,
  fill: (client: ReturnType<typeof connect>, agent: Agent) => Promise<unknown>,
) {
  const released = new Deferred<undefined>();
  t.after(() => released.resolve(undefined));
  const servers = new ArchivedServers(t);
  let agent = await servers.start("data", { ...SETTINGS, nodeName: "first" });
  await using client = connect(agent.rpcAddress);
  await fill(client, agent);
  const end = agent.replica.consensus.commitIndex;
  await append(agent, ...Array<string>(30).fill(LARGE));
  const folder = servers.path("data/logs/default");
  await until(
    () => !readdirSync(folder).some((name) => name.endsWith(".log") && parseInt(name, 10) <= end),
  );
  /** A download of a pack that begins while the store `hangs` waits for `release`. */
  const store = { hangs: false, waiting: 0, release: () => released.resolve(undefined) };
  const get = Reflect.get(DirectoryStore.prototype, "get");
  t.mock.method(
    DirectoryStore.prototype,
    "get",
    async function (this: DirectoryStore, ...args: Parameters<typeof get>) {
      if (store.hangs && args[0].startsWith("packs/")) {
        store.waiting += 1;
        await released.promise;
      }
      return get.apply(this, args);
    },
  );
  const restart = async (
    settings: Partial<AgentConfig> = {},
    meanwhile?: () => Promise<unknown>,
  ): Promise<Agent> => {
    await agent.close();
    await meanwhile?.();
    return (agent = await servers.start("data", { ...SETTINGS, ...settings }));
  };
  const packs = (): string[] =>
    readdirSync(join(servers.archive, "packs"))
      .sort()
      .map((name) => join(servers.archive, "packs", name));
  return { servers, folder, store, restart, packs };
}

test("schemas and delayed records of cold segments need no store", async (t) => {
  const hourMs = 3_600_000;
  const { store, restart } = await coldServer(t, async (client) => {
    await client.createTopic("orders", { settings: { "schema.validation": "value" } });
    const codec = await client.registerSchema("orders", z.object({ cents: z.number() }));
    await client.topic("orders").typed(codec).produce({ cents: 1 }, { delayMs: hourMs });
  });
  const agent = await restart({}, () => {
    const now = Date.now;
    t.mock.method(Date, "now", () => now() + hourMs);
    return Promise.resolve((store.hangs = true));
  });
  await using client = connect(agent.rpcAddress);
  await assert.rejects(client.registerSchema("orders", z.object({ cents: z.string() })), /cents/);
  await assert.rejects(client.topic("orders").produce({ value: '{"cents":"1"}' }), /cents/);
  await until(async () => (await client.delayed("orders")).count === 0);
  assert.equal((await client.topic("orders").read(0)).text(), '{"cents":1}');
  assert.equal(agent.replica.log.tiering.status.fetches, 0);
});

test("finished jobs of cold segments are listed in the order of their appends", async (t) => {
  const names = Array.from({ length: 12 }, (_, n) => `job ${n}`);
  const { restart } = await coldServer(t, async (client) => {
    await client.createTopic("wide", { partitions: 3 });
    for (const [n, key] of names.entries()) {
      await client.topic("wide", { partition: (n * n) % 3 }).produce({ value: key + LARGE });
    }
    await client
      .topic("wide")
      .consumer("g", { follow: false })
      .run(() => undefined);
  });
  const agent = await restart();
  await using client = connect(agent.rpcAddress);
  const listed: unknown[] = [];
  for await (const { record } of client.topic("wide").jobs("g", { state: "finished" })) {
    listed.push(record.text().replace(LARGE, ""));
  }
  assert.deepEqual(listed, names.toReversed());
  assert.ok(agent.replica.log.tiering.status.fetches > 0);
});

test("the reads of one subject leave room for the fetches of another", async (t) => {
  const offsets = Array.from({ length: 2 * fetchesMax }, (_, offset) => offset);
  const { servers, store, restart } = await coldServer(t, async (client) => {
    await client.topic("small", { create: true }).produce({ value: "small" });
    for (let n = 0; n < 4 + offsets.length; n++) await client.produce({ value: LARGE.repeat(3) });
  });
  const made = await credentials();
  const agent = await restart(
    writeServerFiles(servers.path("tls"), made, `${BOOK_POLICY}p, nobody, *, consume\n`),
  );
  await using greedy = connect(agent.rpcAddress, {
    tls: { ca: made.authority.cert, ...made.root },
  });
  await using other = connect(agent.rpcAddress, {
    tls: { ca: made.authority.cert, ...made.nobody },
  });
  store.hangs = true;
  const replay = Promise.all(offsets.map((offset) => greedy.read(4 + offset)));
  await until(() => store.waiting >= subjectFetchesMax);
  await greedy.read((await greedy.produce({ value: "local" })).offset);
  store.hangs = false;
  assert.equal((await other.topic("small").read(0)).text(), "small");
  assert.equal(agent.replica.log.tiering.status.fetches, subjectFetchesMax + 1);
  store.release();
  await replay;
});

test(
  "a stream of a whole topic sends new records while other partitions wait for the store",
  { timeout: 30_000 },
  async (t) => {
    const { store, restart } = await coldServer(t, async (client) => {
      await client.createTopic("wide", { partitions: 3 });
      for (let n = 0; n < 20; n++) {
        await client.topic("wide", { partition: n % 2 }).produce({ value: LARGE });
      }
    });
    await using client = connect((await restart()).rpcAddress);
    store.hangs = true;
    const produce = () => client.topic("wide", { partition: 2 }).produce({ value: "new" });
    await produce();
    const seen: number[][] = [[], [], []];
    for await (const { partition, offset } of client
      .topic("wide", { partition: "all" })
      .records({ follow: true })) {
      seen[partition]?.push(offset);
      if (seen.flat().length === 1) await produce();
      else store.release();
      if (seen.flat().length === 22) break;
    }
    const ten = Array.from({ length: 10 }, (_, offset) => offset);
    assert.deepEqual(seen, [ten, ten, [0, 1]]);
  },
);

test("ListOffsets downloads only the segment with its result, also if timestamps are out of order", async (t) => {
  const times = Array.from({ length: 120 }, (_, n) => (n === 30 ? 1_080 : 1_000 + n));
  const { folder, restart } = await coldServer(t, async (client) => {
    const topic = client.topic("old", { create: true });
    await using compressing = topic.producer({ compression: "lz4" });
    for (const [n, timestampMs] of times.entries()) {
      const record = { value: LARGE, timestampMs };
      await (n === 30 ? (await compressing.send(record)).ack : topic.produce(record));
    }
  });
  const find = async (timestamp: number): Promise<[number | undefined, number]> => {
    const agent = await restart();
    using kafka = await KafkaClient.open(agent.kafkaAddress ?? "");
    const topics = [{ name: "old", partitions: [{ partitionIndex: 0, timestamp }] }];
    const answer = await kafka.ask(LIST_OFFSETS, 7, { replicaId: -1, topics });
    return [answer.topics[0]?.partitions[0]?.offset, agent.replica.log.tiering.status.fetchedBytes];
  };
  for (const [time, expected] of [
    [2_000, -1],
    [1_080, 30],
    [1_081, 81],
    [-3, 119],
  ] as const) {
    const [offset, bytes] = await find(time);
    assert.equal(offset, expected);
    // This allows for the read-ahead, and for a hurried eviction of the compressed batch.
    assert.ok(bytes < 6 * SETTINGS.segmentBytes, `${bytes} bytes`);
  }
  for (const name of readdirSync(folder).filter((each) => each.endsWith(".newest"))) {
    writeFileSync(join(folder, name), readFileSync(join(folder, name)).fill(0, 28, 36));
  }
  assert.equal((await find(1_081))[0], 81);
});

async function startOf({ kafkaAddress = "" }: Agent, name: string): Promise<number[]> {
  using kafka = await KafkaClient.open(kafkaAddress);
  const topics = [{ name, partitions: [{ partitionIndex: 0, timestamp: -2 }] }];
  const answer = await kafka.ask(LIST_OFFSETS, 7, { replicaId: -1, topics });
  const { errorCode, offset, leaderEpoch } = answer.topics[0]?.partitions[0] ?? assert.fail();
  return [errorCode, offset, leaderEpoch];
}

test("a cold log start needs no store, and its leader epoch is unknown only after compaction", async (t) => {
  const { store, restart } = await coldServer(t, async (client, { replica }) => {
    await client.createTopic("table", { settings: COMPACT_AT_ONCE });
    await client.produce({ value: LARGE });
    await client.topic("old", { create: true }).produce({ value: LARGE });
    for (const key of "aab") await client.topic("table").produce({ key, value: LARGE });
    await compactWhole(replica, "table");
  });
  const agent = await restart();
  store.hangs = true;
  assert.deepEqual(await startOf(agent, "old"), [0, 0, 1]);
  assert.deepEqual(await startOf(agent, "default"), [0, 0, 1]);
  assert.deepEqual(await startOf(agent, "table"), [0, 0, -1]);
  assert.deepEqual([agent.replica.log.tiering.status.fetches, store.waiting], [0, 0]);
});

test("an erasure is pending until no pack has its content", async (t) => {
  const { restart, packs } = await coldServer(t, (client) =>
    client.topic("people", { create: true }).produce({ key: "k", value: "secret" }),
  );
  const isArchived = (): boolean => packs().some((path) => readFileSync(path).includes("secret"));
  let agent = await restart();
  await using client = connect(agent.rpcAddress);
  const onDisk = t.mock.method(ErasedSegments.prototype, "find");
  await client.eraseKey("people", "k");
  await until(
    () =>
      onDisk.mock.callCount() > 0 &&
      (onDisk.mock.calls[0]?.this as ErasedSegments).pending.ranges.length === 0,
  );
  assert.deepEqual([isArchived(), (await client.reclaimStatus()).pendingErasures], [true, 1]);
  // A new leader does not wait for the next round of its maintenance.
  agent = await restart();
  await until(() => agent.replica.log.retention.reclaimStatus.pendingErasures === 0);
  assert.equal(isArchived(), false);
});

/** The offsets that this server cannot read. It must not ask another one. */
async function lostOn({ commitLog }: Agent, topic: string): Promise<number[]> {
  const log = commitLog.partition({ topic, partition: 0 }) ?? commitLog;
  const lost: number[] = [];
  for (let offset = log.lowestOffset; offset < log.highWatermark; offset++) {
    await log.read(offset, 1).catch((error: unknown) => {
      if (!hasCode(error, "DATA_LOSS")) throw error;
      lost.push(offset);
    });
  }
  return lost;
}

for (const isRebuilt of [false, true]) {
  test(`a server joins despite ${isRebuilt ? "gaps after a rebuild" : "lost packs"}, and lacks only their offsets`, async (t) => {
    const { servers, restart, packs } = await coldServer(t, async (client) => {
      for (let n = 0; n < 20; n++) {
        await client.topic("old", { create: true }).produce({ value: LARGE });
        await client.produce({ value: LARGE });
      }
    });
    const gone = packs().filter((_, at) => [0, 4, 5, 8].includes(at));
    const leader = await restart({}, async () => {
      for (const [at, path] of gone.entries()) renameSync(path, servers.path(`pack-${at}`));
      for (const name of readdirSync(servers.archive)) {
        if (isRebuilt && name.startsWith("head")) rmSync(join(servers.archive, name));
      }
      await rebuildHead({ store: servers.store });
    });
    await until(async () => {
      const { head } = (await readHead(servers.store)) ?? assert.fail();
      return head.verifiedEnd === head.packsEnd && (isRebuilt || head.lostPacks.length > 0);
    });
    const lost = async (agent: Agent) => [
      await lostOn(agent, "old"),
      await lostOn(agent, "default"),
    ];
    const expected = await lost(leader);
    assert.ok(expected.every(({ length }) => length > 0 && length < 10));
    const settings = { ...SETTINGS, nodeName: "second", startJoinAddrs: [leader.gossipAddress] };
    let second = await servers.start("second", settings);
    await until(() => second.replica.status.configuration.voters.length === 2);
    assert.deepEqual(await lost(second), expected);
    if (isRebuilt) return;
    await second.close();
    for (const [at, path] of gone.entries()) renameSync(servers.path(`pack-${at}`), path);
    second = await servers.start("second", settings);
    await until(() =>
      lost(second).then(
        (all) => all.flat().length === 0,
        () => false,
      ),
    );
  });
}

function packsWith({ archive }: ArchivedServers, text: string): string[] {
  const paths = readdirSync(join(archive, "packs")).map((name) => join(archive, "packs", name));
  return paths.filter((path) => unlessDeleted(path).includes(text));
}

/** The leader deletes a pack after it has replaced it. */
function unlessDeleted(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch {
    return Buffer.alloc(0);
  }
}

test("a pack that only a follower still has survives the replacement of all servers, and is uploaded again", async (t) => {
  const servers = new ArchivedServers(t);
  let first = await servers.start("first", { ...SETTINGS, nodeName: "first" });
  const joining = (nodeName: string, { gossipAddress }: Agent, more = {}) =>
    servers.start(nodeName, { ...SETTINGS, nodeName, startJoinAddrs: [gossipAddress], ...more });
  const votersOf = ({ replica }: Agent): number => replica.status.configuration.voters.length;
  const keeper = await joining("keeper", first, { localBytes: 2 ** 30 });
  await until(() => votersOf(keeper) === 2);
  const values = Array.from({ length: 40 }, (_, n) => `<${n}>${LARGE}`);
  await append(first, ...values);
  await until(() => first.replica.log.tiering.status.coldBytes > 100_000);
  // The newest entries are in its memory until then.
  await first.close();
  first = await joining("first", keeper);

  const store = { refusesPacks: true };
  const put = Reflect.get(DirectoryStore.prototype, "put");
  t.mock.method(
    DirectoryStore.prototype,
    "put",
    function (this: DirectoryStore, ...args: Parameters<typeof put>) {
      if (!store.refusesPacks || !args[0].startsWith("packs/")) return put.apply(this, args);
      return Promise.reject(new ProglogError("UNAVAILABLE", "refused"));
    },
  );
  for (const path of packsWith(servers, "<5>")) rmSync(path);

  const second = await joining("second", first);
  await until(() => votersOf(second) === 3);
  assert.ok(second.replica.log.tiering.status.coldBytes > 0);
  assert.deepEqual(await lostOn(second, "default"), []);
  // This server has evicted the entries, and reads them from the others.
  assert.deepEqual(await lostOn(first, "default"), []);

  await using operator = new ClusterClient(second.rpcAddress);
  await operator.ask("TransferLeadership", { to: "second" });
  await until(() => second.replica.isLeading);
  for (const name of ["first", "keeper"]) await operator.ask("RemoveMember", { name, force: true });
  await Promise.all([first.close(), keeper.close()]);
  await second.close();
  store.refusesPacks = false;
  const last = await servers.start("second", { ...SETTINGS, nodeName: "second" });
  assert.deepEqual(await valuesOf(last), values);
  await until(() => packsWith(servers, "<5>").length > 0);
});

test("a new leader commits with a follower that needs a lost pack from another follower", async (t) => {
  const servers = new ArchivedServers(t);
  let first = await servers.start("first", { ...SETTINGS, nodeName: "first" });
  const joining = (nodeName: string, { gossipAddress }: Agent, more = {}) =>
    servers.start(nodeName, { ...SETTINGS, nodeName, startJoinAddrs: [gossipAddress], ...more });
  const keeper = await joining("keeper", first, { localBytes: 2 ** 30 });
  let late = await joining("late", first);
  const down = [await joining("d", first), await joining("e", first)];
  await until(() => late.replica.status.configuration.voters.length === 5);
  await late.close();
  const values = Array.from({ length: 40 }, (_, n) => `<${n}>${LARGE}`);
  await append(first, ...values);
  await until(() => first.replica.log.tiering.status.coldBytes > 100_000);

  // As leader, the keeper would send the entries from its own disk.
  const receive = Reflect.get(Consensus.prototype, "receive");
  t.mock.method(
    Consensus.prototype,
    "receive",
    function (this: Consensus, ...[sent]: Parameters<typeof receive>) {
      const isCampaign = sent.kind === "raft" && /^request(Pre)?Vote$/.test(sent.message.kind);
      if (!isCampaign || sent.message.from !== keeper.replica.replicaId) receive.call(this, sent);
    },
  );
  for (const agent of [...down, first]) await agent.close();
  for (const path of packsWith(servers, "<5>")) rmSync(path);
  first = await joining("first", keeper);
  late = await joining("late", keeper, { localBytes: 2 ** 30 });
  await until(() => first.replica.isLeading);
  await append(first, "after");
  await late.replica.readBarrier();
  assert.deepEqual(await valuesOf(late), [...values, "after"]);
  await until(() => packsWith(servers, "<5>").length > 0);
});

test("a read that finds a damaged pack makes the leader upload it again from a follower's copy", async (t) => {
  const servers = new ArchivedServers(t);
  const settings = { ...SETTINGS, nodeName: "first", scrubBytesPerSecond: 0 };
  let first = await servers.start("first", settings);
  const keeper = await servers.start("keeper", {
    ...settings,
    nodeName: "keeper",
    localBytes: 2 ** 30,
    startJoinAddrs: [first.gossipAddress],
  });
  await until(() => keeper.replica.status.configuration.voters.length === 2);
  await append(first, ...Array.from({ length: 40 }, (_, n) => `<${n}>${LARGE}`));
  await until(() => first.replica.log.tiering.status.coldBytes > 100_000);
  await first.close();
  first = await servers.start("first", { ...settings, startJoinAddrs: [keeper.gossipAddress] });
  await until(() => keeper.replica.isLeading || first.replica.isLeading);
  await using operator = new ClusterClient(keeper.rpcAddress);
  await operator.ask("TransferLeadership", { to: "first" });
  await until(() => first.replica.isLeading);
  const [path = ""] = packsWith(servers, "<5>");
  const bytes = readFileSync(path);
  writeFileSync(path, bytes.with(bytes.indexOf("<5>"), 0));

  // A large segment arrives only after the leader has found that it cannot repair the pack.
  const fetchBack = Reflect.get(Moves.prototype, "fetchBack");
  t.mock.method(
    Moves.prototype,
    "fetchBack",
    async function (this: Moves, ...args: Parameters<typeof fetchBack>) {
      await until(async () => (await readHead(servers.store))?.head.lostPacks.length === 1);
      return fetchBack.apply(this, args);
    },
    { times: 1 },
  );
  assert.deepEqual(await lostOn(first, "default"), []);
  await until(() => packsWith(servers, "<5>").length > 0);
  assert.deepEqual(await lostOn(first, "default"), []);
});

test("an empty server neither joins nor begins a log without having read the archive", async (t) => {
  const { servers, restart } = await coldServer(t, () => Promise.resolve());
  const joins = { ...SETTINGS, startJoinAddrs: [(await restart()).gossipAddress] };
  const down = t.mock.method(DirectoryStore.prototype, "get", () =>
    Promise.reject(new ProglogError("UNAVAILABLE", "refused", { details: NOT_RETRYABLE })),
  );
  for (const settings of [SETTINGS, joins]) {
    await assert.rejects(servers.start("empty", settings), /must read .* refused/);
  }
  down.mock.restore();
  assert.ok((await servers.start("empty", joins)).replica.log.tiering.status.coldBytes > 0);
});

test("a server that has not joined yet does not show its former self as a voter", async (t) => {
  const { servers, restart } = await coldServer(t, () => Promise.resolve());
  const first = await restart();
  await first.close();
  const settings = { ...SETTINGS, nodeName: "first", startJoinAddrs: [first.gossipAddress] };
  const replaced = await servers.start("replaced", settings);
  assert.ok(replaced.replica.log.tiering.status.coldBytes > 0);
  await using operator = new ClusterClient(replaced.rpcAddress);
  assert.deepEqual((await operator.ask("GetStatus", {})).members, []);
});

for (const lost of ["schemas", "delays", "consumers", "groups"] as const) {
  test(
    `a leader that joined without a pack of ${lost} refuses them, and a server that has the pack continues`,
    { timeout: 60_000 },
    async (t) => {
      const hourMs = 3_600_000;
      const commit = async (agent: Agent, groupId: string): Promise<boolean> => {
        using kafka = await KafkaClient.open(agent.kafkaAddress ?? "");
        const topics = [
          { name: "orders", partitions: [{ partitionIndex: 0, committedOffset: 1 }] },
        ];
        const answer = await kafka.ask(OFFSET_COMMIT, 2, { groupId, topics });
        return answer.topics[0]?.partitions[0]?.errorCode === 0;
      };
      /** Stores something under a name. Resolves with the number of records that a consumer got. */
      const use = async (agent: Agent, name: string): Promise<number> => {
        await using client = connect(agent.rpcAddress);
        const orders = client.topic("orders");
        let count = 0;
        if (lost === "schemas") await client.registerSchema(name, z.object({ [name]: z.number() }));
        else if (lost === "delays") await orders.produce({ value: name }, { delayMs: hourMs });
        else if (lost === "groups") await until(() => commit(agent, name));
        else await orders.consumer(name, { follow: false }).run(() => void (count += 1));
        return count;
      };
      const { servers, restart, packs } = await coldServer(t, async (client, agent) => {
        await client.topic("orders", { create: true }).produce({ value: "now" });
        for (const name of ["earlier", "precious", "later"]) {
          await append(agent, ...Array<string>(6).fill(LARGE));
          // Delays also write to the state of consumers, whose loss would hide theirs.
          if (lost === "delays" && name === "later") {
            t.mock.method(StateGrowth.prototype, "isRewriteDue", () => true, { times: 2 });
          }
          await use(agent, name);
        }
      });
      const first = await restart({}, () => {
        rmSync(packs().find((path) => readFileSync(path).includes("precious")) ?? assert.fail());
        return Promise.resolve();
      });
      const settings = { ...SETTINGS, nodeName: "second", startJoinAddrs: [first.gossipAddress] };
      const second = await servers.start("second", settings);
      await until(() => second.replica.status.configuration.voters.length === 2);
      await using operator = new ClusterClient(first.rpcAddress);
      await using client = connect(first.rpcAddress);
      await operator.ask("TransferLeadership", { to: "second" });
      await until(() => second.replica.isLeading);

      if (lost === "schemas") {
        await assert.rejects(use(second, "new"), /object containing them is missing/);
      } else if (lost === "consumers") {
        await assert.rejects(use(second, "new"), /transfer-leader/);
      } else if (lost === "groups") {
        assert.equal(await commit(second, "new"), false);
      } else {
        // This stores a new floor, which must not pass the unread records.
        await use(second, "new");
        await assert.rejects(
          client.delayed("orders"),
          /delayed records .* object containing them is missing/,
        );
      }

      await operator.ask("TransferLeadership", { to: "first" });
      await until(() => first.replica.isLeading);
      if (lost === "delays") assert.equal((await client.delayed("orders")).count, 4);
      else if (lost === "consumers") assert.equal(await use(first, "precious"), 0);
      else await use(first, "new");
      // In several calls, round robin would reach the server without the pack.
      for (const name of lost === "schemas" ? ["a", "b", "c"] : []) {
        await client.registerSchema(name, z.object({ [name]: z.number() }));
      }
      if (lost !== "groups") return;
      using kafka = await KafkaClient.open(first.kafkaAddress ?? "");
      const { topics } = await kafka.ask(OFFSET_FETCH, 7, { groupId: "precious", topics: null });
      assert.equal(topics[0]?.partitions[0]?.committedOffset, 1);
    },
  );
}
