import { createReadStream } from "node:fs";
import { addAbortSignal } from "node:stream";
import { startReplica } from "../../agent/index.ts";
import type { DataLog } from "../../agent/index.ts";
import { readRecordLine } from "../../api/index.ts";
import {
  BatchBuilder,
  batchSizeAt,
  DEFAULT_TOPIC,
  isCompressed,
  membersOf,
  ProglogError,
  unknownPartition,
  validateBatch,
  validateBatchHeader,
} from "../../base/index.ts";
import type { RecordInput, TopicPartition } from "../../base/index.ts";
import { openBatch } from "../../compression/index.ts";
import { connectTo } from "../client-options.ts";
import type { ConnectionOptions } from "../client-options.ts";
import { oversizedBatch, toAppend } from "../copied-record.ts";
import * as limits from "../limits.ts";
import { JSON_LINE_BYTES_MAX, readTextLines } from "../lines.ts";
import { counted } from "../output/counted.ts";
import type { Context } from "../run.ts";
import { typedPath } from "../user-input.ts";
import { openOffline } from "./data-directory.ts";

export interface ImportOptions extends ConnectionOptions, TopicPartition {
  readonly dataDir?: string;
  readonly address?: string;
  readonly format: "ndjson" | "batches";
}

/** The target of an import. */
interface Sink {
  /** Number of records that are durable. */
  readonly appended: number;
  /** Resolves when there is room for the next one. */
  send(record: RecordInput): Promise<unknown>;
  /** Resolves when all records are durable. */
  finish(): Promise<void>;
}

/** Appends all records of a file or of standard input in their order, at new offsets. */
export async function importLog(
  context: Context,
  file: string | undefined,
  options: ImportOptions,
): Promise<undefined> {
  const { dataDir, address } = options;
  if ((dataDir === undefined) === (address === undefined)) {
    throw new ProglogError(
      "CONFIGURATION",
      "the target of the import is missing or not unique: set either --data-dir or --address",
    );
  }
  const isTopic = options.topic !== DEFAULT_TOPIC;
  if (!isTopic && options.partition !== 0) throw unknownPartition(options, 1);
  if (address !== undefined && isTopic) {
    const text = "--topic needs --data-dir: only the topic default can be imported to --address";
    throw new ProglogError("CONFIGURATION", text);
  }
  const isStandardInput = file === undefined || file === "-";
  const name = isStandardInput ? "standard input" : typedPath(file);
  const source = isStandardInput ? context.stdin() : createReadStream(name);
  const chunks = readable(addAbortSignal(context.signal, source) as AsyncIterable<Buffer>, name);
  const records =
    options.format === "ndjson" ? jsonRecords(chunks, name, isTopic) : batchRecords(chunks);
  if (address !== undefined) await intoServer(context, records, address, options);
  else if (dataDir !== undefined) await intoDirectory(context, records, dataDir, options, isTopic);
  return undefined;
}

async function intoServer(
  context: Context,
  records: AsyncIterable<RecordInput>,
  address: string,
  options: ConnectionOptions,
): Promise<void> {
  await using client = connectTo(context, address, options);
  const producer = client.producer({ deliveryTimeoutMs: 1_000 * options.timeout });
  let appended = 0;
  const count = (): number => (appended += 1);
  await sendAll(context, records, {
    get appended() {
      return appended;
    },
    send: async (record) => {
      const { ack } = producer.trySend(record) ?? (await producer.send(record));
      // Closing the producer reports why an append failed.
      ack.then(count, () => undefined);
    },
    finish: () => producer.close(),
  });
}

async function intoDirectory(
  context: Context,
  records: AsyncIterable<RecordInput>,
  dataDir: string,
  { topic, partition }: TopicPartition,
  takesOversized: boolean,
): Promise<void> {
  const to = { to: { topic, partition, create: true } };
  await using data = await openOffline(context, dataDir, "append");
  refuseShared(data, dataDir);
  const noAddress = { rpcAddress: "", httpAddress: "", fsyncRelaxed: false };
  const { clusterId, name } = data.directory.meta;
  await using replica = await startReplica(data, {
    describe: () => ({ ...noAddress, clusterId, id: name }),
  });
  const builder = new BatchBuilder();
  let appended = 0;
  const append = async (): Promise<void> => {
    const { count } = builder;
    if (count === 0) return;
    await replica.appendBatch(builder.finish(), to);
    appended += count;
  };
  await sendAll(context, records, {
    get appended() {
      return appended;
    },
    send: async (record) => {
      const place = `record ${appended + builder.count + 1} of the input`;
      const oversized = takesOversized ? oversizedBatch(record, place) : undefined;
      if (oversized !== undefined) {
        await append();
        await replica.appendBatch(oversized, to);
        appended += 1;
        return;
      }
      if (builder.add(record, Date.now())) return;
      await append();
      builder.add(record, Date.now());
    },
    finish: append,
  });
}

/** Rejects the directory of a server that has others: they would not get the records. */
function refuseShared({ directory, log }: DataLog, dataDir: string): void {
  const { clusterId, replicaId } = directory.meta;
  const others = membersOf(log.hardState.configuration).filter(
    (member) => member.replicaId !== replicaId,
  );
  if (clusterId === "") {
    const text = `the server of ${dataDir} has not joined a cluster yet: start it, and import to --address`;
    throw new ProglogError("CONFIGURATION", text);
  }
  if (others.length === 0) return;
  const names = others.map(({ name }) => name).toSorted();
  throw new ProglogError(
    "CONFIGURATION",
    `the log in ${dataDir} is shared with ${names.join(", ")}: import to --address of one of the servers`,
  );
}

/** Sends all records. Prints how many were appended even after an error, so that they are not imported twice. */
async function sendAll(
  context: Context,
  records: AsyncIterable<RecordInput>,
  sink: Sink,
): Promise<void> {
  const { out, json, terminal } = context;
  const progress = terminal.progress();
  let count = 0;
  try {
    for await (const record of records) {
      await sink.send(record);
      count += 1;
      progress.show(() => `${count} records`);
    }
  } finally {
    progress.clear();
    await sink.finish().finally(() => {
      const { appended } = sink;
      const open = count - appended;
      const rest = open === 0 ? "" : `, ${open} not acknowledged`;
      if (json) out.json({ records: appended });
      else terminal.say(`${counted(appended, "record")} imported${rest}`);
    });
  }
}

/** Adds the name of the file to errors of the operating system. */
async function* readable(chunks: AsyncIterable<Buffer>, name: string): AsyncGenerator<Buffer> {
  try {
    yield* chunks;
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).syscall === undefined) throw cause;
    const { message } = ProglogError.from(cause);
    throw new ProglogError("INVALID_ARGUMENT", `${name} cannot be read: ${message}`, { cause });
  }
}

/** The export of a topic can have oversized records. */
async function* jsonRecords(
  chunks: AsyncIterable<Buffer>,
  name: string,
  isTopic: boolean,
): AsyncGenerator<RecordInput> {
  const lineBytesMax = isTopic ? limits.recordJsonCharsMax : JSON_LINE_BYTES_MAX;
  const headersMax = isTopic ? limits.readableHeadersMax : limits.recordHeadersMax;
  let lineNumber = 0;
  for await (const line of readTextLines(chunks, name, lineBytesMax)) {
    lineNumber += 1;
    const record = readRecordLine(line, `line ${lineNumber}`, headersMax);
    if (record !== undefined) yield record;
  }
}

/** Reads consecutive batches, and checks each completely. */
async function* batchRecords(chunks: AsyncIterable<Buffer>): AsyncGenerator<RecordInput> {
  let rest: Buffer = Buffer.alloc(0);
  for await (const chunk of chunks) {
    rest = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    for (let size = wholeBatchBytes(rest); size > 0; size = wholeBatchBytes(rest)) {
      const batch = rest.subarray(0, size);
      rest = rest.subarray(size);
      if (isCompressed(batch)) validateBatchHeader(batch);
      else validateBatch(batch);
      const cursor = await openBatch(batch);
      while (cursor.next()) yield toAppend(cursor.record());
    }
  }
  // The rest is not a complete batch: this throws the reason.
  if (rest.length > 0) batchSizeAt(rest, 0);
}

/** The size of the first batch; 0 if the batch is not complete. */
function wholeBatchBytes(bytes: Buffer): number {
  if (bytes.length < 12) return 0;
  const size = 12 + bytes.readInt32BE(8);
  if (size > limits.batchBytesMax || size <= 12) {
    throw new ProglogError(
      "CORRUPT_BATCH",
      `a batch has an impossible size, ${size} bytes: the input is not from log export --format batches`,
    );
  }
  return size <= bytes.length ? size : 0;
}
