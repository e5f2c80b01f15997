import { rm } from "node:fs/promises";
import { join } from "node:path";
import { openLog } from "../../../src/clients/embedded/open-log.ts";
import type { EmbeddedLog } from "../../../src/clients/embedded/open-log.ts";
import { realDisk } from "../../../src/storage/log/disk/real-disk.ts";
import { filesOf, PageCache } from "../../support/page-cache.ts";
import { ratedAgainst, told } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { inPairs } from "../../support/statistics.ts";
import { topicName } from "../../support/topics.ts";
import { Checker, VALUE_POOL, valueOf } from "../../support/values.ts";

const GB = 1e9;
const SMALL_TOPIC = "small";
const RECORDS = 100;
const OTHER_TOPICS = 10_000;
const BATCH_RECORDS = 500;
/** Batches that are appended at the same time while the log is filled. */
const LANES = 16;
const READ_BYTES = 4_096;

/** Reads a small topic, whose records are spread over a large log, compared to reads of its files. */
async function run(context: RowContext): Promise<RowResult[]> {
  const results: RowResult[] = [];
  using cache = new PageCache();
  for (const size of context.full ? [1, 10] : [1]) {
    const directory = join(context.directory, "log");
    await fill(directory, size * GB);
    for (const isCached of [false, true]) {
      const measured = await inPairs(
        pairsOf(context),
        () => readTopic(directory, isCached, cache),
        () => readAtRandom(directory, isCached, cache),
      );
      const named = {
        row: `${RECORDS} records of a topic in ${size} GB, from the ${isCached ? "page cache" : "disk"}`,
        unit: "ms",
        note:
          `from an embedded log that each round opens anew; ${OTHER_TOPICS} other topics; the limit ` +
          `is ${RECORDS} reads of ${READ_BYTES} bytes at random places, one after the other`,
      };
      // From the page cache, the limit has almost no work.
      const { value, limit, ratio } = measured;
      if (isCached) results.push({ ...told(named, value, limit), ratio });
      else results.push(ratedAgainst(named, measured, { is: "<=", bound: 3 }));
    }
    await rm(directory, { recursive: true });
  }
  return results;
}

/** Appends the records of the small topic at equal distances between those of other topics. */
async function fill(directory: string, bytes: number): Promise<void> {
  await using log = await openLog(directory, { fsync: false });
  const others = Array.from({ length: OTHER_TOPICS }, (_, n) => log.topic(topicName(n)));
  const batch = VALUE_POOL.slice(0, BATCH_RECORDS).map((value) => ({ value }));
  let batches = 0;
  const fillTo = async (sizeBytes: number): Promise<void> => {
    while (log.storage.entries.sizeBytes < sizeBytes) {
      await others[batches++ % OTHER_TOPICS]?.append(batch);
    }
  };
  for (let n = 0; n < RECORDS; n++) {
    await log.topic(SMALL_TOPIC).append([{ value: valueOf(n) }]);
    const end = ((n + 1) * bytes) / RECORDS;
    await Promise.all(Array.from({ length: LANES }, () => fillTo(end)));
  }
}

/** The time to read the topic, in milliseconds. */
async function readTopic(directory: string, isCached: boolean, cache: PageCache): Promise<number> {
  await using log = await openLog(directory);
  if (isCached) await readRecords(log);
  else await cache.drop(directory);
  const startMs = performance.now();
  await readRecords(log);
  return performance.now() - startMs;
}

async function readRecords(log: EmbeddedLog): Promise<void> {
  const checker = new Checker("small topic");
  for await (const { value, offset } of log.topic(SMALL_TOPIC).records()) {
    checker.take(value, offset);
  }
  checker.end(RECORDS);
}

/** The time for the same number of reads at random places of the segments. */
async function readAtRandom(
  directory: string,
  isCached: boolean,
  cache: PageCache,
): Promise<number> {
  const paths = filesOf(directory).filter((path) => path.endsWith(".log"));
  const files = await Promise.all(paths.map((path) => realDisk.open(path, "read")));
  const sizes = await Promise.all(files.map((file) => file.size()));
  const places = Array.from({ length: RECORDS }, () => {
    const at = Math.floor(Math.random() * files.length);
    const pages = Math.floor((sizes[at] ?? 0) / READ_BYTES);
    return { file: files[at], position: Math.floor(Math.random() * pages) * READ_BYTES };
  });
  const into = Buffer.alloc(READ_BYTES);
  const readAll = async (): Promise<void> => {
    for (const { file, position } of places) await file?.read(into, position);
  };
  if (isCached) await readAll();
  else await cache.drop(directory);
  const startMs = performance.now();
  await readAll();
  const ms = performance.now() - startMs;
  await Promise.all(files.map((file) => file.close()));
  return ms;
}

export const row: Row = { run };
