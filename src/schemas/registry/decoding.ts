import { setImmediate as nextTurn } from "node:timers/promises";
import {
  BatchBuilder,
  batchEndOffset,
  CopyBatchBuilder,
  gapBatches,
  isCompressed,
  readBatchHeader,
  recordSize,
  Semaphore,
} from "#base";
import type { RecordCursor } from "#base";
import { namesSchema } from "#schemas/formats";
import type { DecodedPart, FindSchema, SchemaFormats, Turn } from "#schemas/formats";
import type { PartitionReader } from "#server/service";
import { cursorIn, inflateBatch, isUnreadable } from "#storage/compression";
import * as limits from "./limits.ts";

/** A guess at the size of a decoded record, so that a small read decodes few. */
const RECORD_BYTES = 256;

/** A read in progress. */
interface Read extends Turn {
  readonly find: FindSchema;
  readonly batches: Uint8Array[];
  offset: number;
  leftBytes: number;
}

/** Shows partitions with JSON in place of the keys and values that name a schema. */
export class Decoding {
  readonly #formats: SchemaFormats;
  readonly #inflated = new Semaphore(limits.decodedInflationsMax, { perSubjectMax: 1 });

  constructor(formats: SchemaFormats) {
    this.#formats = formats;
  }

  /** Each caller gets its own view, because clients may read different schemas. */
  viewOf(log: PartitionReader, find: FindSchema, client: string | undefined): PartitionReader {
    const own: Partial<PartitionReader> = {
      viewOf: (other) => this.viewOf(other, find, client),
      readCached: () => undefined,
      read: async (offset, leftBytes, signal, isolation) => {
        const read: Read = { find, client, signal, batches: [], offset, leftBytes };
        const stored = await log.read(offset, leftBytes, signal, isolation);
        const endsAtMs = performance.now() + limits.decodedReadMs;
        for (const batch of stored) {
          const add = (): Promise<void> => this.#add(batch, read);
          await (isCompressed(batch) ? this.#inflated.run(add, client) : add());
          const isFull = read.leftBytes <= 0 || read.offset < batchEndOffset(batch);
          if (isFull || performance.now() >= endsAtMs) break;
        }
        return read.batches;
      },
    };
    const get = (_: unknown, name: keyof PartitionReader): unknown => {
      const member: unknown = Reflect.get(name in own ? own : log, name);
      return typeof member === "function" ? member.bind(log) : member;
    };
    return new Proxy<PartitionReader>(log, { get });
  }

  /** Adds at least one offset, unless the read has batches already. */
  async #add(batch: Uint8Array, read: Read): Promise<void> {
    const open = await openerOf(batch, read.client);
    if (open === undefined) {
      if (read.batches.length === 0 || batch.length <= read.leftBytes) push(read, [batch]);
      return;
    }
    const [ahead, cursor] = [open(), open()];
    for (const each of [ahead, cursor]) each.skipTo(read.offset);
    const countMax = Math.max(1, Math.ceil(read.leftBytes / RECORD_BYTES));
    // A slice without a known schema waits for no thread, and would not let other calls run.
    await nextTurn();
    const { count, parts } = await this.#formats.decode(ahead, countMax, read.find, read);
    const { leaderEpoch } = readBatchHeader(batch);
    const copy = new CopyBatchBuilder(read.offset, read.leftBytes);
    const builder = new BatchBuilder();
    let isWhole = true;
    for (let position = 0, next = 0; isWhole && cursor.next(); position++) {
      const first = next;
      while (parts[next]?.position === position) next += 1;
      isWhole = position < count && copy.add(replaced(cursor, parts.slice(first, next), builder));
    }
    if (copy.count > 0) push(read, copy.finish(leaderEpoch));
    if (isWhole) push(read, gapBatches(read.offset, batchEndOffset(batch), leaderEpoch));
  }
}

function push(read: Read, batches: readonly Uint8Array[]): void {
  for (const batch of batches) {
    read.batches.push(batch);
    read.offset = batchEndOffset(batch);
    read.leftBytes -= batch.length;
  }
}

/** Undefined if the batch stays as it is: it names no schema, or is too large or damaged. */
async function openerOf(
  batch: Uint8Array,
  client: string | undefined,
): Promise<(() => RecordCursor) | undefined> {
  if (batch.length > limits.batchBytesMax) return undefined;
  try {
    const inflated = isCompressed(batch)
      ? await inflateBatch(batch, limits.inflatedBatchBytesMax, client)
      : undefined;
    const open = (): RecordCursor => cursorIn(batch, inflated?.records);
    return inflated?.hasOversizedRecord !== true && namesSchema(open()) ? open : undefined;
  } catch (caught) {
    if (isUnreadable(caught)) return undefined;
    throw caught;
  }
}

/** A cursor at the decoded record, or the same cursor if that would be too large. */
function replaced(
  cursor: RecordCursor,
  parts: readonly DecodedPart[],
  builder: BatchBuilder,
): RecordCursor {
  if (parts.length === 0) return cursor;
  const record = { key: cursor.key(), value: cursor.value(), headers: [...cursor.headers()] };
  for (const { part, name, json } of parts) {
    record[part] = Buffer.from(json);
    record.headers.push({ key: `proglog-${part}-schema`, value: Buffer.from(String(name)) });
  }
  if (recordSize(record) > limits.recordBytesMax) return cursor;
  builder.addChecked(record, cursor.timestampMs);
  const decoded = cursorIn(builder.finish({ baseOffset: cursor.offset }), undefined);
  decoded.next();
  return decoded;
}
