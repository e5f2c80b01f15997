/** Two clusters end with the same live records. A hundred times as many expired ones have passed through one of them. */
import { randomBytes } from "node:crypto";
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { env } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import type { AgentConfig } from "../../../src/agent/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { openStore } from "../../../src/storage/archive/index.ts";
import { launchMinio } from "../../../src/storage/archive/testing/minio.ts";
import { automaticPort } from "../../../src/storage/archive/testing/s3-server.ts";
import { AgentCluster } from "../../support/cluster.ts";
import { paced } from "../../support/pace.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs } from "../../support/statistics.ts";
import { proglog, untilArchived, withoutProgram } from "./bucket.ts";

const KiB = 1024;
const TIMES = 100;
const EXPIRING_PER_SECOND = 3;
const EXPIRING_BYTES = 4 * KiB;
const PERMANENT_PER_SECOND = 10;
const PERMANENT_BYTES = 2 * KiB;
const KEYS = 20;
const SETTINGS = {
  segmentBytes: 64 * KiB,
  archiveRetention: 10_000,
} satisfies Partial<AgentConfig>;
const LOCAL_BYTES = 512 * KiB;
/** Longer than the pauses of retention, merges and the archive's cleaner together. */
const SETTLED_MS = 45_000;
const LOOK_MS = 1_000;
const PAIRS = 5;
const GOAL = { is: "<=", bound: 1.5 } as const;

/** A cluster of three, and where its data is. */
interface Site {
  readonly cluster: AgentCluster;
  readonly directory: string;
  readonly settings: Partial<AgentConfig> & { readonly archive: string };
}

async function run({ directory, quick }: RowContext): Promise<RowResult[]> {
  const seconds = quick ? 10 : 60;
  const results = await compare(join(directory, "local"), "years", seconds, (name) => ({
    archive: join(directory, `archive-${name}`),
  }));
  const row = "years with tiering";
  const missing = withoutProgram(row, "minio", "MinIO");
  if (missing !== undefined) return [...results, ...missing];
  await using minio = await launchMinio(await automaticPort());
  Object.assign(env, minio.env);
  const tiered = await compare(join(directory, "tiered"), row, seconds, (name) => ({
    archive: `s3://${minio.bucket}/${name}`,
    localBytes: LOCAL_BYTES,
  }));
  return [...results, ...tiered];
}

async function compare(
  directory: string,
  row: string,
  seconds: number,
  settingsOf: (name: string) => Site["settings"],
): Promise<RowResult[]> {
  const open = async (name: string): Promise<Site & AsyncDisposable> => {
    const settings = { ...SETTINGS, ...settingsOf(name) };
    const cluster = await AgentCluster.start(join(directory, name), 3, settings);
    const close = (): Promise<void> => cluster[Symbol.asyncDispose]();
    return { cluster, directory: join(directory, name), settings, [Symbol.asyncDispose]: close };
  };
  const results: RowResult[] = [];
  const add = (what: string, unit: string, note: string, value: number, limit: number): void => {
    const measured = { value, limit, ratio: value / limit };
    results.push(ratedAgainst({ row: `${row}: ${what}`, unit, note }, measured, GOAL));
  };
  let sites: readonly [Site, Site];
  {
    await using old = await open("old");
    await using young = await open("young");
    sites = [old, young];
    await Promise.all([live(old, seconds, TIMES), live(young, seconds, 1)]);
    await Promise.all(sites.map(settle));
    const both = async (
      what: string,
      unit: string,
      note: string,
      measure: (site: Site) => Promise<number> | number,
    ): Promise<void> => add(what, unit, note, await measure(old), await measure(young));
    const expiredMiB = (seconds * TIMES * EXPIRING_PER_SECOND * EXPIRING_BYTES) / KiB ** 2;
    const traffic = `${Math.round(expiredMiB)} MiB of expired records in ${seconds} s against a hundredth of that, with the same live records; segments of 64 KiB; an archive that keeps 10 s`;
    await both(
      "files",
      "files",
      `in the logs of all three servers; ${traffic}`,
      (site) => sizesIn(site).length,
    );
    await both("bytes", "KB", "of these files", (site) => sum(sizesIn(site)) / 1e3);
    await both(
      "heap",
      "MB",
      "of the three servers after a full collection, without a restart",
      heapMB,
    );
    await both("archive", "KB", "all objects", async (site) => (await archiveBytes(site)) / 1e3);
    await both(
      "join",
      "KB",
      "all that a new server receives from the others and from the store",
      joinKB,
    );
  }
  const [old, young] = sites;
  const starts = await inPairs(
    PAIRS,
    () => startMs(old),
    () => startMs(young),
  );
  add("start", "ms", "of the process of one server", starts.value, starts.limit);
  const restores = await inPairs(
    PAIRS,
    (n) => restoreMs(old, n),
    (n) => restoreMs(young, n),
  );
  add("restore", "ms", "`proglog restore`", restores.value, restores.limit);
  return results;
}

/** A permanent record, a schema, a slow permanent topic with a group, a compacted topic, and a busy one that expires. */
async function live({ cluster }: Site, seconds: number, times: number): Promise<void> {
  await using client = connect(cluster.address);
  await client.produce({ value: "permanent" });
  const schema = await fetch(
    `http://${(await cluster.leader()).address}/subjects/orders-value/versions`,
    {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ schema: '"string"' }),
    },
  );
  if (!schema.ok) throw new Error(`no schema was registered: ${await schema.text()}`);
  await client.createTopic("slow");
  await client.createTopic("table", { settings: { "cleanup.policy": "compact" } });
  await client.createTopic("busy", { retention: { ms: 2_000 } });
  const slow = client.topic("slow");
  const table = client.topic("table");
  const busy = client.topic("busy");
  const consumer = slow.consumer("group");
  const consuming = consumer.run(() => undefined);
  // Producers repeat their appends, so an election changes nothing in what the cluster gets.
  await using toBusy = busy.producer();
  await using toSlow = slow.producer();
  await using toTable = table.producer();
  const appends: Promise<unknown>[] = [];
  const expiring = randomBytes(EXPIRING_BYTES);
  await Promise.all([
    paced(
      times * EXPIRING_PER_SECOND,
      seconds,
      () => void appends.push(toBusy.send({ value: expiring })),
    ),
    paced(PERMANENT_PER_SECOND, seconds, (n) => {
      appends.push(toSlow.send({ value: randomBytes(PERMANENT_BYTES) }));
      appends.push(toTable.send({ key: `key-${n % KEYS}`, value: `${n}` }));
    }),
  ]);
  await Promise.all(appends);
  await Promise.all([toBusy.flush(), toSlow.flush(), toTable.flush()]);
  await Promise.all([consumer.close(), consuming]);
  for (
    let offsets = await busy.offsets();
    offsets.lowest < offsets.next;
    offsets = await busy.offsets()
  ) {
    await sleep(LOOK_MS);
  }
  await untilArchived(cluster.address);
}

/** Waits until the background work has ended. The row's time limit ends the wait. */
async function settle(site: Site): Promise<void> {
  let last = "";
  for (let sinceMs = performance.now(); performance.now() - sinceMs < SETTLED_MS;) {
    await sleep(LOOK_MS);
    const now = `${sum(sizesIn(site))} ${await archiveBytes(site)}`;
    if (now !== last) [last, sinceMs] = [now, performance.now()];
  }
}

function sizesIn({ directory, cluster }: Site): number[] {
  return cluster.servers.flatMap((_, at) => {
    const folder = join(directory, `server-${at}`, "data", "logs", "default");
    return readdirSync(folder).map(
      (name) => statSync(join(folder, name), { throwIfNoEntry: false })?.size ?? 0,
    );
  });
}

async function archiveBytes({ settings }: Site): Promise<number> {
  let bytes = 0;
  for await (const { sizeBytes } of openStore(settings.archive, { env }).list("")) {
    bytes += sizeBytes;
  }
  return bytes;
}

async function heapMB({ cluster }: Site): Promise<number> {
  return sum(await Promise.all(cluster.servers.map((server) => server.heapBytes()))) / 1e6;
}

async function joinKB({ cluster, directory, settings }: Site): Promise<number> {
  const startJoinAddrs = [await (await cluster.leader()).gossipAddress()];
  await using joined = await AgentServer.start(join(directory, "joined"), {
    ...settings,
    nodeName: "joined",
    startJoinAddrs,
  });
  while (!(await fetch(`http://${joined.address}/readyz`)).ok) await sleep(LOOK_MS / 10);
  return (await joined.receivedBytes()) / 1e3;
}

async function startMs({ directory, settings }: Site): Promise<number> {
  const beganMs = performance.now();
  const nodeName = "server-1";
  await using _server = await AgentServer.start(join(directory, nodeName), {
    ...settings,
    nodeName,
  });
  return performance.now() - beganMs;
}

async function restoreMs({ directory, settings }: Site, round: number): Promise<number> {
  const beganMs = performance.now();
  await proglog("restore", settings.archive, "--data-dir", join(directory, `restored-${round}`));
  return performance.now() - beganMs;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((all, each) => all + each, 0);
}

export const row: Row = { run };
