import { crc32 } from "node:zlib";

const RECORDS = 0;
const TOPIC_RECORDS = 6;
const TRANSACTION = 9;
const PART_HEAD_BYTES = 16;
const BATCH_PREFIX_BYTES = 12;
/** A batch of this size has lost its records to a removal. */
const BATCH_HEAD_BYTES = 61;

interface Entry {
  readonly index: number;
  readonly term: number;
  readonly type: number;
  readonly payload: Uint8Array;
}

/**
 * Digests of the entries in messages. A replica may have removed or erased the records of an entry. It must
 * then still have everything else, and the digest is that of the whole entry, as it was sent first.
 * Parsed from `docs/internals/format.md`, without the code of the log.
 */
export class ContentDigests {
  /** By index and term: the digests of a whole entry, and of what a removal leaves. */
  readonly #known = new Map<string, { readonly whole: number; readonly rest: number }>();

  of({ index, term, type, payload }: Entry): number {
    const parts = type === RECORDS ? [{ batch: payload, formerBytes: 0 }] : partsOf(type, payload);
    const isWhole = parts.every(
      ({ batch }) => batch.length > BATCH_HEAD_BYTES && !hasErased(batch),
    );
    const whole = crc32(payload);
    const key = `${index}/${term}`;
    const rest = parts.reduce(
      (digest, part) => crc32(restOf(part), digest),
      crc32(payload.subarray(0, headBytesOf(type, payload)), type),
    );
    // The batches of a copy look erased from the start.
    if (isWhole || !this.#known.has(key)) this.#known.set(key, { whole, rest });
    const known = this.#known.get(key);
    return known?.rest === rest ? known.whole : whole;
  }
}

/** Whether the content of some records is erased. */
function hasErased(batch: Uint8Array): boolean {
  return ((batch[21] as number) & 0x40) !== 0;
}

/** The size when it was appended: without its records, in place of the checksum; otherwise at the end. */
function sizeOf(stored: Uint8Array): number {
  const view = new DataView(stored.buffer, stored.byteOffset, stored.byteLength);
  if (stored.length === BATCH_HEAD_BYTES) return view.getUint32(17);
  // The highest bit marks the batch of a copy.
  return hasErased(stored) ? view.getUint32(stored.length - 4, true) % 2 ** 31 : stored.length;
}

interface Part {
  readonly topicId: number;
  readonly partition: number;
  readonly batch: Uint8Array;
  readonly formerBytes: number;
}

/** The batches for topics in an entry. */
export function partsOf(type: number, payload: Uint8Array): Part[] {
  if (type !== TOPIC_RECORDS && type !== TRANSACTION) return [];
  const view = new DataView(payload.buffer, payload.byteOffset, payload.byteLength);
  const parts: Part[] = [];
  for (let at = headBytesOf(type, payload); at < payload.length;) {
    const topicId = Number(view.getBigUint64(at, true));
    const partition = view.getUint32(at + 8, true);
    const end = at + PART_HEAD_BYTES + view.getUint32(at + 12, true);
    const stored = payload.subarray(at + PART_HEAD_BYTES, end);
    const batchBytes = BATCH_PREFIX_BYTES + view.getUint32(at + PART_HEAD_BYTES + 8);
    const batch = stored.subarray(0, batchBytes);
    parts.push({ topicId, partition, batch, formerBytes: sizeOf(stored) });
    at = end;
  }
  return parts;
}

/** The bytes before the parts, which no removal changes. */
function headBytesOf(type: number, { buffer, byteOffset }: Uint8Array): number {
  return type === TRANSACTION ? new DataView(buffer, byteOffset).getUint32(0, true) : 0;
}

/** Offsets, size (only in topics), number of records and the producer's stamp. */
function restOf({ batch, formerBytes }: Pick<Part, "batch" | "formerBytes">): Uint8Array {
  const rest = Buffer.alloc(38);
  rest.writeUInt32BE(formerBytes, 0);
  rest.set(batch.subarray(0, 8), 4);
  rest.set(batch.subarray(12, 16), 12);
  rest.set(batch.subarray(23, 27), 16);
  rest.set(batch.subarray(43, 61), 20);
  return rest;
}
