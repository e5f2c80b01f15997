/** The magic number without its lowest four bits, which may have any value. */
const MAGIC = 0x184d2a5;
const HEAD_BYTES = 8;

/**
 * The position after the skippable frames at `start`, which lz4 and zstd define alike (RFC 8878,
 * section 3.1.2). It is beyond the end if the last one is truncated.
 */
export function afterSkippableFrames(view: DataView, start: number): number {
  let at = start;
  while (at + HEAD_BYTES <= view.byteLength && view.getUint32(at, true) >>> 4 === MAGIC) {
    at += HEAD_BYTES + view.getUint32(at + 4, true);
  }
  return at;
}
