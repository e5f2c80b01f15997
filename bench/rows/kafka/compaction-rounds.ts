/** One round of compaction on our server and on Kafka's, and what is measured around it. */
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { AgentConfig } from "../../../src/agent/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import type { CompactionDriver, KeyedRecords, ServerTopic } from "../../peers/compaction-driver.ts";
import type { RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";

export const SEGMENT_MS = 1_000;
const SEGMENT_BYTES = 128 * 2 ** 20;
const QUICK_SHARE = 1 / 32;
/** How often a server looks for a due round, and this row for its end. */
export const LOOK_MS = 50;
/** Kafka would keep replaced segments for a minute. */
const SETTINGS = { "segment.ms": `${SEGMENT_MS}`, "file.delete.delay.ms": "0" };
const ROUND_MS_MAX = 600_000;

export interface Load extends KeyedRecords {
  readonly name: string;
  /** The last record of each key has a batch of its own. */
  readonly isSingly?: true;
}

export const MANY_KEYS: Load = { name: "many-keys", records: 10_000_000, keys: 5_000_000 };

/** What all measurements of a row share. */
export interface Bench {
  readonly java: CompactionDriver;
  readonly directory: string;
  /** Of the records, of the keys and of a segment. */
  readonly share: number;
  readonly segmentBytes: number;
}

export function benchOf(java: CompactionDriver, { directory, quick }: RowContext): Bench {
  const share = quick ? QUICK_SHARE : 1;
  return { java, directory, share, segmentBytes: share * SEGMENT_BYTES };
}

export function scaled({ share }: Bench, load: Load): Load {
  return { ...load, records: share * load.records, keys: share * load.keys };
}

/** A server, as far as Kafka's protocol does not make both alike. */
export interface Side {
  readonly address: string;
  /** Whether a round has passed all records of the load. */
  isCompacted(load: Load): Promise<boolean>;
  diskBytes(load: Load): number;
}

export function kafkaSide(address: string, dataDir: string): Side {
  return {
    address,
    // Readers see the first cleaned segment before the cleaner has finished the others.
    isCompacted({ name, records }) {
      const lines = readFileSync(join(dataDir, "cleaner-offset-checkpoint"), "latin1").split("\n");
      const line = lines.find((each) => each.startsWith(`${name} 0 `));
      return Promise.resolve(Number(line?.split(" ")[2]) >= records);
    },
    diskBytes: ({ name }) => allocatedBytes(join(dataDir, `${name}-0`)),
  };
}

/** Our server, with one load. */
export interface OurSide extends Side, AsyncDisposable {
  readonly server: AgentServer;
  /** Waits until the files have at most one segment more than the records, or for this time. */
  untilReclaimed(load: Load, msMax: number): Promise<void>;
}

/** Another process fills it, because the garbage of filling would hide the memory of a round. */
export async function startFilled(
  { java, directory, segmentBytes }: Bench,
  load: Load,
  settings: Partial<AgentConfig>,
): Promise<OurSide> {
  const folder = join(directory, load.name);
  {
    await using server = await AgentServer.start(folder, { kafkaPort: "auto", segmentBytes });
    await fill(java, { address: await server.kafkaAddress() }, [load]);
  }
  return startOurSide(folder, { segmentBytes, ...settings });
}

async function startOurSide(
  folder: string,
  settings: Partial<AgentConfig> & Pick<AgentConfig, "segmentBytes">,
): Promise<OurSide> {
  const server = await AgentServer.start(folder, {
    kafkaPort: "auto",
    compactionInterval: LOOK_MS,
    ...settings,
  });
  const client = connect(server.address);
  return {
    server,
    address: await server.kafkaAddress(),
    async isCompacted({ name, records }) {
      const [partition] = (await client.describeTopic(name)).partitions;
      return (partition?.compaction?.waitingFrom ?? 0) >= records;
    },
    diskBytes: () => allocatedBytes(folder),
    async untilReclaimed({ name }, msMax) {
      const [partition] = (await client.describeTopic(name)).partitions;
      const bytesMax = (partition?.sizeBytes ?? 0) + settings.segmentBytes;
      await waitUntil(msMax, () => Promise.resolve(allocatedBytes(folder) <= bytesMax));
    },
    async [Symbol.asyncDispose]() {
      await client.close();
      await server[Symbol.asyncDispose]();
    },
  };
}

export function topicOf(
  { address }: Pick<Side, "address">,
  { name }: Pick<Load, "name">,
): ServerTopic {
  return { address, name };
}

/** Fills a topic for each load. They are not compacted yet. */
export async function fill(
  java: CompactionDriver,
  server: Pick<Side, "address">,
  loads: readonly Load[],
): Promise<void> {
  for (const load of loads) {
    const { records, keys, isSingly = false } = load;
    const topic = topicOf(server, load);
    await java.create(topic, SETTINGS);
    await java.fill(topic, 0, { records: isSingly ? records - keys : records, keys });
    if (isSingly) await java.fill(topic, records - keys, load, true);
  }
  // Kafka never cleans its active segment, and closes it only for an append. This one has a new key.
  await sleep(SEGMENT_MS + LOOK_MS);
  for (const load of loads) {
    await java.fill(topicOf(server, load), load.keys, {
      records: load.keys + 1,
      keys: load.keys + 1,
    });
  }
  await sleep(SEGMENT_MS + LOOK_MS);
}

/** Turns compaction on. Returns the seconds until the round has ended. */
export async function compact(java: CompactionDriver, side: Side, load: Load): Promise<number> {
  // Otherwise records that Kafka did not fsync are written during the measurement.
  spawnSync("sync");
  const beganMs = performance.now();
  await java.set(topicOf(side, load), { "cleanup.policy": "compact" });
  if (!(await waitUntil(ROUND_MS_MAX, () => side.isCompacted(load)))) {
    throw new Error(`${load.name} is not compacted after ${ROUND_MS_MAX} ms`);
  }
  return (performance.now() - beganMs) / 1_000;
}

/** Runs the work. Also returns by how much the server's resident memory has grown at most, in MiB. */
export async function withMemory<T>(
  server: AgentServer,
  work: () => Promise<T>,
): Promise<readonly [result: T, addedMiB: number]> {
  const before = server.residentMB;
  let peak = before;
  const timer = setInterval(() => (peak = Math.max(peak, server.residentMB)), LOOK_MS);
  try {
    return [await work(), ((peak - before) * 1e6) / 2 ** 20];
  } finally {
    clearInterval(timer);
  }
}

async function waitUntil(msMax: number, isSo: () => Promise<boolean>): Promise<boolean> {
  const endMs = performance.now() + msMax;
  while (!(await isSo())) {
    if (performance.now() > endMs) return false;
    await sleep(LOOK_MS);
  }
  return true;
}

/** Kafka's indexes are sparse files. A file that was just deleted counts as empty. */
export function allocatedBytes(folder: string): number {
  return readdirSync(folder, { recursive: true, encoding: "utf8" })
    .map((name) => statSync(join(folder, name), { throwIfNoEntry: false })?.blocks ?? 0)
    .reduce((sum, blocks) => sum + 512 * blocks, 0);
}
