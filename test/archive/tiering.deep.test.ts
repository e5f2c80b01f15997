/** All readers of one server with cold records, while its store answers, hangs and fails. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "../../src/base/index.ts";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import { KAFKA_ERROR } from "../../src/protocols/kafka/errors.ts";
import { LIST_OFFSETS } from "../../src/protocols/kafka/messages/index.ts";
import { recordReadsMax, searchesMax } from "../../src/server/service/limits.ts";
import { DirectoryStore } from "../../src/storage/archive/stores/directory-store.ts";
import { pluck, RawConsumer, WAITING } from "../kafka/raw-consumer.ts";
import { ArchivedServers } from "../support/archived-server.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { digestBy, fetchOnce, READERS } from "./readers.ts";
import type { ReaderName } from "./readers.ts";
import { until } from "../support/until.ts";

const SETTINGS = {
  segmentBytes: 16_384,
  localBytes: 131_072,
  kafkaPort: "auto",
  fsync: "relaxed",
} as const;
const RECORDS = 60;
const NAMES = Object.keys(READERS) as ReaderName[];

test("local-bytes needs an archive and eight segments", async (t) => {
  const servers = new ArchivedServers(t);
  await assert.rejects(servers.start("data", { ...SETTINGS, archive: "" }), /without --archive/);
  await assert.rejects(servers.start("data", { ...SETTINGS, localBytes: 131_071 }), /8 segments/);
});

test("cold records", async (t) => {
  const servers = new ArchivedServers(t);
  let agent = await servers.start("data", { ...SETTINGS, localBytes: 0 });
  let beforeDownload: (() => Promise<unknown>) | undefined;
  const get = Reflect.get(DirectoryStore.prototype, "get");
  t.mock.method(
    DirectoryStore.prototype,
    "get",
    async function (this: DirectoryStore, ...args: Parameters<typeof get>) {
      if (args[0].startsWith("packs/")) await beforeDownload?.();
      return get.apply(this, args);
    },
  );
  /** Afterwards, no record is in memory. */
  const restart = async (): Promise<void> => {
    await agent.close();
    agent = await servers.start("data", SETTINGS);
  };
  const http = (path: string, init?: RequestInit): Promise<Response> =>
    fetch(`http://${agent.rpcAddress}${path}`, init);
  const readsOverHttp = (): Promise<Response>[] => [
    ...["", "&follow=true", "&partition=all", "&partition=all&follow=true"].flatMap((query) => [
      http(`/v1/records?topic=old${query}`),
      http(`/v1/records?topic=old${query}`, { headers: { accept: "text/event-stream" } }),
    ]),
    http("/v1/search?topic=old", { method: "POST", body: "{}" }),
  ];
  const append = async (topic: string, count: number): Promise<void> => {
    await using client = connect(agent.rpcAddress);
    await client.createTopic(topic);
    for (let n = 0; n < count; n++) {
      await client
        .topic(topic)
        .produce({ key: `key-${n}`, value: `${n}`.padEnd(4_000), timestampMs: 1_000 + n });
    }
  };
  await append("old", RECORDS);
  await append("ballast", RECORDS);
  const whole = await digestBy("grpc", agent, "old");
  assert.equal(whole.count, RECORDS);
  await restart();
  await until(() => agent.replica.log.tiering.status.coldBytes > 1.3 * RECORDS * 4_000);

  for (const name of NAMES) {
    await t.test(`are the same for the reader ${name}`, async () => {
      await restart();
      assert.deepEqual(await digestBy(name, agent, "old"), whole);
      assert.ok(agent.replica.log.tiering.status.fetches > 0);
    });
  }

  await t.test("are found by time, and their fetches are shown", async () => {
    await restart();
    using kafka = await KafkaClient.open(agent.kafkaAddress ?? "");
    const topics = [{ name: "old", partitions: [{ partitionIndex: 0, timestamp: 1_040 }] }];
    const answer = await kafka.ask(LIST_OFFSETS, 2, { replicaId: -1, topics });
    assert.equal(answer.topics[0]?.partitions[0]?.offset, 40);
    assert.match(
      await (await http("/metrics")).text(),
      /^proglog_tiering_fetched_bytes_total [1-9]/m,
    );
    assert.match(await (await http("/v1/status")).text(), /"cold_bytes": ?[1-9]/);
    await restart();
    assert.match(
      await (await http("/v1/offsets?topic=old&timestamp_ms=1")).text(),
      /"at_timestamp": ?0/,
    );
  });

  await t.test("leave all slots to local reads while the store hangs", async () => {
    await append("new", 2);
    await restart();
    let answer = (): void => undefined;
    const answered = new Promise<void>((resolve) => (answer = resolve));
    beforeDownload = () => answered;
    await using client = connect(agent.rpcAddress, {
      timeoutMs: 120_000,
    });
    const offsets = Array.from({ length: recordReadsMax + 1 }, (_, n) => n);
    const waiting = Promise.all([
      ...offsets.map(async (n) =>
        assert.equal((await client.topic("old").read(n)).keyText(), `key-${n}`),
      ),
      ...offsets.map(async (n) =>
        assert.match(
          await (await http(`/v1/records?topic=old&offset=${n}&limit=1`)).text(),
          /"key-/,
        ),
      ),
      ...offsets
        .slice(0, searchesMax)
        .flatMap(() => [
          http("/v1/search?topic=old", { method: "POST", body: "{}" }).then(async (page) =>
            assert.match(await page.text(), /"key-/),
          ),
          digestBy("consumer", agent, "old").then((found) => assert.deepEqual(found, whole)),
        ]),
    ]);
    try {
      for (const name of NAMES) assert.equal((await digestBy(name, agent, "new")).count, 2);
      await client.topic("new").read(0);
      using kafka = await KafkaClient.open(agent.kafkaAddress ?? "");
      const both = await fetchOnce(kafka, { old: 0, new: 0 }, 60_000);
      assert.deepEqual(
        both.map(({ errorCode, batches }) => [errorCode, batches.length > 0]),
        [
          [0, false],
          [0, true],
        ],
      );
    } finally {
      answer();
    }
    await waiting;
  });

  await t.test(
    "are unavailable while the store fails, and use no attempt of a consumer",
    async () => {
      await restart();
      beforeDownload = () => Promise.reject(new ProglogError("UNAVAILABLE", "the store is down"));
      await using client = connect(agent.rpcAddress);
      const attempts: number[] = [];
      const consumer = client.topic("old").consumer("patient", { follow: false, attempts: 1 });
      const consumed = consumer.run(({ attempt }) => void attempts.push(attempt));
      const retried = digestBy("grpc", agent, "old");
      using kafka = await KafkaClient.open(agent.kafkaAddress ?? "");
      await Promise.all([
        until(
          async () =>
            (await fetchOnce(kafka, { old: 0 }, 500))[0]?.errorCode === KAFKA_ERROR.storageError,
        ),
        ...readsOverHttp().map(async (asked) => {
          const answer = await asked;
          assert.equal(answer.status, 503, answer.url);
          assert.match(await answer.text(), /UNAVAILABLE/);
        }),
      ]).finally(() => (beforeDownload = undefined));
      await consumed;
      assert.deepEqual(attempts, Array<number>(RECORDS).fill(1));
      assert.deepEqual(await retried, whole);
    },
  );

  await t.test("reach a fetch session that does not list their partition again", async () => {
    await restart();
    // On a slow machine, the consumers above write enough state to evict the topic "new".
    await append("local", 1);
    let release = (): void => undefined;
    const released = new Promise<void>((resolve) => (release = resolve));
    beforeDownload = () => released;
    using consumer = new RawConsumer(await KafkaClient.open(agent.kafkaAddress ?? ""));
    const first = await consumer.fetch({ "old/0": 0, "local/0": 0 }, WAITING).finally(release);
    assert.deepEqual(pluck(first, "nextOffset"), { "local/0": 1 });
    assert.notEqual(consumer.sessionId, 0);
    let offsets = pluck(first, "nextOffset");
    for (let fetches = 0; offsets["old/0"] !== RECORDS; fetches++) {
      assert.ok(fetches < RECORDS);
      offsets = pluck(await consumer.fetch(offsets, WAITING), "nextOffset");
      assert.deepEqual(Object.keys(offsets), ["old/0"]);
    }
  });

  await t.test("are erased by their key", async () => {
    await restart();
    await using operator = new ClusterClient(agent.rpcAddress, { log: "old" });
    assert.equal((await operator.ask("EraseKey", { key: "key-7" })).records, 1);
    assert.equal((await digestBy("grpc", agent, "old")).count, RECORDS - 1);
  });
});
