/** The magic number without its lowest four bits, which may have any value. */
const MAGIC = 0x184d2a5;
const HEAD_BYTES = 8;

/**
 * Returns the position after any skippable frames that begin at `start`. lz4 and zstd use the same format for these
 * frames (RFC 8878, section 3.1.2). If the last frame is truncated, the returned position is past the end of `view`.
 */
export function afterSkippableFrames(view: DataView, start: number): number {
  let at = start;
  while (at + HEAD_BYTES <= view.byteLength && view.getUint32(at, true) >>> 4 === MAGIC) {
    at += HEAD_BYTES + view.getUint32(at + 4, true);
  }
  return at;
}
