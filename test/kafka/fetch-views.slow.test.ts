/** After random operations, a session and a reused connection show the same as a full fetch on a new connection. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { below, chance, encodeBatch, seededRandom } from "../../src/base/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { startWithLongFetches } from "../../src/clients/test-server/testing/long-fetches.ts";
import { DELETE_RECORDS } from "../../src/protocols/kafka/messages/index.ts";
import { SharedWindows } from "../../src/storage/log/read/shared-windows.ts";
import { disableFetchDeadline } from "../support/fetch-deadline.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { until } from "../support/until.ts";
import { BY_ID, BY_NAME, pluck, produce, RawConsumer, topicIdOf } from "./raw-consumer.ts";
import type { Partitions } from "./raw-consumer.ts";
import { RawProducer } from "./raw-producer.ts";
import { deletion } from "./reference/ask-records.ts";

const SEEDS = [1, 2, 3, 4];
const STEPS = 250;
const PLACES = [
  ["default", 0],
  ["plain", 0],
  ["plain", 1],
  ["recreated", 0],
  ["transactions", 0],
] as const;
const NO_RECORDS = { records: Buffer.alloc(0), nextOffset: undefined };

/** The same positions in a session and on a connection without one. */
class Views implements Disposable {
  readonly #connect: () => Promise<RawConsumer>;
  readonly #session: RawConsumer;
  readonly #reused: RawConsumer;
  readonly #offsets = new Map<string, number>();
  /** Since the last fetch: the new offsets, and undefined for forgotten partitions. */
  readonly changes = new Map<string, number | undefined>();
  last: Partitions = {};
  isolationLevel = 0;

  private constructor(
    connect: () => Promise<RawConsumer>,
    session: RawConsumer,
    reused: RawConsumer,
  ) {
    this.#connect = connect;
    this.#session = session;
    this.#reused = reused;
  }

  static async open(address: string, version: number): Promise<Views> {
    const connect = async (usesSession = false): Promise<RawConsumer> =>
      Object.assign(new RawConsumer(await KafkaClient.open(address), usesSession), { version });
    return new Views(connect, await connect(true), await connect());
  }

  async compare(): Promise<void> {
    const listed: Record<string, number> = {};
    const forget: string[] = [];
    for (const [key, offset] of this.changes) {
      if (offset !== undefined) this.#offsets.set(key, (listed[key] = offset));
      else if (this.#offsets.delete(key)) forget.push(key);
    }
    this.changes.clear();
    const options = { forget, isolationLevel: this.isolationLevel };
    using fresh = await this.#connect();
    const expected = await fresh.fetch(Object.fromEntries(this.#offsets), options);
    assert.deepEqual(await this.#reused.fetch(listed, options), expected);
    // The session must send exactly what its client cannot know from earlier responses.
    const news = Object.entries(expected).filter(
      ([key, now]) =>
        now.errorCode !== 0 || !isDeepStrictEqual(now, { ...this.last[key], ...NO_RECORDS }),
    );
    assert.deepEqual(await this.#session.fetch(listed, options), Object.fromEntries(news));
    this.last = expected;
  }

  /** Moves each offset past the last records. */
  advance(): void {
    for (const [key, offset] of Object.entries(pluck(this.last, "nextOffset"))) {
      this.changes.set(key, offset);
    }
  }

  [Symbol.dispose](): void {
    this.#session[Symbol.dispose]();
    this.#reused[Symbol.dispose]();
  }
}

for (const seed of SEEDS) {
  const version = seed % 2 === 0 ? BY_ID : BY_NAME;
  test(`all views agree after random operations (seed ${seed}, version ${version})`, async (t) => {
    // A read may end with a cached window. The read-ahead of one view would then give the next view more records.
    t.mock.method(SharedWindows.prototype, "isWorthLoading", () => false);
    disableFetchDeadline(t);
    const random = seededRandom(seed);
    const plain = { name: "plain", partitions: 2, settings: { "erased.records": "skip" } };
    await using server = await startWithLongFetches({
      topics: [plain, "recreated", "transactions"],
    });
    using client = await KafkaClient.open(server.kafka);
    using views = await Views.open(server.kafka, version);
    const operator = new ClusterClient(server.address);
    t.after(() => operator.close());
    const admin = server.client();
    const producer = await RawProducer.start(client, "producer", "transactions");
    let isInTransaction = false;
    for (let step = 0; step < STEPS; step++) {
      const [topic, partition] = PLACES[below(random, PLACES.length)] ?? assert.fail();
      const key = `${version === BY_ID ? await topicIdOf(client, topic) : topic}/${partition}`;
      const log = admin.topic(topic, { partition });
      const { lowest, next: highWatermark } = await log.offsets();
      const append = (): Promise<void> => produce(client, `${topic}/${partition}`);
      const operations: Readonly<Record<string, () => unknown>> = {
        append,
        appendTwice: () => append().then(append),
        seek: () => views.changes.set(key, below(random, highWatermark + 2)),
        seekToEnd: () => views.changes.set(key, highWatermark),
        forget: () => chance(random, 0.3) && views.changes.set(key, undefined),
        switchIsolation: () => (views.isolationLevel = 1 - views.isolationLevel),
        deleteRecords: () => client.ask(DELETE_RECORDS, 2, deletion(topic, lowest + 1, partition)),
        erase: () =>
          lowest < highWatermark &&
          operator.ask("EraseRecords", {
            log: topic,
            partition,
            from: highWatermark - 1,
            to: highWatermark,
          }),
        transact: async () => {
          isInTransaction = !isInTransaction;
          if (isInTransaction) await producer.send("value");
          else assert.equal(await producer.end(chance(random, 0.5) ? "commit" : "abort"), 0);
        },
        recreate: async () => {
          if (topic !== "recreated") return;
          await admin.deleteTopic(topic);
          if (chance(random, 0.5)) await views.compare();
          await admin.createTopic(topic);
        },
      };
      const all = Object.values(operations);
      await all[below(random, all.length)]?.();
      if (chance(random, 0.3)) continue;
      await views.compare();
      if (chance(random, 0.8)) views.advance();
    }
  });
}

test("all views agree after an idle partition is compacted", async () => {
  await using server = await startWithLongFetches({ topics: ["a"] });
  using client = await KafkaClient.open(server.kafka);
  using views = await Views.open(server.kafka, BY_NAME);
  const record = { key: Buffer.from("key"), value: Buffer.from("value") };
  for (let at = 0; at < 3; at++) {
    await produce(client, "a/0", encodeBatch([record], { nowMs: server.now() }));
  }
  const settings = {
    "cleanup.policy": "compact",
    "segment.ms": "1000",
    "min.compaction.lag.ms": "600000",
  };
  await server.client().changeTopic("a", { settings });
  views.changes.set("a/0", 3);
  await views.compare();
  assert.equal((await server.records("a")).length, 3);
  await server.advance(700_000);
  await until(async () => (await server.records("a")).length === 1);
  await views.compare();
  views.changes.set("a/0", 0);
  await views.compare();
});
