/** With `feature-level-max: 7`, nothing that this version stores ends the rollback to 0.7.0. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import kafkajs from "kafkajs";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import {
  appendClicks,
  assertClicks,
  CLICK_PARTITIONS,
  CLICKS_PER_SEGMENT,
  SORT_FLAGS,
  SORTED_SEGMENT_BYTES,
  sortedPacksIn,
  sortedSegmentsIn,
} from "../../fixtures/level-7.ts";
import { packed } from "../../support/compressed.ts";
import { KafkaClient } from "../../support/kafka-client.ts";
import { makeFolder, runProgram } from "../../support/program.ts";
import { CLICKS, valuesIn } from "../../support/stored-state.ts";
import { until } from "../kafka/tools/until.ts";
import { AgentProcess, MAIN } from "../support/agent.ts";
import type { AgentProcessOptions } from "../support/agent.ts";
import { tieringAt, untilArchivedAt } from "../support/archived.ts";
import { COMPACTION_FLAGS, FREQUENT_ROUNDS } from "../support/compaction.ts";
import { installRelease } from "./upgrade.ts";

const GROUP = "workers";
const ONCE = { attempts: 1, follow: false, onError: () => undefined };
const LATER = { delayMs: 3_600_000, id: "reminder", dedupeId: "reminder" };
/** The jobs in the order of their offsets, and their states after `useJobs`. */
const JOBS = { good: "finished", bad: "dead", retried: "finished", waiting: "waiting" };
const DOCUMENT = "document".repeat(400_000);
const CLICK_COUNT = 2 * CLICKS_PER_SEGMENT;

async function withServer(
  options: AgentProcessOptions,
  work: (client: Client, server: AgentProcess) => Promise<void>,
): Promise<void> {
  await using server = new AgentProcess(options);
  await using client = connect(await server.ready);
  await server.explain(() => work(client, server));
  await client.close();
  server.signal("SIGTERM");
  assert.equal(await server.ended, 0);
}

function kafkaAddressOf({ stderr }: AgentProcess): string {
  return /Kafka clients connect to (\S+:\d+)/.exec(stderr)?.[1] ?? assert.fail();
}

/** Without the setting, the delay would raise the level to 8. */
async function useJobs(client: Client): Promise<void> {
  const jobs = client.topic("jobs");
  await client.createGroup(GROUP, { topic: "jobs" });
  for (const value of ["good", "bad", "retried"]) await jobs.produce({ value });
  await jobs.consumer(GROUP, ONCE).run((job) => {
    job.progress({ percent: 50 });
    if (job.text() !== "good") job.reject("it has failed");
  });
  assert.ok(await jobs.retryJob(GROUP, { offset: 2 }));
  await jobs.consumer(GROUP, ONCE).run(() => undefined);
  await jobs.produce({ value: "waiting" });
  await jobs.produce({ value: "later" }, LATER);
}

async function assertLevel8IsRejected(client: Client): Promise<void> {
  const jobs = client.topic("jobs");
  for (const use of [
    () => jobs.produce({ value: "job" }, { jobId: "a" }),
    () => jobs.cancelJob(GROUP, { offset: 3 }),
    () => client.createTopic("urgent", { priorities: true }),
    () => client.changeTopic("jobs", { backlogBytesMax: 1_000_000 }),
    () => client.setQuota({ user: "ann", producerByteRate: 1_000_000 }),
  ]) {
    await assert.rejects(use, /feature-level-max/);
  }
}

/** A Kafka group leaves without a commit. Without the setting, its hold on the jobs would raise the level to 8. */
async function holdJobs(address: string): Promise<void> {
  const kafka = new kafkajs.Kafka({ brokers: [address], logLevel: kafkajs.logLevel.NOTHING });
  const consumer = kafka.consumer({ groupId: "billing", maxWaitTimeInMs: 50 });
  try {
    await consumer.subscribe({ topic: "jobs", fromBeginning: true });
    await consumer.run({ autoCommit: false, eachMessage: () => Promise.resolve() });
  } finally {
    await consumer.disconnect();
  }
}

/** Stores a record above the topic's limit in a gzip batch, with an erased neighbour, and in a compacted copy. */
async function storeDocuments(client: Client, address: string): Promise<void> {
  const key = Buffer.from("key");
  const records = ["old", DOCUMENT].map((value) => ({ key, value: Buffer.from(value) }));
  await client.createTopic("documents");
  await client.createTopic("latest", {
    settings: { ...FREQUENT_ROUNDS, "cleanup.policy": "compact" },
  });
  for (const name of ["documents", "latest"]) {
    await client.topic(name).produceBatches([packed(records, "gzip")], 0);
  }
  await using operator = new ClusterClient(address);
  await operator.ask("EraseRecords", { log: "documents", partition: 0, from: 0, to: 1 });
  await until(
    "the topic is compacted",
    async () => (await valuesIn(client, "latest")).length === 1 || undefined,
  );
}

/** Leaves sorted chunks, which have a copy of their metadata, in cold segments, local segments and packs. */
async function sortAndEvict(
  client: Client,
  server: AgentProcess,
  dataDir: string,
  archive: string,
): Promise<void> {
  using kafka = await KafkaClient.open(kafkaAddressOf(server));
  await client.createTopic(CLICKS, { partitions: CLICK_PARTITIONS });
  const fill = () =>
    client
      .topic("filler", { create: true })
      .produce({ value: new Uint8Array(SORTED_SEGMENT_BYTES) });
  const sort = async (from: number, to: number): Promise<number> => {
    const { commitIndex } = await client.status();
    await fill();
    for (let offset = from; offset < to; offset++) await appendClicks(kafka, offset);
    await fill();
    return until("a segment and a pack are sorted", async () => {
      const isNew = (first: number): boolean => first > commitIndex;
      const first = sortedSegmentsIn(dataDir).find(isNew);
      return (await sortedPacksIn(archive)).some(isNew) ? first : undefined;
    });
  };
  const first = await sort(0, CLICK_COUNT / 2);
  await until("the sorted segment is cold", async () => {
    await fill();
    return !sortedSegmentsIn(dataDir).includes(first) || undefined;
  });
  await sort(CLICK_COUNT / 2, CLICK_COUNT);
}

/** Checks the stored state, and that the jobs can be continued. */
async function assertContinues(client: Client): Promise<void> {
  await assertClicks(client, CLICK_COUNT);
  for (const [name, expected] of Object.entries({ documents: [false, true], latest: [true] })) {
    const values = await valuesIn(client, name);
    assert.deepEqual(
      values.map((value) => value === DOCUMENT),
      expected,
    );
    assert.ok(!values.includes("old"));
  }
  const jobs = client.topic("jobs");
  for (const [offset, state] of Object.values(JOBS).entries()) {
    assert.equal((await jobs.jobState(GROUP, { offset })).state, state, `job ${offset}`);
  }
  assert.equal((await client.delayed("jobs")).count, 1);
  assert.equal((await jobs.produce({ value: "later" }, LATER)).duplicate, true);
  await client.redriveGroup(GROUP);
  const handled: string[] = [];
  await jobs.consumer(GROUP, ONCE).run((job) => void handled.push(job.text()));
  assert.deepEqual(handled.sort(), ["bad", "waiting"]);
}

test("0.7.0 opens the directory and the archive of a server with feature-level-max 7", async (t) => {
  const folder = makeFolder(t);
  const { main } = installRelease(folder, "0.7.0");
  const dataDir = join(folder, "data");
  const archive = join(folder, "archive");
  const restored = join(folder, "restored");
  const shared = [...SORT_FLAGS, "--archive", archive, "--kafka-port", "auto"];
  const tiered = [...shared, "--local-bytes", `${8 * SORTED_SEGMENT_BYTES}`];
  const held = ["--feature-level-max", "7", "--topic-keep-unfinished", "--kafka-group-delay", "0"];

  // A take-over stores a lineage in the log, and the first owner in the archive.
  const lost = { dataDir: join(folder, "lost"), flags: [...shared, ...held] };
  await withServer(lost, async (client, server) => {
    await client.createTopic("jobs");
    await untilArchivedAt(await server.ready);
  });
  runProgram(process.execPath, [MAIN, "restore", archive, "--data-dir", dataDir, "--take-over"]);

  const flags = [...tiered, ...held, ...COMPACTION_FLAGS];
  await withServer({ dataDir, flags }, async (client, server) => {
    const address = await server.ready;
    await useJobs(client);
    await assertLevel8IsRejected(client);
    await holdJobs(kafkaAddressOf(server));
    await storeDocuments(client, address);
    await sortAndEvict(client, server, dataDir, archive);
    await untilArchivedAt(address);
    assert.equal((await client.status()).featureLevel, 7);
  });

  runProgram(process.execPath, [main, "archive", "verify", archive]);
  runProgram(process.execPath, [main, "restore", archive, "--data-dir", restored]);
  await withServer({ dataDir: restored, main }, assertContinues);

  runProgram(process.execPath, [main, "log", "verify", dataDir]);
  await withServer({ dataDir, main, flags: tiered }, async (client, server) => {
    const address = await server.ready;
    await assertContinues(client);
    const { fetches, lostSegments } = await tieringAt(address);
    assert.deepEqual([fetches > 0, lostSegments], [true, 0]);
    await untilArchivedAt(address);
  });
});
