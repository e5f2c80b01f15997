/**
 * The CPU time that a cluster needs for a fixed amount of work. The leader's main thread cannot use a second core, so its
 * time per unit of work limits the cluster on machines of any size.
 */
import { join } from "node:path";
import { KAFKA_VERSION } from "../../peers/kafka-jars.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { WorkDriver } from "../../peers/work-driver.ts";
import type { OpenLoad, WorkLoad } from "../../peers/work-driver.ts";
import { skipped, told } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { RowContext, RowOptions } from "../../support/row.ts";
import { POLICY_LINES, Security } from "../../support/security.ts";
import { median, mediansOf, paired } from "../../support/statistics.ts";
import type { Paired } from "../../support/statistics.ts";
import { startKafka } from "./clusters.ts";
import type { MeasuredCluster } from "./clusters.ts";

const PARTITIONS = 12;

export interface Shape {
  readonly name: string;
  readonly load: WorkLoad;
  /** Per round. */
  readonly records: number;
  readonly warmUpRounds: number;
  /** The measured rounds, as a multiple of `pairsOf`. */
  readonly roundsPerPair: number;
  readonly unit: string;
  /** Converts the seconds of a round to `unit`. */
  readonly scale: number;
}

/** One producer fills batches of 128 KiB. The MB are those of the produced values. */
export function bulkShape(groups: number): Shape {
  const valueBytes = 1_024;
  const load = { partitions: PARTITIONS, batchBytes: 131_072, valueBytes, producers: 1, groups };
  // Rounds take about equally long with any number of groups. Shorter ones would end before the queues have filled.
  const records = Math.round(480_000 / (4 + groups));
  const scale = 1e3 / ((records * valueBytes) / 1e6);
  return {
    name: `large batches, ${groups} groups`,
    load,
    records,
    warmUpRounds: 2,
    roundsPerPair: 1,
    unit: "ms CPU/MB",
    scale,
  };
}

/** Each of 50 producers waits for one record at a time. */
export function smallShape(groups: number): Shape {
  const load = { partitions: PARTITIONS, batchBytes: 0, valueBytes: 200, producers: 50, groups };
  // The speed of a shared machine changes within seconds, so the sides take many short turns.
  const rounds = { warmUpRounds: 8, roundsPerPair: 2 };
  const records = groups === 0 ? 3_000 : 1_500;
  const name = `one record per request, ${groups} groups`;
  return { name, load, records, ...rounds, unit: "us CPU/record", scale: 1e6 / records };
}

/** The CPU time of one round, in the unit of its shape. Kafka has only a total. */
export interface Cost {
  readonly leader: number;
  /** The busiest of the three main threads. */
  readonly busiest: number;
  readonly total: number;
}

export interface Bench {
  readonly context: RowContext;
  readonly security: Security;
  readonly java: WorkDriver;
}

/** Returns one skipped row with this name if Java or Kafka is missing. */
export async function withBench(
  context: RowContext,
  name: string,
  work: (bench: Bench) => Promise<RowResult[]>,
): Promise<RowResult[]> {
  try {
    const security = await Security.write(join(context.directory, "files"), ["*"]);
    await using java = await WorkDriver.start(security.javaClientSettings);
    return await work({ context, security, java });
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return [skipped({ row: name, unit: "-" }, "-", error.message)];
  }
}

export interface Side {
  readonly cluster: MeasuredCluster;
  readonly shape: Shape;
}

/** Returns the measured rounds of each side. The sides take turns, because the speed of a machine changes over time. */
export async function measure<const Sides extends readonly [Side, ...Side[]]>(
  { context, java }: Bench,
  sides: Sides,
  rounds: number = roundsOf(context, sides[0].shape),
): Promise<{ [At in keyof Sides]: Cost[] }> {
  const { warmUpRounds } = sides[0].shape;
  const open: { side: Side; load: OpenLoad; costs: Cost[] }[] = [];
  for (const side of sides) {
    open.push({ side, load: await java.open(side.cluster.addresses, side.shape.load), costs: [] });
  }
  for (let round = 0; round < warmUpRounds + rounds; round++) {
    for (const { side, load, costs } of open) costs.push(await costOfRound(side, load));
  }
  for (const { load } of open) await load[Symbol.asyncDispose]();
  return open.map(({ costs }) => costs.slice(warmUpRounds)) as { [At in keyof Sides]: Cost[] };
}

function roundsOf(options: RowOptions, { roundsPerPair }: Shape): number {
  return roundsPerPair * pairsOf(options);
}

async function costOfRound({ cluster, shape }: Side, load: OpenLoad): Promise<Cost> {
  const before = await cluster.cpuTimes();
  await load.send(shape.records);
  const after = await cluster.cpuTimes();
  const mainThreads = after.mainThreads.map(
    (seconds, at) => (seconds - (before.mainThreads[at] ?? NaN)) * shape.scale,
  );
  const total = (after.total - before.total) * shape.scale;
  return { leader: mainThreads[0] ?? NaN, busiest: Math.max(...mainThreads), total };
}

/** The rounds of each shape on three Kafka brokers, which are stopped afterwards. */
export async function measureKafka(bench: Bench, shapes: readonly Shape[]): Promise<Cost[][]> {
  await using cluster = await startKafka(bench.context.directory, bench.security);
  const costs: Cost[][] = [];
  for (const shape of shapes) {
    costs.push(...(await measure(bench, [{ cluster, shape }], pairsOf(bench.context))));
  }
  return costs;
}

/** Pairs one figure of each round with that of the same round on another side. */
export function ratioOf(key: keyof Cost, values: readonly Cost[], limits: readonly Cost[]): Paired {
  return mediansOf(values.map((cost, at) => paired(cost[key], limits[at]?.[key] ?? NaN)));
}

export function medianOf(key: keyof Cost, costs: readonly Cost[]): number {
  return median(costs.map((cost) => cost[key]));
}

export function totalAgainstKafka(
  shape: Shape,
  ours: readonly Cost[],
  kafka: readonly Cost[],
): RowResult {
  const note =
    `all threads of three servers; the limit is three Apache Kafka ${KAFKA_VERSION} brokers with mutual TLS, ` +
    `without fsync, an ACL or their compiler threads; their rounds: ${kafka.map(({ total }) => total.toPrecision(3)).join(", ")}`;
  const named = { row: `${shape.name}, all servers, against Kafka`, unit: shape.unit, note };
  return told(named, medianOf("total", ours), medianOf("total", kafka));
}

export function methodOf(options: RowOptions, shape: Shape): string {
  const { load, records, warmUpRounds } = shape;
  return (
    `${roundsOf(options, shape)} rounds of ${records} records of ${load.valueBytes} B after ${warmUpRounds} warm-up rounds; ` +
    `Kafka's Java client, ${load.producers} producers with batch.size=${load.batchBytes}, ${load.partitions} partitions; ` +
    `three servers with mutual TLS and an ACL of ${POLICY_LINES} lines`
  );
}
