/** Reads what `log export` has written. */
import { readRecordLine } from "#api/codecs";
import {
  batchBaseOffset,
  batchSizeAt,
  checkBatchChecksum,
  invalid,
  isGapBatch,
  ProglogError,
  readBatchHeader,
  validateBatchHeader,
} from "#base";
import type { RecordInput } from "#base";
import { openBatch } from "#storage/compression";
import { toAppend, watchOrigins } from "../copied-record.ts";
import { checkTimestamp } from "../input-timestamps.ts";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "../limits.ts";
import { JSON_LINE_BYTES_MAX, readLines } from "../lines.ts";
import type { Context } from "../run.ts";
import { beginsMark, readMark } from "./export-marks.ts";
import type { Mark } from "./export-marks.ts";

export type ImportItem = Mark | ExportedRecord;

export interface ExportedRecord {
  readonly record: RecordInput & { readonly isErased?: true };
  /** The record's original offset; undefined if the input omits it, or mixes partitions. */
  readonly offset: number | undefined;
}

const NEWLINE = 0x0a;
/** Matches the `offset` field at the start of a JSON record line from `log export` or `consume`. */
const OFFSET_FIELD = /^\{"offset":(\d+),/;
const OFFSET_FIELD_BYTES = `{"offset":${Number.MAX_SAFE_INTEGER},`.length;

/** Adds the name of the file to errors of the operating system. */
export async function* readable(
  chunks: AsyncIterable<Buffer>,
  name: string,
): AsyncGenerator<Buffer> {
  try {
    yield* chunks;
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).syscall === undefined) throw cause;
    const { message } = ProglogError.from(cause);
    throw new ProglogError("INVALID_ARGUMENT", `${name} cannot be read: ${message}`, { cause });
  }
}

/**
 * Parses JSON lines. `isTopic` is true if the target is a topic other than `default`, and so can hold oversized
 * records.
 */
export async function* jsonItems(
  context: Context,
  chunks: AsyncIterable<Buffer>,
  name: string,
  isTopic: boolean,
): AsyncGenerator<ImportItem> {
  let takesOversized = isTopic;
  const lineBytesMax = (): number =>
    takesOversized ? baseLimits.recordJsonCharsMax : JSON_LINE_BYTES_MAX;
  const watch = watchOrigins(context);
  let lineNumber = 0;
  for await (const line of readLines(chunks, name, lineBytesMax)) {
    lineNumber += 1;
    const where = `line ${lineNumber}`;
    if (beginsMark(line)) {
      checkMarkBytes(line.length, where);
      takesOversized = true;
      yield readMark(line, where);
      continue;
    }
    const headersMax = takesOversized ? baseLimits.readableHeadersMax : baseLimits.recordHeadersMax;
    const isMixed = watch(line, where);
    const record = readRecordLine(line, where, headersMax);
    if (record === undefined) continue;
    yield {
      record: checkTimestamp(record, line, where),
      offset: isMixed ? undefined : offsetIn(line),
    };
  }
}

function offsetIn(line: Uint8Array): number | undefined {
  const start = Buffer.from(line.subarray(0, OFFSET_FIELD_BYTES)).toString("latin1");
  const digits = OFFSET_FIELD.exec(start)?.[1];
  return digits === undefined ? undefined : Number(digits);
}

/** Reads consecutive batches, and checks the checksum of each before its records are used. */
export async function* batchItems(chunks: AsyncIterable<Buffer>): AsyncGenerator<ImportItem> {
  let rest: Buffer = Buffer.alloc(0);
  const later: Buffer[] = [];
  let missingBytes = 0;
  for await (const chunk of chunks) {
    // Collect chunks until the batch is complete. Concatenating after each chunk would copy a large batch many times.
    later.push(chunk);
    missingBytes -= chunk.length;
    if (missingBytes > 0) continue;
    rest = Buffer.concat([rest, ...later.splice(0)]);
    for (let size = firstItemBytes(rest); size > 0; size = firstItemBytes(rest)) {
      missingBytes = size - rest.length;
      if (missingBytes > 0) break;
      const item = rest.subarray(0, size);
      rest = rest.subarray(size);
      if (beginsMark(item)) {
        yield readMark(item, BETWEEN_BATCHES);
        continue;
      }
      if (isGapBatch(item)) {
        checkBatchChecksum(item, readBatchHeader(item));
        yield { record: { value: null, isErased: true }, offset: batchBaseOffset(item) };
        continue;
      }
      validateBatchHeader(item, false, baseLimits.largeRecordBytesMax);
      const cursor = await openBatch(item);
      while (cursor.next()) yield { record: toAppend(cursor.record()), offset: cursor.offset };
    }
  }
  rest = Buffer.concat([rest, ...later]);
  // Any remaining bytes are an incomplete item. Parsing them throws the specific error.
  if (beginsMark(rest)) yield readMark(rest, BETWEEN_BATCHES);
  else if (rest.length > 0) batchSizeAt(rest, 0);
}

const BETWEEN_BATCHES = "a line between the batches";

/** The size of the batch or JSON mark line at the start of `bytes`, or 0 if more input is needed to tell. */
function firstItemBytes(bytes: Buffer): number {
  if (bytes.length < 12) return 0;
  if (beginsMark(bytes)) {
    const size = bytes.indexOf(NEWLINE) + 1;
    checkMarkBytes(size || bytes.length, BETWEEN_BATCHES);
    return size;
  }
  const size = 12 + bytes.readInt32BE(8);
  if (size > baseLimits.largeBatchBytesMax || size <= 12) {
    throw new ProglogError(
      "CORRUPT_BATCH",
      `a batch has an impossible size (${size} bytes): the input was not produced by log export --format batches`,
    );
  }
  return size;
}

function checkMarkBytes(bytes: number, where: string): void {
  if (bytes <= limits.exportMarkBytesMax) return;
  const message = `${where} is not valid log export output: it is longer than ${limits.exportMarkBytesMax} bytes`;
  throw invalid(message);
}
