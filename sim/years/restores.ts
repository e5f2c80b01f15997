/** Y5: restores a copy of the archive, and compares the result with the committed entries. */
import { DEFAULT_TOPIC_ID, ProglogError } from "../../src/base/index.ts";
import { ProducerTable } from "../../src/cluster/replica/index.ts";
import { Downloads, planRestore, restoreLog } from "../../src/storage/archive/index.ts";
import { Log, TopicTable } from "../../src/storage/log/index.ts";
import { Bucket, NO_STORE_FAULTS } from "../archive/bucket.ts";
import { spanOf } from "../compaction/entries.ts";
import { nameOf, type Partition } from "../compaction/ledger.ts";
import { problemOf } from "../compaction/readers.ts";
import { FaultDisk } from "../disk/index.ts";
import { digestOf } from "../replica/machine.ts";
import { Process } from "../world/index.ts";
import { ARCHIVE_RETENTION_MS, type YearsSite } from "./site.ts";

/** More than the clocks of two machines differ. */
const SKEW_MS = 300;
const DIRECTORY = "/log";

/** Restores to a recent entry, to the end of a pack, or to any entry. */
export async function restoreAny(site: YearsSite): Promise<void> {
  const { stage } = site;
  const { rows = [], packsEnd = 0 } = site.objects.head ?? {};
  if (rows.length === 0) return;
  const recent = packsEnd - 1 - stage.below(40);
  const endOfPack = (rows[stage.below(rows.length)]?.after.index ?? 0) - 1;
  await restore(site, Math.max(1, stage.pick(recent, recent, endOfPack, stage.below(packsEnd))));
}

export async function restore(site: YearsSite, index: number): Promise<void> {
  const { stage } = site;
  const { world, cluster } = stage;
  const ageMs = world.clock().now() - (cluster.fullLog.entryAt(index)?.appendedAt ?? 0);
  // A full disk ends the hold.
  const isPromised = ageMs < ARCHIVE_RETENTION_MS - SKEW_MS && stage.mixture.swarm.fullDisks === 0;
  const name = `restore at ${world.nowMs}`;
  const random = world.random(name);
  const process = new Process(world, random, 0);
  process.begin();
  const { clock } = process;
  const bucket = new Bucket(world, name, NO_STORE_FAULTS, site.objects.store.copy());
  const ports = {
    store: Downloads.of({ store: bucket.clientOf(process), clock, random }),
    clock,
    random,
  };
  try {
    const plan = await planRestore({ ...ports, target: { kind: "index", index } });
    const disk = new FaultDisk({ random, callsMax: 0 });
    await disk.makeDirectory(DIRECTORY);
    const producers = new ProducerTable();
    const quiet = { scrubBytesPerSecond: 0, reclaimBytesPerSecond: 0, freeBytesMin: 0 };
    const log = await Log.open({
      ...quiet,
      directory: DIRECTORY,
      disk,
      clock,
      random,
      state: producers,
    });
    await restoreLog({ ...ports, plan, log, continuesArchive: stage.chance(0.5) });
    await log.startAsOf(plan.index);
    const problem = await differenceOf(site, log, producers, index);
    if (problem !== undefined) stage.report("Y5", `a restore to index ${index} ${problem}`);
    stage.count(isPromised ? "recentRestores" : "olderRestores");
  } catch (error) {
    if (!(error instanceof ProglogError)) throw error;
    if (error.code === "INVALID_ARGUMENT" && !isPromised) {
      stage.count("refusedRestores");
    } else {
      stage.report("Y5", `a restore to index ${index}, ${ageMs} ms ago, fails: ${error.message}`);
    }
  } finally {
    process.end();
  }
}

async function differenceOf(
  { stage }: YearsSite,
  log: Log,
  producers: ProducerTable,
  index: number,
): Promise<string | undefined> {
  if (log.lastIndex !== index) return `ends at ${log.lastIndex}`;
  const replayed = [new TopicTable(), new ProducerTable()] as const;
  for (let at = 1; at <= index; at++) {
    const entry = stage.cluster.fullLog.entryAt(at);
    if (entry === undefined) return `has entry ${at}, which is not committed`;
    for (const table of replayed) table.apply(entry);
  }
  if (digestOf(log.topics, producers) !== digestOf(...replayed)) {
    return "has another state than a replay";
  }
  for (const of of stage.ledger.partitions) {
    const problem = await differenceIn(log, of, index);
    if (problem !== undefined) return `${problem} of ${nameOf(of)}`;
  }
  return undefined;
}

async function differenceIn(log: Log, of: Partition, index: number): Promise<string | undefined> {
  const found = log.committedTopics.table.partition({ topicId: of.topicId, partition: of.number });
  if (found === undefined && of.topicId !== DEFAULT_TOPIC_ID) return undefined;
  const reader = found === undefined ? log.records : log.records.partition(found);
  const limitOffset = found?.stableOffset ?? log.nextOffset;
  for (let at = reader.lowestOffset; at < limitOffset;) {
    const batches = await reader.readBatches(at, { maxBytes: 1 << 20, limitOffset });
    if (batches.length === 0) return `cannot read offset ${at}`;
    for (const { to, records } of batches.map(spanOf)) {
      for (; at < to; at++) {
        const read = records.find(({ offset }) => offset === at);
        const problem = problemOf(of.records[at], read, { fromIndex: index, toIndex: index });
        if (problem !== undefined) return `${problem[1]} at ${at}`;
      }
    }
  }
  return undefined;
}
