import { setTimeout as sleep } from "node:timers/promises";
import type { Client } from "../../../src/clients/node/index.ts";
import { only } from "../../support/cluster.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import type { AgentServer } from "../../support/servers.ts";
import { valueOf } from "../../support/values.ts";
import { measure } from "./measure.ts";
import type { Round, Work } from "./measure.ts";

const TOPIC = "keyed";
const RECORDS_PER_KEY = 3;
const KEY_BYTES = 10;
const VALUE_BYTES = 80;
/** How often the server looks for a due round. */
const INTERVAL_MS = 250;
/** Younger records get no round. */
const SEGMENT_MS = 100;

function run(context: RowContext): Promise<RowResult[]> {
  const records = context.quick ? 900_000 : 2_400_000;
  return measure(context, {
    name: "compaction",
    note: `a round with the default limits over ${records} records of 90 B in one partition, ${RECORDS_PER_KEY} for each key; for a GB of the partition before it`,
    rounds: { appends: 2, alone: 2 },
    begin: (round) => begin(round, records),
  });
}

async function begin({ startServer, beforeWork }: Round, records: number): Promise<Work> {
  const server = await startServer({ compactionInterval: INTERVAL_MS });
  await using client = only(server);
  await client.createTopic(TOPIC, { settings: { "segment.ms": `${SEGMENT_MS}` } });
  await fill(client, records);
  const [before] = (await client.describeTopic(TOPIC)).partitions;
  await beforeWork(server);
  await client.changeTopic(TOPIC, {
    settings: { "segment.ms": `${SEGMENT_MS}`, "cleanup.policy": "compact" },
  });
  return {
    server,
    doneBytes: async () => ((await isCompacted(server, records)) ? before?.sizeBytes : undefined),
  };
}

async function fill(client: Client, records: number): Promise<void> {
  await using producer = client.topic(TOPIC).producer();
  for (let n = 0; n < records; n++) {
    const key = String(n % (records / RECORDS_PER_KEY)).padStart(KEY_BYTES, "0");
    await producer.send({ key, value: valueOf(n).subarray(0, VALUE_BYTES) });
  }
  await producer.flush();
  await sleep(SEGMENT_MS);
}

async function isCompacted(server: AgentServer, records: number): Promise<boolean> {
  await using client = only(server);
  const [partition] = (await client.describeTopic(TOPIC)).partitions;
  return (partition?.compaction?.waitingFrom ?? 0) >= records;
}

export const row: Row = { run };
