import { readdirSync } from "node:fs";
import type { Client } from "../../../src/clients/node/index.ts";
import { only } from "../../support/cluster.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { VALUE_POOL } from "../../support/values.ts";
import { measure } from "./measure.ts";
import type { Round, Work } from "./measure.ts";

const SEGMENT_BYTES = 32 * 2 ** 20;
/** The default of Kafka's Java client. */
const BATCH_BYTES = 16 * 1024;
const RECORD = { value: Buffer.concat(VALUE_POOL.slice(0, 10)) };
/** Two neighbours then fit into one segment. */
const KEPT = { records: 2, of: 5 } as const;
/** The active segment and the one before it are never merged. */
const LEFT_SEGMENTS = 2;

function run(context: RowContext): Promise<RowResult[]> {
  const segments = context.quick ? 4 : 14;
  return measure(context, {
    name: "merges",
    note: `${segments} segments of 32 MiB with batches of 16 KiB of two topics in turn, after the deletion of the topic with three fifths of them; for a GB of the segments before`,
    rounds: { appends: 2, alone: 2 },
    begin: (round) => begin(round, segments),
  });
}

async function begin(round: Round, segments: number): Promise<Work> {
  const server = await round.startServer({ segmentBytes: SEGMENT_BYTES });
  const countSegments = (): number =>
    readdirSync(round.directory, { recursive: true, encoding: "utf8" }).filter(
      (name) => name.startsWith("working") && name.endsWith(".log"),
    ).length;
  await using client = only(server);
  await allowMerges(client);
  await fill(client, () => countSegments() >= segments + LEFT_SEGMENTS);
  await round.beforeWork(server);
  await client.deleteTopic("deleted");
  // A rewrite would leave the number of segments as it is.
  const isMerged = (): boolean => countSegments() <= segments / 2 + LEFT_SEGMENTS;
  return {
    server,
    doneBytes: () => Promise.resolve(isMerged() ? segments * SEGMENT_BYTES : undefined),
  };
}

/** A new log would rewrite its first segments, until the leader has raised the feature level. Such a schedule raises it. */
async function allowMerges(client: Client): Promise<void> {
  await client.createTopic("level");
  await client.topic("level").produce(RECORD, { id: "level", cron: "0 0 1 1 *", overlap: "skip" });
  await client.deleteTopic("level");
}

async function fill(client: Client, isFull: () => boolean): Promise<void> {
  await using producer = client.producer({ batchBytesMax: BATCH_BYTES });
  while (!isFull()) {
    for (let n = 0; n < SEGMENT_BYTES / 8 / RECORD.value.length; n++) {
      const topic = n % KEPT.of < KEPT.records ? "kept" : "deleted";
      await producer.send(RECORD, { topic, create: true });
    }
  }
  await producer.flush();
}

export const row: Row = { run };
