/** Servers with the smallest memory limit. `npm run prove -- queue-soak` has a longer load. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { decodeBatch } from "../../../src/base/index.ts";
import { connect as connectOverHttp } from "../../../src/clients/browser/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client, Topic } from "../../../src/clients/node/index.ts";
import { FETCH } from "../../../src/protocols/kafka/messages/index.ts";
import { sortedPacksIn } from "../../fixtures/level-7.ts";
import { packed } from "../../support/compressed.ts";
import { KafkaClient } from "../../support/kafka-client.ts";
import { makeFolder } from "../../support/program.ts";
import { until } from "../../support/until.ts";
import { AgentProcess, anonymousMiB, proglog } from "../support/agent.ts";
import { ClusterProcesses } from "../support/cluster.ts";

const MiB = 2 ** 20;
const LIMIT = "--memory-limit=256MiB";
const range = (length: number) => Array.from({ length }, (_, at) => at);

async function metric(address: string, name: string): Promise<number> {
  const text = await (await fetch(`http://${address}/metrics`)).text();
  return Number(new RegExp(`^proglog_${name} (\\S+)`, "m").exec(text)?.[1]);
}

test("20 readers of the archive and a producer fit into 256 MiB, without any flag for Node", async (t) => {
  const folder = makeFolder(t);
  const flags = [
    LIMIT,
    `--archive=${join(folder, "archive")}`,
    "--segment-bytes=4MiB",
    "--local-bytes=32MiB",
  ];
  await using server = new AgentProcess({ dataDir: join(folder, "data"), flags });
  const address = await server.ready;
  await using client = connect(address);
  let peakMiB = 0;
  using _sampling = setInterval(() => (peakMiB = Math.max(peakMiB, anonymousMiB(server))), 20);
  const value = randomBytes(10_000);
  const produce = async (count: number) => {
    await using producer = client.producer();
    for (let n = 0; n < count; n++) await producer.send({ value });
    await producer.flush();
  };
  const read = async (from: number) => {
    await using reader = connect(address);
    let count = 0;
    for await (const _ of reader.records({ from, limit: 1_000 })) count += 1;
    assert.equal(count, 1_000);
  };
  await produce(16_000);
  await until(async () => (await metric(address, "tiering_cold_bytes")) > 100e6);
  await Promise.all([produce(6_000), ...range(20).map((at) => read(500 * at))]);
  t.diagnostic(`peak: ${peakMiB.toFixed(0)} MiB`);
  assert.ok((await metric(address, "tiering_fetched_bytes_total")) > 90e6);
  assert.ok(peakMiB > 0 && peakMiB < 256, `${peakMiB} MiB`);
  assert.equal(await metric(address, "memory_limit_bytes"), 256 * MiB);
  assert.ok((await metric(address, "memory_used_bytes")) > 30 * MiB);
  assert.doesNotMatch(server.stderr, /memory.misconfigured|thread.failed/);
});

test("a record that is larger than every cache reaches a lagging follower and a worker", async (t) => {
  await using cluster = await ClusterProcesses.start({ folder: makeFolder(t), flags: [LIMIT] });
  const status = () => proglog(cluster.addresses[1] ?? "", "cluster", "status");
  await until(async () =>
    /^memory: (server-\d uses \d+ of 256 MiB(, |$)){3}/m.test(await status()),
  );
  await using client = connect(cluster.addresses.join(","), { recordBytesMax: 16 * MiB });
  await client.createTopic("large", { settings: { "max.message.bytes": String(16 * MiB) } });
  await cluster.end(2, "SIGKILL");
  const sizes = [15 * MiB, 15 * MiB, 1];
  for (const size of sizes) await client.topic("large").produce({ value: randomBytes(size) });
  await cluster.run(2);
  await using follower = cluster.only(2);
  const found: unknown[] = [];
  for await (const { value } of follower.topic("large").records({ follow: true, limit: 3 })) {
    found.push(value?.length);
  }
  const worker = client.topic("large").consumer("workers", { follow: false });
  await worker.run(({ value }) => void found.push(value?.length), { concurrency: 1 });
  assert.deepEqual(found, [...sizes, ...sizes]);
});

test("eight clients append records of 15 MiB over gRPC and HTTP within 256 MiB", async (t) => {
  await using server = new AgentProcess({ dataDir: makeFolder(t), flags: [LIMIT] });
  const address = await server.ready;
  const options = { recordBytesMax: 16 * MiB };
  await using client = connect(address);
  await client.createTopic("large", { settings: { "max.message.bytes": String(16 * MiB) } });
  let peakMiB = 0;
  using _sampling = setInterval(() => (peakMiB = Math.max(peakMiB, anonymousMiB(server))), 20);
  const value = "x".repeat(15 * MiB);
  const appends = range(8).map(async (at) => {
    await using overGrpc = connect(address, { ...options, timeoutMs: 120_000 });
    const writer = at < 6 ? overGrpc : connectOverHttp(`http://${address}`, options);
    for (const _ of range(2)) await writer.topic("large").produce({ value });
  });
  await Promise.all(appends);
  t.diagnostic(`peak: ${peakMiB.toFixed(0)} MiB`);
  assert.ok(peakMiB > 0 && peakMiB < 256, `${peakMiB} MiB`);
  assert.equal((await client.topic("large").offsets()).next, 16);
  assert.doesNotMatch(server.stderr, /connection.cut/);
});

test("200 concurrent queries for large jobs fit into 256 MiB, and keep their connections", async (t) => {
  await using server = new AgentProcess({ dataDir: makeFolder(t), flags: [LIMIT] });
  const address = await server.ready;
  const clients = range(20).map(() => connect(address, { timeoutMs: 120_000 }));
  t.after(() => Promise.all(clients.map((client) => client.close())));
  const queues = await Promise.all(clients.map((client) => client.queue<string>("reports")));
  const [queue = assert.fail()] = queues;
  const overHttp = await connectOverHttp(`http://${address}`).queue<string>("reports");
  const data = randomBytes(675_000).toString("base64");
  await queue.addAll(range(100).map((at) => ({ id: `job-${at}`, data })));
  let peakMiB = 0;
  using _sampling = setInterval(() => (peakMiB = Math.max(peakMiB, anonymousMiB(server))), 20);
  const ways: Record<string, (at: number) => Promise<{ readonly data?: unknown } | undefined>> = {
    "one connection": (at) => queue.get(`job-${at % 100}`),
    "20 connections": (at) => (queues[at % 20] ?? queue).get(`job-${at % 100}`),
    HTTP: (at) => overHttp.get(`job-${at % 100}`),
    lists: async () => {
      for await (const job of queue.list({ state: "waiting" })) return job;
      return undefined;
    },
  };
  for (const [name, ask] of Object.entries(ways)) {
    await Promise.all(range(200).map(async (at) => assert.ok((await ask(at))?.data === data)));
    assert.doesNotMatch(server.stderr, /connection.cut/, name);
    assert.ok(peakMiB > 0 && peakMiB < 256, `${name}: ${peakMiB} MiB`);
  }
});

const LARGE = { value: Buffer.alloc(15 * MiB, "x"), topics: 4, records: 2, clients: 8 };
const LARGE_OPTIONS = { recordBytesMax: 16 * MiB };

/**
 * Starts servers whose topics have records of 15 MiB. Each way of using them is a subtest with eight clients, which
 * connect to the followers if there are any.
 */
async function useLargeRecords(
  t: TestContext,
  count: number,
  ways: readonly LargeWay[],
): Promise<void> {
  await using cluster = await ClusterProcesses.start({
    folder: makeFolder(t),
    count,
    hasKafka: true,
    flags: [LIMIT],
  });
  const leader = await cluster.leader();
  await using client = connect(cluster.addresses.join(","), {
    ...LARGE_OPTIONS,
    timeoutMs: 120_000,
  });
  const settings = { "max.message.bytes": String(16 * MiB) };
  await client.createTopic("outputs", { settings });
  for (const at of range(LARGE.topics)) {
    await client.createTopic(`large-${at}`, { settings });
    for (const _ of range(LARGE.records)) {
      await client.topic(`large-${at}`).produce({ value: LARGE.value });
    }
  }
  const servers = range(count).map((at) => cluster.server(at));
  for (const way of ways) {
    await t.test(way, async (t) => {
      let peakMiB = 0;
      using _sampling = setInterval(
        () => (peakMiB = Math.max(peakMiB, ...servers.map(anonymousMiB))),
        20,
      );
      const uses = range(LARGE.clients).map(async (at) => {
        const address = cluster.addresses[(leader + 1 + (at % 2)) % count] ?? "";
        await using overGrpc = connect(`ipv4:${address}`, { ...LARGE_OPTIONS, timeoutMs: 120_000 });
        const name = `large-${at % LARGE.topics}`;
        const sizes = await LARGE_WAYS[way]({
          client: overGrpc,
          grpc: overGrpc.topic(name),
          http: connectOverHttp(`http://${address}`, LARGE_OPTIONS).topic(name),
          kafkaAddress: cluster.kafkaAddresses.split(",")[leader] ?? "",
          name,
          group: `group-${at}`,
        });
        assert.deepEqual(
          sizes,
          range(LARGE.records).map(() => LARGE.value.length),
        );
      });
      await Promise.all(uses);
      t.diagnostic(`peak: ${peakMiB.toFixed(0)} MiB`);
      assert.ok(peakMiB > 0 && peakMiB < 256, `${peakMiB} MiB`);
      for (const { stderr } of servers) assert.doesNotMatch(stderr, /connection.cut/);
    });
  }
}

interface LargeUser {
  readonly client: Client;
  readonly grpc: Topic;
  readonly http: ReturnType<ReturnType<typeof connectOverHttp>["topic"]>;
  readonly kafkaAddress: string;
  readonly name: string;
  readonly group: string;
}

type Valued = { readonly value: Uint8Array | null } | undefined;

async function sizesOf(records: AsyncIterable<Valued>): Promise<unknown[]> {
  const sizes: unknown[] = [];
  for await (const record of records) sizes.push(record?.value?.length);
  return sizes;
}

async function* each(read: (offset: number) => Promise<Valued>): AsyncGenerator<Valued> {
  for (const offset of range(LARGE.records)) yield await read(offset);
}

async function work(topic: LargeUser["grpc" | "http"], group: string): Promise<unknown[]> {
  const sizes: unknown[] = [];
  const handle = (record: Valued): void => {
    sizes.push(record?.value?.length);
  };
  await topic.consumer(group, { follow: false }).run(handle, { concurrency: 1 });
  return sizes;
}

/** Rejects the group's remaining jobs, and waits for their dead letters. `whileRunning` runs in the first handler. */
async function reject(
  topic: Topic,
  group: string,
  whileRunning?: () => Promise<unknown>,
): Promise<unknown[]> {
  const sizes: unknown[] = [];
  await topic.consumer(group, { follow: false, onError: () => undefined }).run(
    async (record) => {
      if (sizes.push(record.value?.length) === 1) await whileRunning?.();
      record.reject("broken");
    },
    { concurrency: 1 },
  );
  assert.equal((await topic.jobCounts(group)).dead, LARGE.records);
  return sizes;
}

type LargeWay = keyof typeof LARGE_WAYS;

/** Each function returns the sizes of the values that it has transferred. */
const LARGE_WAYS = {
  "gRPC workers": ({ grpc, group }) => work(grpc, group),
  "HTTP workers": ({ http, group }) => work(http, `http-${group}`),
  "job lookups": ({ grpc, group }) =>
    sizesOf(
      each(async (offset) => (await grpc.jobState(group, { offset }, { record: true })).record),
    ),
  "dead letters": ({ grpc, group }) => reject(grpc, `dead-${group}`),
  // The last letter is running, so the redrive must copy the earlier ones.
  "redriven and copied letters": async ({ client, grpc, name: topic, group }) => {
    assert.ok(await grpc.retryJob(`dead-${group}`, { offset: LARGE.records - 1 }));
    return reject(grpc, `dead-${group}`, () => client.redriveGroup(`dead-${group}`, { topic }));
  },
  outputs: async ({ grpc, group }) => {
    const sizes: unknown[] = [];
    await grpc.consumer(`outputs-${group}`, { follow: false }).run(
      (record) => {
        sizes.push(record.value?.length);
        record.produce("outputs", { value: record.value });
      },
      { concurrency: 1 },
    );
    return sizes;
  },
  "gRPC streams": ({ grpc }) => sizesOf(grpc.records({ limit: LARGE.records })),
  "gRPC reads": ({ grpc }) => sizesOf(each((offset) => grpc.read(offset))),
  "HTTP reads": ({ http }) => sizesOf(http.records({ limit: LARGE.records })),
  "Kafka fetches": async ({ kafkaAddress, name: topic }) => {
    using client = await KafkaClient.open(kafkaAddress);
    const fetchOne = async (fetchOffset: number): Promise<Valued> => {
      const partitions = [{ partition: 0, fetchOffset, partitionMaxBytes: MiB }];
      const { responses } = await client.ask(FETCH, 12, {
        maxBytes: MiB,
        topics: [{ topic, partitions }],
      });
      return decodeBatch(responses[0]?.partitions[0]?.records ?? assert.fail())[0];
    };
    return await sizesOf(each(fetchOne));
  },
  appends: ({ grpc }) =>
    sizesOf(
      each(async () => {
        await grpc.produce({ value: LARGE.value });
        return LARGE;
      }),
    ),
} satisfies Record<string, (user: LargeUser) => Promise<unknown[]>>;

test("eight clients read and process records of 15 MiB within 256 MiB", (t) =>
  useLargeRecords(t, 1, [
    "gRPC streams",
    "gRPC reads",
    "HTTP reads",
    "Kafka fetches",
    "gRPC workers",
    "job lookups",
    "HTTP workers",
    "dead letters",
    "redriven and copied letters",
    "outputs",
  ]));

test("eight clients use records of 15 MiB through followers within 256 MiB", (t) =>
  useLargeRecords(t, 3, ["gRPC workers", "gRPC streams", "appends"]));

test("records that decompress to 2.5 MiB are appended, sorted, evicted and read within 256 MiB", async (t) => {
  const folder = makeFolder(t);
  const archive = join(folder, "archive");
  const flags = [LIMIT, `--archive=${archive}`, "--segment-bytes=512KiB", "--local-bytes=4MiB"];
  await using server = new AgentProcess({ dataDir: join(folder, "data"), flags });
  const address = await server.ready;
  await using client = connect(address);
  let peakMiB = 0;
  using _sampling = setInterval(() => (peakMiB = Math.max(peakMiB, anonymousMiB(server))), 20);
  const value = Buffer.alloc(2.5 * MiB, "x");
  const codecs = ["gzip", "gzip", "gzip", "gzip", "lz4", "zstd"] as const;
  const batches = codecs.map((codec) => packed([{ value }], codec));
  const count = 4;
  await client.createTopic("large", { partitions: codecs.length });
  await client.createTopic("small", { partitions: 8 });

  const appends = batches.map(async (batch, partition) => {
    await using writer = connect(address);
    for (const offset of range(count)) {
      await writer.topic("large", { partition }).produceBatches([batch], offset);
      for (const at of range(64)) {
        await writer.topic("small", { partition: at % 8 }).produce({ value: randomBytes(500) });
      }
    }
  });
  await Promise.all(appends);
  await until(async () => {
    await client.produce({ value: randomBytes(512 * 1_024) });
    return (await metric(address, "tiering_cold_bytes")) > 3 * MiB;
  });
  assert.notDeepEqual(await sortedPacksIn(archive), []);

  let intact = 0;
  const check = (record: { readonly value: Uint8Array | null }): void => {
    if (record.value !== null && value.equals(record.value)) intact += 1;
  };
  const reads = codecs.map(async (_, partition) => {
    const topic = connectOverHttp(`http://${address}`).topic("large", { partition });
    for await (const record of topic.records({ limit: 1 })) check(record);
  });
  await Promise.all([
    ...reads,
    client.topic("large").consumer("workers", { follow: false }).run(check),
  ]);
  t.diagnostic(`peak: ${peakMiB.toFixed(0)} MiB`);
  assert.equal(intact, codecs.length * (count + 1));
  assert.ok((await metric(address, "tiering_fetched_bytes_total")) > 0);
  assert.ok(peakMiB > 0 && peakMiB < 256, `${peakMiB} MiB`);
});

test("gzip batches with a record of 15 MiB each are checked within 256 MiB", async (t) => {
  await using server = new AgentProcess({ dataDir: makeFolder(t), flags: [LIMIT] });
  const address = await server.ready;
  let peakMiB = 0;
  using _sampling = setInterval(() => (peakMiB = Math.max(peakMiB, anonymousMiB(server))), 20);
  const batch = packed([{ value: Buffer.alloc(15 * MiB) }], "gzip");
  const appends = range(8).map(async (at) => {
    await using client = connect(address);
    const topic = client.topic(`large-${at}`, { create: true });
    for (const offset of range(3)) await topic.produceBatches([batch], offset);
  });
  await Promise.all(appends);
  t.diagnostic(`peak: ${peakMiB.toFixed(0)} MiB`);
  assert.ok(peakMiB > 0 && peakMiB < 256, `${peakMiB} MiB`);
});

test("a server warns of a limit below the minimum and of a heap that does not fit, and starts", async (t) => {
  const env = { NODE_OPTIONS: "--max-old-space-size=200" };
  await using server = new AgentProcess({
    dataDir: makeFolder(t),
    flags: ["--memory-limit=200MiB"],
    env,
  });
  await server.ready;
  await server.says(/limit is 200 MiB.*at least 256 MiB/);
  await server.says(/heap limit of 200 MiB.*--max-old-space-size=120/);
});
