import { connect } from "../../../src/clients/node/index.ts";
import type { Client, WholeTopic } from "../../../src/clients/node/index.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs } from "../../support/statistics.ts";
import { Usage } from "../../support/usage.ts";
import { valueOf } from "../../support/values.ts";

const RECORDS = 10_240;
const WIDE = 1_024;
const NARROW = 32;
/** In each round: a single read is too short to measure. */
const READS = 10;

/** Reads the same records from a topic with many partitions, and from one with few. */
async function run(context: RowContext): Promise<RowResult[]> {
  await using server = await AgentServer.start(context.directory);
  await using client = connect(server.address);
  const wide = await filled(client, WIDE);
  const narrow = await filled(client, NARROW);
  const ofWide = new Usage(server);
  const ofNarrow = new Usage(server);
  const measured = await inPairs(
    pairsOf(context),
    () => readMs(wide, ofWide),
    () => readMs(narrow, ofNarrow),
  );
  const named = {
    row: `records() of ${WIDE} partitions, CPU time`,
    unit: "ms",
    note:
      `of the client, for ${RECORDS} records; the limit is ${NARROW} partitions; ` +
      `a record, client + server: ${String(ofWide)}, the limit ${String(ofNarrow)}`,
  };
  return [ratedAgainst(named, measured, { is: "<=", bound: 1.5 })];
}

async function filled(client: Client, partitions: number): Promise<WholeTopic> {
  await client.createTopic(`of-${partitions}`, { partitions });
  const topic = client.topic(`of-${partitions}`, { partition: "all" });
  await using producer = topic.producer();
  for (let n = 0; n < RECORDS; n++) await producer.send({ key: `k${n}`, value: valueOf(n) });
  return topic;
}

/** The processor time of this process for one read. */
async function readMs(topic: WholeTopic, usage: Usage): Promise<number> {
  const before = process.cpuUsage();
  await usage.rate(READS * RECORDS, async () => {
    for (let read = 0; read < READS; read++) {
      let count = 0;
      for await (const { value } of topic.records()) if (value !== null) count += 1;
      if (count !== RECORDS) throw new Error(`${count} records were read, not ${RECORDS}`);
    }
  });
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1_000 / READS;
}

export const row: Row = { run };
