/**
 * Bytes that are fixed, but not yet copied into one array. Copying tens of megabytes would block the event loop, so a
 * snapshot lets its user do that over several turns.
 */
export interface ByteSnapshot {
  readonly length: number;
  /** Views of the bytes, in order. Later changes of their source do not affect them. Do not modify them. */
  pieces(): Iterable<Uint8Array>;
}

/** Joins snapshots and arrays without copying them. The arrays must not change afterwards. */
export function snapshotOf(parts: readonly (ByteSnapshot | Uint8Array)[]): ByteSnapshot {
  return {
    length: parts.reduce((sum, { length }) => sum + length, 0),
    *pieces() {
      for (const part of parts) {
        if ("pieces" in part) yield* part.pieces();
        else yield part;
      }
    },
  };
}

export function bytesOfSnapshot(snapshot: ByteSnapshot): Uint8Array {
  const bytes = new Uint8Array(snapshot.length);
  let at = 0;
  for (const piece of snapshot.pieces()) {
    bytes.set(piece, at);
    at += piece.length;
  }
  return bytes;
}
