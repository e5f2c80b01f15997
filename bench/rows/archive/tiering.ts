import { join } from "node:path";
import { env } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/clients/node/index.ts";
import type { AgentConfig } from "../../../src/agent/index.ts";
import { openStore } from "../../../src/storage/archive/index.ts";
import { only } from "../../support/cluster.ts";
import { rated, ratedAgainst, told } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs, median } from "../../support/statistics.ts";
import { VALUE_POOL } from "../../support/values.ts";
import { Bucket, BUCKET_NOTE, tieringOf, untilArchived, withoutSeaweed } from "./bucket.ts";

const MiB = 2 ** 20;
const SEGMENT_BYTES = 8 * MiB;
const LOCAL_BYTES = 8 * SEGMENT_BYTES;
const VALUE = Buffer.concat(VALUE_POOL.slice(0, 10));
const GETS_AT_ONCE = 4;
const LOOK_MS = 20;

async function run({ directory, quick }: RowContext): Promise<RowResult[]> {
  const missing = withoutSeaweed("tiering");
  if (missing !== undefined) return missing;
  await using bucket = await Bucket.start();
  const [times, pairs] = quick ? [5, 1] : [20, 3];
  const start = (name: string, more: Partial<AgentConfig> = {}): Promise<AgentServer> =>
    AgentServer.start(join(directory, name), {
      nodeName: name,
      archive: bucket.location(name),
      segmentBytes: SEGMENT_BYTES,
      localBytes: LOCAL_BYTES,
      // The scrub's downloads would count as those of a reader.
      scrubBytesPerSecond: 0,
      ...more,
    });
  const filled = async (name: string, bytes: number): Promise<number> => {
    await using server = await start(name, { bootstrap: true });
    return await fill(server, bytes);
  };
  await filled("short", LOCAL_BYTES);
  const middleMs = await filled("long", times * LOCAL_BYTES);
  const note = `${(times * LOCAL_BYTES) / MiB} MiB in segments of 8 MiB, 64 MiB of them local; ${BUCKET_NOTE}`;
  const results = await starts(start, times, pairs);
  await using server = await start("long");
  const archive = bucket.location("long");
  results.push(...(await smallReads(server, bucket, middleMs)));
  const rates = await inPairs(
    pairs,
    () => replay(server),
    () => plainGets(archive),
  );
  const named = {
    row: `cold replay, against ${GETS_AT_ONCE} GETs of whole packs at a time`,
    unit: "MB/s",
    note,
  };
  results.push(ratedAgainst(named, rates, { is: ">=", bound: 0.5 }));

  const before = await bucket.sentBytes();
  const { coldBytes, localBytes } = await tieringOf(server);
  await using joined = await start("joined", {
    archive,
    startJoinAddrs: [await server.gossipAddress()],
  });
  while (!(await fetch(`http://${joined.address}/readyz`)).ok) await sleep(LOOK_MS);
  const bytes = (await bucket.sentBytes()) - before + (await tieringOf(joined)).localBytes;
  const joins = {
    row: "downloads by a joining server",
    unit: "% of the log",
    note: "all that the store has sent, and its local log",
  };
  return [
    ...results,
    rated(joins, (100 * bytes) / (coldBytes + localBytes), { is: "<", bound: 5 }),
  ];
}

/** Every hundredth record is of the topic `small`. Resolves with the time at which half were appended. */
async function fill(server: AgentServer, bytes: number): Promise<number> {
  await using client = connect(server.address);
  await using large = client.topic("large", { create: true }).producer();
  await using small = client.topic("small", { create: true }).producer();
  const count = Math.floor(bytes / VALUE.length);
  let middleMs = 0;
  for (let n = 0; n < count; n++) {
    await (n % 100 === 0 ? small : large).send({ value: VALUE });
    if (n === count >> 1) middleMs = Date.now();
  }
  await Promise.all([large.flush(), small.flush()]);
  await untilArchived(server.address);
  while ((await tieringOf(server)).localBytes > LOCAL_BYTES) await sleep(LOOK_MS);
  return middleMs;
}

async function timeOf(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return performance.now() - startMs;
}

async function starts(
  start: (name: string) => Promise<AgentServer>,
  times: number,
  pairs: number,
): Promise<RowResult[]> {
  const memory = { long: [] as number[], short: [] as number[] };
  const round = (name: keyof typeof memory) => async (): Promise<number> => {
    const startMs = performance.now();
    await using server = await start(name);
    const tookMs = performance.now() - startMs;
    await untilArchived(server.address);
    memory[name].push(server.residentMB);
    return tookMs;
  };
  const measured = await inPairs(pairs, round("long"), round("short"));
  const value = median(memory.long);
  const limit = median(memory.short);
  const what = `with ${times} times the history`;
  const goal = { is: "<=", bound: 1.5 } as const;
  return [
    ratedAgainst({ row: `start ${what}`, unit: "ms" }, measured, goal),
    ratedAgainst(
      { row: `memory after startup ${what}`, unit: "MB" },
      { value, limit, ratio: value / limit },
      goal,
    ),
  ];
}

async function smallReads(
  server: AgentServer,
  bucket: Bucket,
  timestampMs: number,
): Promise<RowResult[]> {
  await using client = only(server);
  const large = client.topic("large");
  const { next } = await large.offsets();
  const firsts: number[] = [];
  for (const share of [0.1, 0.2, 0.3, 0.6, 0.7]) {
    firsts.push(await timeOf(() => large.read(Math.floor(share * next))));
  }
  const seekMs = await timeOf(() => large.offsets({ timestampMs }));
  const before = await bucket.sentBytes();
  const { coldBytes, fetches } = await tieringOf(server);
  const tookMs = await timeOf(() => replay(server, "small"));
  const percent = (100 * ((await bucket.sentBytes()) - before)) / coldBytes;
  const note = `${(await tieringOf(server)).fetches - fetches} fetches in ${Math.round(tookMs)} ms`;
  return [
    told({ row: "time to the first cold record", unit: "ms" }, median(firsts)),
    told({ row: "cold offset lookup by timestamp", unit: "ms" }, seekMs),
    told({ row: "downloads for a topic with 1 % of the log", unit: "% of the log", note }, percent),
  ];
}

/** Reads the first three quarters of `large`, which are cold, or all of another topic. In MB/s. */
async function replay(server: AgentServer, name = "large"): Promise<number> {
  await using client = only(server);
  const topic = client.topic(name);
  const limit = Math.floor((await topic.offsets()).next * (name === "large" ? 0.75 : 1));
  let bytes = 0;
  const tookMs = await timeOf(async () => {
    for await (const batches of topic.batches({ limit })) {
      for (const { length } of batches) bytes += length;
    }
  });
  return bytes / tookMs / 1_000;
}

async function plainGets(location: string): Promise<number> {
  const store = openStore(location, { env });
  const keys: string[] = [];
  for await (const { key } of store.list("packs/")) keys.push(key);
  let bytes = 0;
  const download = async (): Promise<void> => {
    for (let key = keys.pop(); key !== undefined; key = keys.pop()) {
      for await (const { length } of (await store.get(key))?.chunks ?? []) bytes += length;
    }
  };
  const tookMs = await timeOf(() => Promise.all(Array.from({ length: GETS_AT_ONCE }, download)));
  return bytes / tookMs / 1_000;
}

export const row: Row = { run };
