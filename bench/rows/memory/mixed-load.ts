/** The anonymous memory of servers under a limit, while all kinds of work run together. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/clients/node/index.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { Bucket, BUCKET_NOTE, proglog, withoutSeaweed } from "../archive/bucket.ts";
import { LimitedCluster } from "./limited-cluster.ts";
import { ALLOCATOR } from "./limited-server.ts";
import { assertEvidence, runLoad, tieringFlags, writeBacklog } from "./load.ts";

const CONSUMERS = 50;
const CHECK_LIMIT_MIB = 4_096;
const SIZES = {
  whole: { segmentMiB: 128, loadMs: 300_000, restMs: 120_000 },
  quick: { segmentMiB: 32, loadMs: 70_000, restMs: 80_000 },
} as const;

export function rowFor(limitMiB: number): Row {
  return {
    run: async (context) =>
      withoutSeaweed(`mixed load in ${limitMiB} MiB`) ?? (await run(limitMiB, context)),
  };
}

async function run(limitMiB: number, { directory, quick }: RowContext): Promise<RowResult[]> {
  const { segmentMiB, loadMs, restMs } = quick ? SIZES.quick : SIZES.whole;
  await using bucket = await Bucket.start();
  await using cluster = new LimitedCluster(directory, limitMiB, tieringFlags(bucket, segmentMiB));
  await using client = await cluster.start();
  const { servers } = cluster;
  const writers = await writeBacklog(client, servers, segmentMiB);

  const { term } = await client.servers();
  const endMs = performance.now() + loadMs;
  const isOver = (): boolean => performance.now() >= endMs;
  const load = runLoad(servers, writers, { consumers: CONSUMERS, isOver });
  const backup = proglog(
    "backup",
    join(directory, "backup"),
    "--address",
    servers[0]?.address ?? "",
  );
  const work = Promise.all([load, backup]);
  await Promise.race([work, sleep(loadMs / 2)]);
  await cluster.add("d");
  const [[done]] = await Promise.all([work, cluster.untilVoters(client)]);
  await sleep(restMs);

  for (const server of servers) server.assertRunning();
  const rested = servers.map(({ anonymousMiB: value, peakMiB: limit }) => ({
    value,
    limit,
    ratio: value / limit,
  }));
  const peakMiB = Math.max(...servers.map((server) => server.peakMiB));
  await assertEvidence(servers);
  const elections = (await client.servers()).term - term;
  // The check reads from a server that was killed, and that now has larger caches.
  await servers[2]?.[Symbol.asyncDispose]();
  const restarted = await cluster.add("c", CHECK_LIMIT_MIB);
  await using reader = connect(`ipv4:${restarted.address}`);
  const lost = await writers.countLost(reader);
  if (lost > 0) throw new Error(`${lost} acknowledged records are missing`);
  const each = rested.map(({ limit, value }) => `${limit.toFixed(0)} to ${value.toFixed(0)}`);
  const note = `${done}; ${elections} elections; no record is missing; ${ALLOCATOR.name}; ${BUCKET_NOTE}`;
  return [
    ratedAgainst(
      { row: `mixed load in ${limitMiB} MiB, peak anonymous memory`, unit: "MiB", note },
      { value: peakMiB, limit: limitMiB, ratio: peakMiB / limitMiB },
      { is: "<", bound: 0.9 },
    ),
    ratedAgainst(
      {
        row: `mixed load in ${limitMiB} MiB, ${restMs / 1_000} s later`,
        unit: "MiB",
        note: `the server that fell least; all fell from ${each.join(", ")}`,
      },
      rested.reduce((worst, next) => (next.ratio > worst.ratio ? next : worst)),
      { is: "<=", bound: 0.5 },
    ),
  ];
}
