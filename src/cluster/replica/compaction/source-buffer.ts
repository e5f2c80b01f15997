/**
 * Packs the input batches of a compaction job into one buffer. Posting each batch to a worker thread as a separate
 * object would take longer than the marking job itself.
 */

/**
 * The layout of the header that precedes each batch in the buffer. It has three 64-bit floats: the batch's size, the
 * number of its first record, and its append time. `bytes` is the size of the header.
 */
const HEAD = { batchBytes: 0, firstRecord: 8, appendedAt: 16, bytes: 24 } as const;
/** The cost of copying a byte, relative to marking one. */
const COPIED_WORK_BYTES = 1 / 4;
const COPIED_BYTES_PER_STEP = 256 * 1024;
const GROWTH_FACTOR = 1.25;

export interface SourceBatch {
  readonly batch: Uint8Array;
  readonly firstRecord: number;
  readonly appendedAt: number;
}

/**
 * A queue of batches that can be transferred to a worker thread. The batches are copied into `bytes`, because a batch
 * read from the log can share its memory with a cache.
 */
export interface SourceBuffer {
  bytes: Uint8Array<ArrayBuffer>;
  start: number;
  end: number;
}

export function emptySourceBuffer(): SourceBuffer {
  return { bytes: new Uint8Array(0), start: 0, end: 0 };
}

/**
 * Copies a batch into the buffer, and yields the work done, in bytes. `usualBytes` is how much the caller normally adds
 * before it drains the buffer, and limits how much spare capacity is allocated.
 */
export function* addSource(
  buffer: SourceBuffer,
  { batch, firstRecord, appendedAt }: SourceBatch,
  usualBytes: number,
): Generator<number, void> {
  const batchAt = buffer.end + HEAD.bytes;
  const end = batchAt + batch.length;
  if (end > buffer.bytes.length) {
    const grown = new Uint8Array(Math.min(2 * end, Math.max(end, usualBytes) * GROWTH_FACTOR));
    yield* copy(buffer.bytes.subarray(0, buffer.end), grown, 0);
    buffer.bytes = grown;
  }
  const head = new DataView(buffer.bytes.buffer, buffer.end);
  head.setFloat64(HEAD.batchBytes, batch.length);
  head.setFloat64(HEAD.firstRecord, firstRecord);
  head.setFloat64(HEAD.appendedAt, appendedAt);
  yield* copy(batch, buffer.bytes, batchAt);
  buffer.end = end;
}

/** Dequeues the oldest batch. The result shares the buffer's memory, so the next `addSource` invalidates it. */
export function takeSource(buffer: SourceBuffer): SourceBatch | undefined {
  if (buffer.end === 0) return undefined;
  const head = new DataView(buffer.bytes.buffer, buffer.start);
  const batchAt = buffer.start + HEAD.bytes;
  buffer.start = batchAt + head.getFloat64(HEAD.batchBytes);
  const batch = buffer.bytes.subarray(batchAt, buffer.start);
  if (buffer.start === buffer.end) buffer.start = buffer.end = 0;
  const firstRecord = head.getFloat64(HEAD.firstRecord);
  return { batch, firstRecord, appendedAt: head.getFloat64(HEAD.appendedAt) };
}

function* copy(from: Uint8Array, to: Uint8Array, toAt: number): Generator<number, void> {
  for (let at = 0; at < from.length; at += COPIED_BYTES_PER_STEP) {
    const chunk = from.subarray(at, at + COPIED_BYTES_PER_STEP);
    to.set(chunk, toAt + at);
    yield chunk.length * COPIED_WORK_BYTES;
  }
}
