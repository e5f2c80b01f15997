import { randomBytes } from "node:crypto";
import type { Command } from "commander";
import { ProglogError } from "#base";
import type { Client } from "#clients/node";
import {
  addClientOptions,
  addressOf,
  byteSize,
  connectTo,
  wholeNumber,
} from "../client-options.ts";
import type { ClientOptions } from "../client-options.ts";
import * as baseLimits from "../../base/limits.ts";
import { table } from "../output/table.ts";
import type { ProgressLine } from "../output/terminal.ts";
import type { Context, Run } from "../run.ts";

interface BenchOptions extends ClientOptions {
  readonly records: number;
  readonly size: number;
}

/** The result of one part of the benchmark. */
interface Measurement {
  readonly what: string;
  readonly records: number;
  readonly seconds: number;
  /** The measured times from sending a record to its acknowledgement. Empty for the read benchmark. */
  readonly latenciesMs: number[];
}

/** The batched phase of the benchmark measures the latency of one in every `SAMPLE_EVERY` records. */
const SAMPLE_EVERY = 97;
/** The maximum number of records in the phase that waits for each acknowledgement. */
const SINGLE_RECORDS_MAX = 500;

export function define(command: Command, run: Run): void {
  addClientOptions(command);
  command
    .option(
      "--records <number>",
      "number of records to append and read back",
      wholeNumber(1),
      100_000,
    )
    .option("--size <bytes>", "value size per record, such as 100 or 1KiB", byteSize, 100)
    .option("--json", "print one JSON object for each line of the table")
    .addHelpText(
      "after",
      "\nThe records are appended to the default topic and are not deleted afterwards.",
    )
    .action((options: BenchOptions) => run(options, (context) => bench(context, options)));
}

async function bench(context: Context, options: BenchOptions): Promise<void> {
  const { out, json, signal, terminal } = context;
  const { records, size } = options;
  const address = addressOf(context, options);
  if (size > baseLimits.recordBytesMax) {
    throw new ProglogError(
      "RECORD_TOO_LARGE",
      `--size ${size} is too large: the maximum record size is ${baseLimits.recordBytesMax} bytes`,
    );
  }
  await using client = connectTo(context, options);
  const value = randomBytes(size);
  terminal.say(`appending ${records} records of ${size} bytes to the log at ${address}`);
  const load: Load = { client, value, records, signal, progress: terminal.progress() };
  const measurements = [await produceAll(load), await produceSingly(load), await consumeAll(load)];
  const results = measurements.map((each) => figuresOf(each, size));
  if (json) for (const figures of results) out.json(figures);
  else out.line(table([HEADINGS, ...results.map(toRow)]));
}

interface Load {
  readonly client: Client;
  readonly value: Uint8Array;
  readonly records: number;
  readonly signal: AbortSignal;
  readonly progress: ProgressLine;
}

/** Measures batched appends: sends records to a producer as fast as the producer accepts them. */
async function produceAll(load: Load): Promise<Measurement> {
  const { client, value, records, signal, progress } = load;
  const latenciesMs: number[] = [];
  const producer = client.producer();
  const start = performance.now();
  try {
    for (let sent = 0; sent < records; sent++) {
      const before = performance.now();
      const { ack } = producer.trySend({ value }) ?? (await producer.send({ value }, { signal }));
      if (sent % SAMPLE_EVERY === 0) {
        ack.then(
          () => latenciesMs.push(performance.now() - before),
          (error: unknown) => ProglogError.from(error),
        );
      }
      if (sent % 1_024 === 0) signal.throwIfAborted();
      progress.show(() => `producing: ${sent} of ${records}`);
    }
  } finally {
    await producer.close();
    progress.clear();
  }
  return { what: "produce, batched", records, seconds: secondsSince(start), latenciesMs };
}

/** Appends one record at a time, each after the acknowledgement of the one before. */
async function produceSingly(load: Load): Promise<Measurement> {
  const { client, value, signal, progress } = load;
  const records = Math.min(SINGLE_RECORDS_MAX, load.records);
  const latenciesMs: number[] = [];
  const start = performance.now();
  for (let sent = 0; sent < records; sent++) {
    const before = performance.now();
    await client.produce({ value }, { signal });
    latenciesMs.push(performance.now() - before);
    progress.show(() => `producing one by one: ${sent} of ${records}`);
  }
  progress.clear();
  return { what: "produce, one by one", records, seconds: secondsSince(start), latenciesMs };
}

async function consumeAll({ client, records, signal, progress }: Load): Promise<Measurement> {
  const { lowest, next } = await client.offsets({ signal });
  const from = Math.max(lowest, next - records);
  const start = performance.now();
  let read = 0;
  for await (const record of client.records({ from, limit: records, signal })) {
    read += 1;
    progress.show(() => `consuming: offset ${record.offset}`);
  }
  progress.clear();
  return { what: "consume", records: read, seconds: secondsSince(start), latenciesMs: [] };
}

function secondsSince(start: number): number {
  return (performance.now() - start) / 1_000;
}

const HEADINGS = ["what", "records", "records/s", "MB/s", "p50 ms", "p99 ms"];

function toRow(figures: ReturnType<typeof figuresOf>): string[] {
  const { what, records, recordsPerSecond, megabytesPerSecond, p50Ms, p99Ms } = figures;
  const numbers = [megabytesPerSecond, p50Ms, p99Ms].map((each) => each?.toFixed(2) ?? "");
  return [what, String(records), recordsPerSecond.toFixed(0), ...numbers];
}

function figuresOf({ what, records, seconds, latenciesMs }: Measurement, size: number) {
  return {
    what,
    records,
    recordsPerSecond: records / seconds,
    megabytesPerSecond: (records * size) / seconds / 1e6,
    p50Ms: percentile(latenciesMs, 0.5),
    p99Ms: percentile(latenciesMs, 0.99),
  };
}

/** The nearest-rank percentile; `fraction` is from 0 to 1. */
function percentile(measured: readonly number[], fraction: number): number | undefined {
  const sorted = measured.toSorted((a, b) => a - b);
  return sorted[Math.max(0, Math.ceil(fraction * sorted.length) - 1)];
}
