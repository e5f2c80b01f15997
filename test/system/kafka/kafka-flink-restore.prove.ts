import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { connect } from "../../../src/clients/node/index.ts";
import { LIST_TRANSACTIONS } from "../../../src/protocols/kafka/messages/index.ts";
import { RawProducer } from "../../kafka/raw-producer.ts";
import { inFolder } from "../../prove/folder.ts";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { KafkaClient } from "../../support/kafka-client.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { classPath, FLINK } from "./tools/install.ts";
import { JavaProcess, withOutput } from "./tools/java.ts";
import { until } from "./tools/until.ts";

const SUBTASKS = 50;

/** The ids that other clients use while the job is down. */
interface Load {
  readonly ids: number;
  readonly usesPerId: number;
  readonly idOf: (subtask: number, checkpoint: number) => string;
  /** Whether the stopped job loses its ids, so that its repeated commit is fenced. */
  readonly evicts: boolean;
}

const LOADS: readonly Load[] = [
  { ids: 50_000, usesPerId: 1, idOf: (subtask, at) => `clicks-${subtask}-${at}`, evicts: false },
  // Flink initializes its first id twice, so only reused ids evict it. Long ones fill the table sooner.
  {
    ids: 4_500,
    usesPerId: 2,
    idOf: (subtask, at) => `${at}.${subtask}-0-1`.padStart(512, "x"),
    evicts: true,
  },
];

/** Returns whether the ids of Flink's job were evicted. */
async function useIds(address: string, { ids, usesPerId, idOf }: Load): Promise<boolean> {
  const subtasks = Array.from({ length: SUBTASKS }, async (_, subtask) => {
    using kafka = await KafkaClient.open(address);
    for (let at = 0; at < ids / SUBTASKS; at++) {
      for (let use = 0; use < usesPerId; use++) await RawProducer.start(kafka, idOf(subtask, at));
    }
  });
  await Promise.all(subtasks);
  using kafka = await KafkaClient.open(address);
  const request = { stateFilters: ["CompleteCommit"] };
  const { errorCode, transactionStates } = await kafka.ask(LIST_TRANSACTIONS, 0, request);
  assert.equal(errorCode, 0);
  return transactionStates.length === 0;
}

function lastCheckpointIn(folder: string): string {
  const complete = readdirSync(folder, { recursive: true, encoding: "utf8" })
    .filter((path) => basename(path) === "_metadata")
    .sort(new Intl.Collator("en", { numeric: true }).compare);
  return join(folder, dirname(complete.at(-1) ?? assert.fail("there is no checkpoint")));
}

async function run(folder: string, load: Load): Promise<Figures> {
  const path = await classPath(FLINK);
  const flags = ["--kafka-transaction-timeout-max", "1h"];
  await using cluster = await ClusterProcesses.start({ folder, flags, count: 1, hasKafka: true });
  await using client = connect(cluster.addresses.join(","));
  for (const name of ["input", "output"]) await client.createTopic(name);
  const checkpoints = join(folder, "checkpoints");
  const args = [
    cluster.kafkaAddresses,
    `execution.checkpointing.dir=${pathToFileURL(checkpoints).href}`,
  ];
  const sent: string[] = [];
  /** Runs the job until it has committed a new record. Input keeps coming, so that its last checkpoint has a transaction. */
  const runJob = async (...settings: string[]): Promise<string> => {
    await using flink = new JavaProcess({
      classPath: path,
      main: "Copy",
      args: [...args, ...settings],
      folder,
    });
    const countBefore = sent.length;
    const copied = await withOutput([flink], () =>
      until("a new record is committed", async () => {
        const value = String(sent.length);
        sent.push(value);
        await client.topic("input").produce({ value });
        const values: string[] = [];
        for await (const record of client
          .topic("output")
          .records({ onIncomplete: () => undefined })) {
          values.push(record.text());
        }
        return values.length > countBefore ? values : undefined;
      }),
    );
    assert.deepEqual(copied, sent.slice(0, copied.length));
    return flink.said;
  };
  await runJob();
  assert.equal(await useIds(cluster.kafkaAddresses, load), load.evicts);
  const output = await runJob(
    `execution.state-recovery.path=${pathToFileURL(lastCheckpointIn(checkpoints)).href}`,
  );
  assert.equal(output.includes("ProducerFencedException"), load.evicts, output);
  return { [load.evicts ? "evictingIds" : "ids"]: load.ids };
}

export const proof: Proof = {
  name: "kafka-flink-restore",
  title:
    "Flink restores an exactly-once checkpoint after other jobs have filled the table of transactional ids",
  parts: LOADS.length,
  run: (part) => inFolder((folder) => run(folder, LOADS[part] ?? assert.fail())),
  summary: (parts) =>
    `exact copies after ${total(parts, "ids")} ids of one job, and after ${total(parts, "evictingIds")} ids of many jobs had evicted its own`,
};
