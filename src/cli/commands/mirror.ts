import { isDeepStrictEqual } from "node:util";
import type { Command } from "commander";
import { DEFAULT_TOPIC, ProglogError } from "../../base/index.ts";
import type { LogRecord, Producer, RecordInput, Topic } from "../../client/index.ts";
import {
  addTopicOptions,
  connectToFollow,
  serverAddress,
  timeoutOption,
  topicOf,
  wholeNumber,
} from "../client-options.ts";
import type { ConnectionOptions, TopicChoice } from "../client-options.ts";
import { oversizedBatch, toAppend } from "../copied-record.ts";
import { counted } from "../output/counted.ts";
import { offsetsInWords } from "../output/offsets.ts";
import type { Progress } from "../output/terminal.ts";
import type { Context, Run } from "../run.ts";
import { addTlsOptions } from "../tls-options.ts";

interface MirrorOptions extends ConnectionOptions, TopicChoice {
  readonly from: string;
  readonly to: string;
  readonly untilEnd?: boolean;
  readonly shift: number;
  readonly name?: string;
}

/** How often the end of the source is read to show the lag. */
const LAG_INTERVAL_MS = 1_000;

export function define(command: Command, run: Run): void {
  addTlsOptions(command);
  addTopicOptions(command);
  command
    .requiredOption(
      "--from <host:port,…>",
      "RPC addresses of one or more servers of the cluster to copy",
      serverAddress,
    )
    .requiredOption(
      "--to <host:port,…>",
      "RPC addresses of one or more servers of the mirror",
      serverAddress,
    )
    .option("--until-end", "stop at the current end of the log instead of waiting for new records")
    .option(
      "--shift <offsets>",
      "offset in the log that becomes offset 0 of the mirror; use the same value at every start",
      wholeNumber(0),
      0,
    )
    .option(
      "--name <name>",
      "name of the producer that writes to the mirror; a second process with the same name and certificate ends the first (default: one for each partition)",
    )
    .addOption(timeoutOption())
    .option("--json", "print the result as a JSON object")
    .addHelpText(
      "after",
      "\nEach record is appended to the mirror at the offset that it has in the log, or not at all. So\n" +
        "mirroring resumes after any stop, never copies a record twice, and ends with an error if another\n" +
        "client appends to the mirror. If the log no longer begins at offset 0, use --shift. A record\n" +
        "without a time gets the time at which it is copied.",
    )
    .action(async (options: MirrorOptions) => {
      await run(options, (context) => mirror(context, options));
    });
}

async function mirror(context: Context, options: MirrorOptions): Promise<undefined> {
  const { signal, out, json, terminal } = context;
  const { shift } = options;
  await using original = await connectToFollow(context, options.from, options);
  await using mirrored = await connectToFollow(context, options.to, options);
  const source = topicOf(original, options);
  // The partition of a new topic is 0, so others must be created before.
  const target = topicOf(mirrored, options, (options.partition ?? 0) === 0);
  const producer = target.producer({ name: options.name ?? producerNameOf(options) });
  // Identify first: it fences an earlier process, whose appends could otherwise arrive after the end was read.
  const from = await producer
    .identify({ signal })
    .then(() => startOf(source, target, shift, signal))
    .then((start) => {
      producer.expectOffset(start - shift);
      return start;
    })
    .catch(async (error: unknown) => {
      await producer.close();
      throw error;
    });
  if (!json) terminal.say(`mirroring from offset ${from}`);
  const follow = !(options.untilEnd ?? false);
  const failed = new AbortController();
  const end = AbortSignal.any([signal, failed.signal]);
  const copy = new Copy(producer, from, () => failed.abort());
  await using lag = new Lag(source, copy, terminal.progress(), signal);
  lag.start();
  try {
    const consistency = follow ? "stale" : "linearizable";
    for await (const record of source.records({ from, follow, signal: end, consistency })) {
      const copied = toAppend(record);
      const batch = oversizedBatch(copied, `the record at offset ${record.offset}`);
      if (batch === undefined) {
        await copy.send(copied);
        continue;
      }
      // A producer rejects such a record. The expected offset keeps it from being copied twice.
      await producer.flush().catch(explained);
      await target.produceBatch(batch, record.offset - shift, end).catch(explained);
      copy.next = record.offset + 1;
      producer.expectOffset(copy.next - shift);
    }
  } catch (error) {
    // Closing the producer reports why the copy failed.
    if (!end.aborted) throw error;
  } finally {
    await producer.close().catch(explained);
  }
  if (json) out.json({ from, next: copy.next });
  else terminal.say(`mirrored ${counted(copy.next - from, "record")}, up to offset ${copy.next}`);
  return undefined;
}

/** Each partition has its own name, because a producer ends the earlier one of its name. */
function producerNameOf({ topic = DEFAULT_TOPIC, partition = 0 }: TopicChoice): string {
  return topic === DEFAULT_TOPIC ? "mirror" : `mirror/${partition}/${topic}`;
}

/**
 * The offset in the source at which mirroring continues. The end of the mirror is a linearizable read, because a
 * server that is behind would report a lower end, and records would be copied twice.
 */
async function startOf(
  source: Topic,
  target: Topic,
  shift: number,
  signal: AbortSignal,
): Promise<number> {
  const to = await target
    .offsets({ consistency: "linearizable", signal })
    .catch((error: unknown) => {
      // The first append creates the topic.
      if (ProglogError.from(error).code === "UNKNOWN_LOG") return { next: 0 };
      throw error;
    });
  const start = to.next + shift;
  let from = await source.offsets({ signal });
  if (start > from.next) from = await source.offsets({ consistency: "linearizable", signal });
  if (start >= from.lowest && start <= from.next) {
    if (to.next > 0) await checkLastCopy(source, target, to.next - 1, shift, signal);
    return start;
  }
  const hint =
    to.next === 0
      ? `: set --shift ${from.lowest} to mirror the remaining records`
      : start < from.lowest
        ? `: the records between were deleted before they were copied. Mirror the remaining ones into an empty log, with --shift ${from.lowest}`
        : ": the target is not a mirror of this log";
  const where = `the log has ${offsetsInWords(from.lowest, from.next)}`;
  throw new ProglogError(
    "OFFSET_OUT_OF_RANGE",
    `${where}, but the mirror needs offset ${start} next${hint}`,
  );
}

/** Rejects a target that is not a mirror of the source: its last record must be the same as in the source. */
async function checkLastCopy(
  source: Topic,
  target: Topic,
  offset: number,
  shift: number,
  signal: AbortSignal,
): Promise<void> {
  const [original, copy] = await Promise.all([
    readIfThere(source, offset + shift, signal),
    readIfThere(target, offset, signal),
  ]);
  if (original === undefined || copy === undefined || isCopyOf(copy, original)) return;
  const where = shift === 0 ? "" : ` (${offset + shift} in the log)`;
  const message = `the last record of the mirror, at offset ${offset}${where}, differs from that in the log`;
  throw new ProglogError("OFFSET_MISMATCH", `${message}: the target is not a mirror of this log`);
}

/** Undefined if the record was deleted by retention or is damaged. Mirroring continues without the comparison. */
async function readIfThere(
  client: Topic,
  offset: number,
  signal: AbortSignal,
): Promise<LogRecord | undefined> {
  try {
    // `minOffset` waits for a server that is behind.
    const records = client.records({ from: offset, limit: 1, minOffset: offset, signal });
    for await (const record of records) return record;
  } catch (error) {
    const { code } = ProglogError.from(error);
    if (code !== "OFFSET_OUT_OF_RANGE" && code !== "DATA_LOSS") throw error;
  }
  return undefined;
}

function isCopyOf(copy: LogRecord, original: LogRecord): boolean {
  // It may have been erased after it was copied.
  const { key: wasKey, value: wasValue } = original;
  if (wasKey === null && wasValue === null && original.headers.length === 0) return true;
  const { key, value, headers, timestampMs = copy.timestampMs } = toAppend<RecordInput>(original);
  return isDeepStrictEqual(
    [copy.key, copy.value, copy.headers, copy.timestampMs],
    [key, value, headers, timestampMs],
  );
}

type MirroredRecord = Parameters<Producer["send"]>[0] & { readonly offset: number };

/** The producer sends the expected offset with each append, so a mismatch means that another client appended. */
function explained(caught: unknown): never {
  const error = ProglogError.from(caught);
  if (error.code !== "OFFSET_MISMATCH") throw error;
  const causes = "another client appends to the mirror, or --from and --to are the same log";
  const message = `${causes}: ${error.message}`;
  throw new ProglogError(error.code, message, { cause: error, details: error.details });
}

/** Appends records to the mirror, and knows how many of them are durable. */
class Copy {
  readonly #producer: Producer;
  /** Called as soon as an append fails: the next record of the source may come much later. */
  readonly #onFailure: () => void;
  /** The source's offset below which all records are durable in the mirror. */
  next: number;

  constructor(producer: Producer, from: number, onFailure: () => void) {
    this.#producer = producer;
    this.#onFailure = onFailure;
    this.next = from;
  }

  async send(record: MirroredRecord): Promise<void> {
    const sent = this.#producer.trySend(record) ?? (await this.#producer.send(record));
    const { offset } = record;
    sent.ack.then(
      () => (this.next = offset + 1),
      () => this.#onFailure(),
    );
  }
}

/** Shows on a terminal how many records the mirror is behind. */
class Lag implements AsyncDisposable {
  readonly #source: Topic;
  readonly #copy: Copy;
  readonly #signal: AbortSignal;
  readonly #progress: Progress;
  #timer: NodeJS.Timeout | undefined;
  #reading: Promise<void> | undefined;

  constructor(source: Topic, copy: Copy, progress: Progress, signal: AbortSignal) {
    this.#source = source;
    this.#copy = copy;
    this.#progress = progress;
    this.#signal = signal;
  }

  start(): void {
    if (!this.#progress.isShown) return;
    this.#timer = setInterval(() => {
      this.#reading ??= this.#read().finally(() => {
        this.#reading = undefined;
      });
    }, LAG_INTERVAL_MS);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#timer);
    await this.#reading;
    this.#progress.clear();
  }

  async #read(): Promise<void> {
    try {
      const { next } = await this.#source.offsets({ signal: this.#signal });
      const behind = Math.max(0, next - this.#copy.next);
      this.#progress.show(() => `at offset ${this.#copy.next}, ${behind} behind`);
    } catch {
      // The copy reports errors of the source.
    }
  }
}
