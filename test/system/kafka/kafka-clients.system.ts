/** Kafka's clients of several languages write and read, each other's records and ours. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import {
  BATCH_CODEC,
  batchEndOffset,
  partitionOfKey,
  readBatchHeader,
} from "../../../src/base/index.ts";
import type { BatchHeader } from "../../../src/base/index.ts";
import type { Topic } from "../../../src/clients/node/index.ts";
import { FIND_COORDINATOR } from "../../../src/protocols/kafka/messages/index.ts";
import { HANDLERS } from "../../../src/protocols/kafka/requests/index.ts";
import { startTestServer } from "../../../src/clients/test-server/index.ts";
import type { TestServer } from "../../../src/clients/test-server/index.ts";
import { PARTITION_COUNTS, randomKeys } from "../../support/keys.ts";
import { proglog } from "../support/agent.ts";
import { installClient } from "./clients/install.ts";
import type { KafkaClientName } from "./clients/install.ts";
import { kafkajsWriter, KafkaProgram, kcat, needsClients } from "./kafka-clients.ts";
import type {
  AnyClientName,
  Codec,
  KafkaReader,
  KafkaRecord,
  KafkaWriter,
  Reading,
  Sending,
  SentRecord,
} from "./kafka-clients.ts";

const ALL: readonly Codec[] = ["none", "gzip", "snappy", "lz4", "zstd"];
const START_MS = Date.UTC(2026, 0, 1);
const CODEC_BITS = 7;

const SHORTENED = "shortened";
/** An offset that this topic never reaches. */
const BEYOND = 100_000;

interface Writer {
  readonly name: AnyClientName | "kafkajs";
  readonly codecs: readonly Codec[];
  /** Another client, which reads the records. */
  readonly reader: AnyClientName;
}

/** librdkafka uses lz4 only if the server has the API FindCoordinator, as all servers of Kafka do. */
const LIBRDKAFKA = HANDLERS.has(FIND_COORDINATOR.key) ? ALL : ALL.filter((each) => each !== "lz4");

const WRITERS: readonly Writer[] = [
  { name: "java", codecs: ALL, reader: "confluent" },
  { name: "confluent", codecs: LIBRDKAFKA, reader: "aiokafka" },
  { name: "aiokafka", codecs: ALL, reader: "franz-go" },
  { name: "franz-go", codecs: ALL, reader: "kcat" },
  { name: "kcat", codecs: LIBRDKAFKA, reader: "java" },
  { name: "kafkajs", codecs: ["none", "gzip"], reader: "java" },
];
const PROGRAMS = ["java", "confluent", "aiokafka", "franz-go"] as const;

test("10,000 keys have the same partitions as in Java's client", needsClients("java"), async () => {
  const keys = randomKeys();
  // Java runs the source file in place of the installed program, with the same jars.
  const [java, ...args] = await installClient("java");
  const source = join(import.meta.dirname, "Partitions.java");
  const output = execFileSync(
    java,
    [...args.slice(0, -1), source, ...PARTITION_COUNTS.map(String)],
    {
      input: keys.map((key) => `${key.toString("hex")}\n`).join(""),
      encoding: "utf8",
    },
  );
  const ours = keys.flatMap((key) => PARTITION_COUNTS.map((count) => partitionOfKey(key, count)));
  assert.deepEqual(output.trim().split("\n").map(Number), ours);
});

describe("Kafka's clients", () => {
  let server: TestServer;
  let shortened: Promise<Topic> | undefined;
  const programs = new Map<KafkaClientName, Promise<KafkaProgram>>();

  /** Each program is started once, for all tests. */
  const program = (name: KafkaClientName): Promise<KafkaProgram> => {
    const started = programs.get(name) ?? KafkaProgram.start(name);
    programs.set(name, started);
    return started;
  };
  const client = async (name: AnyClientName): Promise<KafkaWriter & KafkaReader> =>
    name === "kcat" ? kcat : await program(name);
  const writer = async (name: Writer["name"]): Promise<KafkaWriter> =>
    name === "kafkajs" ? kafkajsWriter : await client(name);

  before(async () => {
    server = await startTestServer();
  });
  after(async () => {
    for (const started of programs.values()) await (await started)[Symbol.asyncDispose]();
    await server.close();
  });

  for (const { name, codecs, reader } of WRITERS) {
    const needed = name === "kafkajs" ? [reader] : [name, reader];
    test(
      `${name} writes with ${codecs.join(", ")}; ${reader} and our client read it`,
      needsClients(...needed),
      async () => {
        for (const codec of codecs) {
          // The server creates the topic when the client asks for it.
          const topic = `${name}-${codec}`;
          const records = samples(name);
          // Idempotent producers with each codec, and others without one.
          const idempotent = codec !== "none";
          const sending = { servers: server.kafka, topic, records, codec, idempotent };
          const places = await (await writer(name)).produce(sending);
          const expected = records.map((record, offset) => ({ ...record, partition: 0, offset }));
          if (places.length > 0) {
            assert.deepEqual(
              places,
              expected.map(({ offset }) => [0, offset]),
            );
          }

          const headers = await headersOf(server, topic);
          const bits = headers.map(({ attributes }) => attributes & CODEC_BITS);
          assert.deepEqual([...new Set(bits)], [BATCH_CODEC[codec]], codec);
          assert.ok(
            headers.every(({ producerId }) => producerId >= 0 === idempotent),
            codec,
          );

          const from = { servers: server.kafka, topic, from: [0], count: records.length };
          const read = await (await client(reader)).read(from);
          assertSent(read, expected);
          assert.deepEqual(await ownRead(server, topic), read);
        }
      },
    );
  }

  for (const name of ["java", "confluent", "aiokafka"] as const) {
    test(`${name} finds offsets by time`, needsClients(name), async () => {
      const topic = `times-of-${name}`;
      const its = await program(name);
      const records = samples(name);
      await its.produce({ servers: server.kafka, topic, records: records.slice(0, 4) });
      await its.produce({ servers: server.kafka, topic, records: records.slice(4, 8) });
      const timeOf = (at: number): number => records[at]?.time ?? assert.fail();
      const times = [0, timeOf(0), timeOf(2) - 1, timeOf(2), timeOf(5), timeOf(7), timeOf(7) + 1];
      const offsets = await its.offsetsAt({ servers: server.kafka, topic }, times);
      assert.deepEqual(offsets, [0, 0, 2, 2, 5, 7, -1]);
    });
  }

  for (const name of PROGRAMS) {
    test(
      `${name} begins before the start of a topic, and beyond its end`,
      needsClients(name),
      async () => {
        const log = await (shortened ??= shorten(server));
        const its = await program(name);
        const offsetsFrom = async (offset: number, rest: Partial<Reading>): Promise<number[]> => {
          const asked = { servers: server.kafka, topic: SHORTENED, from: [offset] };
          const read = await its.read({ ...asked, count: 5, ...rest });
          return read.slice(0, 5).map((record) => record.offset);
        };
        assert.deepEqual(await offsetsFrom(0, { reset: "earliest" }), [5, 6, 7, 8, 9]);
        assert.deepEqual(await offsetsFrom(BEYOND, { reset: "earliest" }), [5, 6, 7, 8, 9]);
        await assert.rejects(offsetsFrom(0, {}), /out.?of.?range/i);
        await assert.rejects(offsetsFrom(BEYOND, {}), /out.?of.?range/i);

        // Nothing tells when the client has begun at the end, so records are appended until it gets one.
        const isRead = new AbortController();
        const reading = offsetsFrom(BEYOND, { reset: "latest", count: 1 }).finally(() =>
          isRead.abort(),
        );
        for (let n = 0; n < 1_000 && !isRead.signal.aborted; n++) {
          await log.produce({ value: "late" });
          await sleep(20, undefined, { signal: isRead.signal }).catch(() => undefined);
        }
        const [first = -1] = await reading;
        assert.ok(first >= 10, `it began at ${first}`);
      },
    );
  }

  test(
    "records with a key go to the same partition from each client",
    needsClients("kcat", ...PROGRAMS),
    async () => {
      await using strict = await startTestServer({ settings: { kafkaCreateTopics: false } });
      const servers = strict.kafka;
      const names = WRITERS.map(({ name }) => name);
      const records = Array.from({ length: 12 }, (_, n) => ({
        ...{ partition: null, time: null, headers: [] },
        ...{ key: `customer ${n}`, value: `order ${n}` },
      }));
      const send = async (name: Writer["name"], rest: Partial<Sending> = {}): Promise<unknown> =>
        (await writer(name)).produce({ servers, topic: "orders", records, ...rest });

      // The others take half a minute to report that the topic does not exist.
      const quick = ["java", "franz-go", "kafkajs"] as const;
      const one = { records: records.slice(0, 1), topicWaitMs: 500 };
      const refused = await Promise.allSettled(quick.map((name) => send(name, one)));
      for (const result of refused) {
        assert.equal(result.status, "rejected");
        assert.match(String(result.reason), /not present|does not host|UNKNOWN_TOPIC/);
      }
      const { done } = await strict.client().topics().next();
      assert.equal(done, true, "there is no topic");

      await proglog(strict.address, "topic", "create", "orders", "--partitions", "3");
      await Promise.all(names.map((name) => send(name)));
      const count = names.length * records.length;
      const reading = { servers, topic: "orders", from: [0, 0, 0], count };
      const partitionsOf = new Map<string, Set<number>>();
      for (const { key, partition } of await kcat.read(reading)) {
        const known = partitionsOf.get(key ?? "") ?? new Set();
        partitionsOf.set(key ?? "", known.add(partition));
      }
      assert.equal(partitionsOf.size, records.length);
      const used = [...partitionsOf.values()].flatMap((partitions) => [...partitions]);
      assert.equal(used.length, records.length, "a key is in one partition");
      assert.equal(new Set(used).size, 3);
      for (const name of PROGRAMS) {
        const read = await (await program(name)).read(reading);
        const keys = read.filter(({ partition }) => partition === 1).map(({ key }) => key);
        assert.ok(
          keys.every((key) => partitionsOf.get(key ?? "")?.has(1)),
          name,
        );
        assert.equal(read.length, count, name);
      }
    },
  );
});

/** Makes a topic that begins with offset 5. */
async function shorten(server: TestServer): Promise<Topic> {
  const topic = server.client().topic(SHORTENED, { create: true });
  for (let n = 0; n < 10; n++) await topic.produce({ value: `${n}` });
  await proglog(server.address, "cluster", "delete-before", "5", "--topic", SHORTENED);
  return topic;
}

/** Records that are smaller when compressed, because some clients do not compress others. */
function samples(writer: Writer["name"]): SentRecord[] {
  return Array.from({ length: 50 }, (_, n) => ({
    partition: 0,
    time: writer === "kcat" ? null : START_MS + 10 * n,
    key: n % 5 === 1 ? null : `key ${n}`,
    value: n % 5 === 2 ? null : Buffer.from(`${n} Grüße `.repeat(20)).toString("latin1"),
    headers: [
      { name: "kind", value: "greeting" },
      { name: "nothing", value: writer === "kafkajs" ? "" : null },
    ],
  }));
}

/** Compares everything but times that the client chose. */
function assertSent(read: readonly KafkaRecord[], expected: readonly SentRecord[]): void {
  const times = expected.map(({ time }) => time);
  const comparable = read.map((record, at) =>
    times[at] === null ? { ...record, time: null } : record,
  );
  assert.deepEqual(comparable, expected);
}

async function headersOf(server: TestServer, topic: string): Promise<BatchHeader[]> {
  const log = server.agent.commitLog.partition({ topic, partition: 0 }) ?? assert.fail(topic);
  const headers: BatchHeader[] = [];
  for (let next = 0; next < log.highWatermark;) {
    for (const batch of await log.read(next, 1 << 20)) {
      headers.push(readBatchHeader(batch));
      next = batchEndOffset(batch);
    }
  }
  return headers;
}

async function ownRead(server: TestServer, topic: string): Promise<KafkaRecord[]> {
  const records: KafkaRecord[] = [];
  const inText = (bytes: Uint8Array | null): string | null =>
    bytes === null ? null : Buffer.from(bytes).toString("latin1");
  for await (const record of server.client().topic(topic).records({ from: "start" })) {
    const { offset, timestampMs: time, key, value, headers } = record;
    const pairs = headers.map((header) => ({ name: header.key, value: inText(header.value) }));
    records.push({
      partition: 0,
      offset,
      time,
      key: inText(key),
      value: inText(value),
      headers: pairs,
    });
  }
  return records;
}
