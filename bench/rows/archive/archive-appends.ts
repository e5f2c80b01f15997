import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { callsPerSecond } from "../../support/latencies.ts";
import { paced } from "../../support/pace.ts";
import { produceValues } from "../../support/produced.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs, percentile, rateOf } from "../../support/statistics.ts";
import { valueOf } from "../../support/values.ts";
import { Bucket, BUCKET_NOTE, untilArchived, withoutSeaweed } from "./bucket.ts";

const INTERVAL_MS = 1_000;
const LOOPS = 64;
const CALLS_PER_SECOND = 1_000;
const LAG_RECORDS_PER_SECOND = 50_000;
const LAG_LOOK_MS = 10;

interface Stage {
  readonly bucket: Bucket;
  readonly archiving: AgentServer;
  readonly plain: AgentServer;
  readonly quick: boolean;
}

async function run({ directory, quick }: RowContext): Promise<RowResult[]> {
  const missing = withoutSeaweed("appends with an archive");
  if (missing !== undefined) return missing;
  await using bucket = await Bucket.start();
  const settings = { archive: bucket.location("shop"), archiveInterval: INTERVAL_MS };
  await using archiving = await AgentServer.start(join(directory, "archiving"), settings);
  await using plain = await AgentServer.start(join(directory, "plain"));
  const stage = { bucket, archiving, plain, quick };
  const [calls, records] = quick ? [50_000, 1_000_000] : [150_000, 3_000_000];
  return [
    await lag(stage),
    await hanging(stage),
    await throughput(stage, `client.produce(), ${LOOPS} loops`, calls, (client) =>
      callsPerSecond(LOOPS, calls, (n) => client.produce({ value: valueOf(n) })),
    ),
    await throughput(stage, "client.producer()", records, (client) =>
      rateOf(records, () => produceValues(client, 0, records)),
    ),
  ];
}

async function throughput(
  { bucket, archiving, plain, quick }: Stage,
  name: string,
  records: number,
  rate: (client: Client) => Promise<number>,
): Promise<RowResult> {
  const round = (server: AgentServer) => async (): Promise<number> => {
    await using client = connect(server.address);
    const measured = await rate(client);
    await untilArchived(server.address);
    return measured;
  };
  const pairs = quick ? 1 : 3;
  const parts = [archiving, plain, bucket];
  const before = parts.map(({ cpuSeconds }) => cpuSeconds);
  const measured = await inPairs(pairs, round(archiving), round(plain));
  const [ours, without, store] = parts.map(({ cpuSeconds }, at) =>
    (((cpuSeconds - (before[at] ?? 0)) / records / (pairs + 1)) * 1e6).toPrecision(2),
  );
  const note =
    `${records} records of 100 B a round; ${BUCKET_NOTE}; processor time a record until it is archived: ` +
    `server ${ours} us, without an archive ${without} us, SeaweedFS and proxy ${store} us`;
  const named = { row: `${name} with an archive, against without`, unit: "records/s", note };
  return ratedAgainst(named, measured, { is: ">=", bound: 0.8 });
}

async function hanging({ bucket, archiving, quick }: Stage): Promise<RowResult> {
  const seconds = quick ? 2 : 3;
  await using client = connect(archiving.address);
  const p99 = async (): Promise<number> => {
    const times: Promise<number>[] = [];
    await paced(CALLS_PER_SECOND, seconds, (n) => {
      const startMs = performance.now();
      times.push(client.produce({ value: valueOf(n) }).then(() => performance.now() - startMs));
    });
    return percentile(await Promise.all(times), 0.99);
  };
  const working = async (): Promise<number> => {
    await untilArchived(archiving.address);
    return p99();
  };
  const measured = await inPairs(quick ? 1 : 5, () => bucket.hanging(p99), working);
  const note = `${CALLS_PER_SECOND} calls of produce() a second for ${seconds} s; the limit is the same server while the store answers`;
  const named = { row: "append p99 while the store hangs", unit: "ms", note };
  return ratedAgainst(named, measured, { is: "<=", bound: 1.1 });
}

async function lag({ archiving, quick }: Stage): Promise<RowResult> {
  const seconds = quick ? 6 : 30;
  await using client = connect(archiving.address);
  await using operator = new ClusterClient(archiving.address);
  await using producer = client.producer();
  await untilArchived(archiving.address);
  const load = { isRunning: true };
  const sent = paced(LAG_RECORDS_PER_SECOND, seconds, (n) => {
    producer.trySend({ value: valueOf(n) });
  }).finally(() => (load.isRunning = false));
  const lags: number[] = [];
  const waiting: { readonly index: number; readonly atMs: number }[] = [];
  while (load.isRunning || waiting.length > 0) {
    const { commitIndex, archive } = await operator.ask("GetStatus", {});
    const atMs = performance.now();
    if (load.isRunning) waiting.push({ index: commitIndex, atMs });
    while ((waiting[0]?.index ?? Infinity) <= (archive?.archivedIndex ?? 0)) {
      lags.push(atMs - (waiting.shift()?.atMs ?? 0));
    }
    await sleep(LAG_LOOK_MS);
  }
  await sent;
  const value = percentile(lags, 0.99);
  const note =
    `${LAG_RECORDS_PER_SECOND} records of 100 B a second for ${seconds} s; from a commit until the status shows it as ` +
    `archived, read every ${LAG_LOOK_MS} ms; the limit is archive-interval; ${BUCKET_NOTE}`;
  const measured = { value, limit: INTERVAL_MS, ratio: value / INTERVAL_MS };
  const named = { row: "lag of the archive, p99", unit: "ms", note };
  return ratedAgainst(named, measured, { is: "<=", bound: 1.5 });
}

export const row: Row = { run };
