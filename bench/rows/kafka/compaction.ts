import { cpSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { AgentConfig } from "../../../src/server/agent/index.ts";
import { CompactionDriver } from "../../peers/compaction-driver.ts";
import { KAFKA_SETTINGS, KafkaSetup } from "../../peers/kafka.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { ratedAgainst, skipped, told } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs } from "../../support/statistics.ts";
import type { Paired } from "../../support/statistics.ts";
import {
  APPENDS_PER_SECOND,
  appendsDuring,
  compact,
  fill,
  kafkaSide,
  LOOK_MS,
  startOurSide,
  SEGMENT_MS,
  topicOf,
  withMemory,
} from "./compaction-rounds.ts";
import type { Appends, Load, OurSide, Side } from "./compaction-rounds.ts";

const MIB = 2 ** 20;
/** `share`: of the records, of the keys and of a segment. A quick run does not wait for the space. */
const SIZES = {
  whole: { share: 1, warmUpMs: 10_000, reclaimMsMax: 120_000 },
  quick: { share: 1 / 32, warmUpMs: 500, reclaimMsMax: 0 },
} as const;
const SEGMENT_BYTES = 128 * MIB;
/** The size of Kafka's table of keys, which it allocates at its start. */
const KAFKA_TABLE_MIB = 128;
const P99_QUOTIENT_MAX = 1.5;
const SPACE_RATIO_MAX = 1.5;

const FEW_KEYS: Load = { name: "few-keys", records: 10_000_000, keys: 100_000 };
const MANY_KEYS: Load = { name: "many-keys", records: 10_000_000, keys: 5_000_000 };
const SINGLE: Load = { name: "single", records: 200_000, keys: 100_000, isSingly: true };

const ROWS = {
  fewTime: "compaction of 1 GB with 100,000 keys, against Kafka",
  manyTime: "compaction of 1 GB with 5 million keys, against Kafka",
  fewSpace: "space after compaction to 100,000 keys, against Kafka",
  manySpace: "space after compaction to 5 million keys, against Kafka",
  read: "Kafka's client, read a compacted topic, against Kafka",
  readSingle: "Kafka's client, read compacted single records, against Kafka",
  memory: "memory added by a round over 5 million keys",
  p99: "append p99 during a round over 5 million keys",
  kafkaP99: "append p99 of Kafka during a round over 5 million keys",
} as const;

/** What all measurements of the row share. */
interface Bench {
  readonly java: CompactionDriver;
  readonly directory: string;
  readonly segmentBytes: number;
}

/** The same keyed records are compacted by our server and by Apache Kafka. */
async function run(context: RowContext): Promise<RowResult[]> {
  try {
    return await compareAll(context);
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return Object.values(ROWS).map((row) => skipped({ row, unit: "-" }, "-", error.message));
  }
}

async function compareAll(context: RowContext): Promise<RowResult[]> {
  const { share, warmUpMs, reclaimMsMax } = context.quick ? SIZES.quick : SIZES.whole;
  const scaled = (load: Load): Load => ({
    ...load,
    records: share * load.records,
    keys: share * load.keys,
  });
  const segmentBytes = share * SEGMENT_BYTES;
  const folder = join(context.directory, "kafka");
  await using java = await CompactionDriver.start();
  const setup = await KafkaSetup.format(folder, [`log.cleaner.backoff.ms=${LOOK_MS}`]);
  await using theirs = await setup.start();
  const kafka = kafkaSide(setup.address, join(folder, "data"));
  await java.create(topicOf(kafka, { name: "started" }), {});
  const bench = { java, directory: context.directory, segmentBytes };

  // Our servers are first, because they delete segments slowly. Kafka is filled meanwhile.
  await using few = await compactOurs(bench, scaled(FEW_KEYS));
  await using many = await compactOurs(bench, scaled(MANY_KEYS));
  const reclaimEndMs = performance.now() + reclaimMsMax;
  await using single = await compactOurs(bench, scaled(SINGLE));
  const again = { ...many.load, name: "many-keys-again" };
  await fill(java, kafka, [single.load, few.load, many.load, again]);
  for (const { side, load } of [few, many]) {
    await side.untilReclaimed(load, reclaimEndMs - performance.now());
  }

  // The small load is first, so that Java has compiled the cleaner for the others.
  await compact(java, kafka, single.load);
  const results: RowResult[] = [];
  for (const [ours, row, ratioMax] of [
    [few, ROWS.fewTime, 3],
    [many, ROWS.manyTime, 5],
  ] as const) {
    const seconds = paired(ours.seconds, await compact(java, kafka, ours.load));
    results.push(timeRow(row, seconds, ratioMax));
  }
  for (const { side, load } of [few, many, single]) {
    for (const each of [side, kafka]) await java.check(topicOf(each, load), load);
  }
  for (const [{ side, load }, row] of [
    [few, ROWS.fewSpace],
    [many, ROWS.manySpace],
  ] as const) {
    const diskMB = paired(side.diskBytes(load) / 1e6, kafka.diskBytes(load) / 1e6);
    results.push(spaceRow(row, diskMB, segmentBytes, reclaimMsMax));
  }
  const reads = ({ side, load }: OurRound, pairs: number): Promise<Paired> => {
    const read = (each: Side) => async () =>
      load.keys / (await java.read(topicOf(each, load), load));
    return inPairs(pairs, read(side), read(kafka));
  };
  results.push(
    readRow(
      ROWS.read,
      await reads(many, 1),
      0.7,
      "5 million records, appended in batches of 256 KiB; one pair",
    ),
    readRow(
      ROWS.readSingle,
      await reads(single, 9),
      1.5,
      "100,000 records, each appended in its own batch; nine pairs",
    ),
  );

  const theirAppends = await besideRound(java, again, warmUpMs, () => Promise.resolve(kafka));
  const appends = await besideRound(java, many.load, warmUpMs, (name) =>
    startOnCopy(bench, many.load, name, {}),
  );
  if (theirs.hasEnded) throw new Error("Kafka has ended");
  return [...results, memoryRow(many.addedMiB, appends), ...appendRows(appends, theirAppends)];
}

type Beside = Readonly<Record<"round" | "rest", Appends>>;

/**
 * Appends during a round, and then for the same time without one. They take memory of their own, and
 * a shorter time would miss the rare stalls of the disk.
 */
async function besideRound(
  java: CompactionDriver,
  load: Load,
  warmUpMs: number,
  sideFor: (name: string) => Promise<Side | OurSide>,
): Promise<Beside> {
  const during = async (name: string, work: (side: Side) => Promise<unknown>): Promise<Appends> => {
    const side = await sideFor(name);
    try {
      return await appendsDuring(java, side, { name, warmUpMs }, () => work(side));
    } finally {
      if ("server" in side) await side[Symbol.asyncDispose]();
    }
  };
  const round = await during("round", (side) => compact(java, side, load));
  return { round, rest: await during("rest", () => sleep(1_000 * round.seconds)) };
}

/** A server that has compacted a load, and still runs. */
interface OurRound extends AsyncDisposable {
  readonly side: OurSide;
  readonly load: Load;
  readonly seconds: number;
  readonly addedMiB: number;
}

/** Fills a new server, and compacts a copy of its directory without a rate limit. */
async function compactOurs(bench: Bench, load: Load): Promise<OurRound> {
  const { java, directory, segmentBytes } = bench;
  {
    await using server = await AgentServer.start(join(directory, load.name), {
      kafkaPort: "auto",
      segmentBytes,
    });
    await fill(java, { address: await server.kafkaAddress() }, [load]);
  }
  const side = await startOnCopy(bench, load, "idle", { compactionBytesPerSecond: 0 });
  const [seconds, addedMiB] = await withMemory(side.server, () => compact(java, side, load));
  return {
    side,
    load,
    seconds,
    addedMiB,
    [Symbol.asyncDispose]: () => side[Symbol.asyncDispose](),
  };
}

/** It is a new process, because the garbage of filling would hide the memory of a round. */
function startOnCopy(
  { directory, segmentBytes }: Bench,
  { name }: Load,
  suffix: string,
  settings: Partial<AgentConfig>,
): Promise<OurSide> {
  const folder = join(directory, `${name}-${suffix}`);
  cpSync(join(directory, name), folder, { recursive: true });
  return startOurSide(folder, { segmentBytes, ...settings });
}

function paired(value: number, limit: number): Paired {
  return { value, limit, ratio: value / limit };
}

function timeRow(row: string, seconds: Paired, ratioMax: number): RowResult {
  const note =
    `one measurement of each side: 10 million records with keys of 10 B and values of 80 B in one ` +
    `partition, in the page cache, segment.ms=${SEGMENT_MS}; from the change to cleanup.policy=compact until the ` +
    `round has ended, on an idle server without a rate limit; the result is compared with what was sent; ${KAFKA_SETTINGS}`;
  return ratedAgainst({ row, unit: "s", note }, seconds, { is: "<=", bound: ratioMax });
}

function spaceRow(row: string, diskMB: Paired, segmentBytes: number, waitMsMax: number): RowResult {
  const segmentMB = segmentBytes / 1e6;
  const note =
    `our data directory after a wait of at most ${waitMsMax / 1_000} s, against Kafka's folder of the partition with ` +
    `file.delete.delay.ms=0; our active segment can keep up to ` +
    `${segmentMB.toFixed(0)} MB of removed records`;
  const ok = diskMB.value <= SPACE_RATIO_MAX * diskMB.limit + segmentMB;
  return { row, unit: "MB", note, ...diskMB, goal: `<= ${SPACE_RATIO_MAX}x + a segment`, ok };
}

function readRow(row: string, reads: Paired, ratioMin: number, what: string): RowResult {
  const note = `from the start, in the page cache, by a new consumer: ${what}`;
  return ratedAgainst({ row, unit: "records/s", note }, reads, { is: ">=", bound: ratioMin });
}

function memoryRow(idleMiB: number, { round, rest }: Beside): RowResult {
  const note =
    `the growth of the resident memory of a server that was just started, the larger of two rounds: ` +
    `${idleMiB.toFixed(0)} MiB idle, and ${round.addedMiB.toFixed(0)} MiB beside appends, less the ` +
    `${rest.addedMiB.toFixed(0)} MiB that these add without a round; the limit is the size of Kafka's table of keys`;
  const measured = paired(Math.max(idleMiB, round.addedMiB - rest.addedMiB), KAFKA_TABLE_MIB);
  return ratedAgainst({ row: ROWS.memory, unit: "MiB", note }, measured, { is: "<=", bound: 1 });
}

function appendRows(ours: Beside, theirs: Beside): RowResult[] {
  const named = (row: string, { round }: Beside) => {
    const note =
      `one measurement: ${APPENDS_PER_SECOND} appends a second by Kafka's Java client to another topic, each fsynced, ` +
      `during a round of ${round.seconds.toFixed(0)} s with the default limits; the limit is the same time without a round`;
    return { row, unit: "ms", note };
  };
  const measured = paired(ours.round.p99Ms, ours.rest.p99Ms);
  return [
    ratedAgainst(named(ROWS.p99, ours), measured, { is: "<=", bound: P99_QUOTIENT_MAX }),
    told(named(ROWS.kafkaP99, theirs), theirs.round.p99Ms, theirs.rest.p99Ms),
  ];
}

export const row: Row = { run };
