import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { paced } from "../../support/pace.ts";
import { rated, ratedAgainst, told } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { percentile } from "../../support/statistics.ts";
import { Checker, valueOf } from "../../support/values.ts";

const MB = 1e6;
const RECORD = { value: Buffer.alloc(1_024, "x") };
const RETENTION_MS = 10_000;
const SLOW_RECORDS_PER_SECOND = 10;
/** One of so many records is timed. */
const TIMED_RECORDS = 16;
const SAMPLE_MS = 500;
/** Disk use rises and falls with each pass of retention, so the peaks of two such periods are compared. */
const PEAK_SECONDS = 20;
const FREEING_SECONDS_MAX = 180;
/** The records of the active segment stay. */
const LEFT_BYTES_MAX = 160 * MB;

/**
 * A server with default settings, one record that is kept forever, and a slow topic that is kept too. So
 * no segment can be deleted, and all space of a busy topic must come back by rewrites.
 */
async function run({ directory, quick }: RowContext): Promise<RowResult[]> {
  const burst = await inBurst(join(directory, "burst"), quick ? 600 : 2_000);
  const [seconds, settlingSeconds] = quick ? [80, 50] : [300, 60];
  const perSecond = burst.perSecond / 2;
  const steady = await inSteadyState(join(directory, "steady"), perSecond, seconds);
  const peakBytes = (from: number, to: number): number =>
    Math.max(...steady.samples.filter(({ at }) => at >= from && at < to).map(({ bytes }) => bytes));
  const settledBytes = peakBytes(settlingSeconds - PEAK_SECONDS, settlingSeconds);
  const laterBytes = peakBytes(settlingSeconds, Infinity);
  const appendedBytes = steady.perSecond * (seconds - settlingSeconds) * RECORD.value.length;
  const mbOf = (records: number): number => (records * RECORD.value.length) / MB;
  // In a quick run, 5 % are less than one segment, so its growth has no goal.
  const growth = (named: Parameters<typeof told>[0], percent: number): RowResult =>
    quick ? told(named, percent) : rated(named, percent, { is: "<", bound: 5 });
  const load = `half the highest rate for ${seconds} s, a retention of ${RETENTION_MS / 1_000} s`;
  return [
    told(
      { row: "records of 1 KiB beside permanent ones, highest rate", unit: "MB/s" },
      mbOf(burst.perSecond),
    ),
    ratedAgainst(
      {
        row: "reclaiming expired records",
        unit: "ms CPU/MB",
        note: "the limit is the server's processor time for appending them",
      },
      { value: burst.freedMs, limit: burst.appendedMs, ratio: burst.freedMs / burst.appendedMs },
      { is: "<=", bound: 0.5 },
    ),
    ratedAgainst(
      {
        row: "appends while records expire",
        unit: "MB/s",
        note: `${load}; the limit is that rate`,
      },
      {
        value: mbOf(steady.perSecond),
        limit: mbOf(perSecond),
        ratio: steady.perSecond / perSecond,
      },
      { is: ">=", bound: 0.98 },
    ),
    growth(
      {
        row: "disk usage growth while records expire",
        unit: "%",
        note: `of the bytes that were appended after ${settlingSeconds} s; the peak was ${Math.round(settledBytes / MB)} MB in the ${PEAK_SECONDS} s before, and ${Math.round(laterBytes / MB)} MB afterwards`,
      },
      (100 * (laterBytes - settledBytes)) / appendedBytes,
    ),
    told(
      {
        row: "appends while records expire, p99",
        unit: "ms",
        note: `from the call of send() to the acknowledgement; the median is ${percentile(steady.latenciesMs, 0.5).toFixed(1)} ms`,
      },
      percentile(steady.latenciesMs, 0.99),
    ),
  ];
}

/** The highest rate, and the server's processor time for each MB: to append it, and later to free it. */
async function inBurst(
  directory: string,
  mb: number,
): Promise<{ perSecond: number; appendedMs: number; freedMs: number }> {
  await using server = await AgentServer.start(directory);
  await using client = connect(server.address);
  await client.createTopic("busy");
  const send = async (records: number): Promise<void> => {
    await using producer = client.topic("busy").producer();
    for (let n = 0; n < records; n++) await producer.send(RECORD);
    await producer.flush();
  };
  const appended = await besidePermanent(client, async () => {
    const records = (mb * MB) / RECORD.value.length;
    // Warms up both processes.
    await send(records / 10);
    const startMs = performance.now();
    const cpuSeconds = server.cpuSeconds;
    await send(records);
    const perSecond = (1_000 * records) / (performance.now() - startMs);
    return { perSecond, appendedMs: (1_000 * (server.cpuSeconds - cpuSeconds)) / mb };
  });
  const usedBytes = (): number => diskBytes(directory, server.pid);
  const peakBytes = usedBytes();
  const cpuSeconds = server.cpuSeconds;
  await client.changeTopic("busy", { retention: { ms: 1 } });
  const endMs = performance.now() + 1_000 * FREEING_SECONDS_MAX;
  while (usedBytes() > LEFT_BYTES_MAX && performance.now() < endMs) await sleep(SAMPLE_MS);
  const freedMb = (peakBytes - usedBytes()) / MB;
  return { ...appended, freedMs: (1_000 * (server.cpuSeconds - cpuSeconds)) / freedMb };
}

interface SteadyState {
  readonly perSecond: number;
  /** The disk use, by the seconds since the first append. */
  readonly samples: readonly { readonly at: number; readonly bytes: number }[];
  readonly latenciesMs: readonly number[];
}

async function inSteadyState(
  directory: string,
  perSecond: number,
  seconds: number,
): Promise<SteadyState> {
  await using server = await AgentServer.start(directory);
  await using client = connect(server.address);
  await client.createTopic("busy", { retention: { ms: RETENTION_MS } });
  return await besidePermanent(client, async () => {
    await using producer = client.topic("busy").producer();
    const samples: { at: number; bytes: number }[] = [];
    const latenciesMs: number[] = [];
    const startMs = performance.now();
    const elapsed = (): number => (performance.now() - startMs) / 1_000;
    let records = 0;
    for (let at = 0; at < seconds; at = elapsed()) {
      if (at * 1_000 >= samples.length * SAMPLE_MS) {
        samples.push({ at, bytes: diskBytes(directory, server.pid) });
      }
      for (; records < at * perSecond; records++) {
        const sentMs = performance.now();
        const sent = await producer.send(RECORD);
        // `flush` reports a failure.
        if (records % TIMED_RECORDS === 0) {
          sent.ack.then(() => latenciesMs.push(performance.now() - sentMs)).catch(() => undefined);
        }
      }
      await sleep(1);
    }
    await producer.flush();
    return { perSecond: records / elapsed(), samples, latenciesMs };
  });
}

/** Appends the records that are kept while the work runs, and reads them afterwards. */
async function besidePermanent<T>(client: Client, work: () => Promise<T>): Promise<T> {
  for (const name of ["settings", "slow"]) await client.createTopic(name);
  await client.topic("settings").produce({ value: valueOf(0) });
  await using producer = client.topic("slow").producer();
  const stop = new AbortController();
  // `flush` reports a failure.
  const send = (n: number): void =>
    void producer.send({ value: valueOf(n) }).catch(() => undefined);
  const sending = paced(SLOW_RECORDS_PER_SECOND, Infinity, send, stop.signal);
  const result = await work().finally(() => stop.abort());
  const counts = { settings: 1, slow: await sending };
  await producer.flush();
  for (const [name, count] of Object.entries(counts)) {
    const checker = new Checker(name);
    for await (const { value, offset } of client.topic(name).records()) checker.take(value, offset);
    checker.end(count);
  }
  return result;
}

/** The size of all files in a folder. On Linux, also of deleted ones that the process has not closed yet. */
function diskBytes(directory: string, pid: number): number {
  const statsIn = (folder: string, recursive: boolean) =>
    readdirSync(folder, { recursive, encoding: "utf8" }).flatMap(
      (name) => statSync(join(folder, name), { throwIfNoEntry: false }) ?? [],
    );
  const descriptors = `/proc/${pid}/fd`;
  const open = existsSync(descriptors) ? statsIn(descriptors, false) : [];
  return [...statsIn(directory, true), ...open.filter(({ nlink }) => nlink === 0)]
    .filter((stats) => stats.isFile())
    .reduce((sum, { size }) => sum + size, 0);
}

export const row: Row = { run };
