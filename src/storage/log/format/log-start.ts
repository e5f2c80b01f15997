import { getU64, KEPT_ERASURES_LEVEL, putU64, unsupportedFormat } from "#base";

/**
 * Where the log starts, and its retention rule. The leader decides it and replicates it as an
 * entry, so that all replicas start at the same offset.
 *
 * Payload of an entry of type `logStart`, little-endian: index u64 · offset u64 · retention bytes u64 ·
 * retention ms u64. A retention of 0 is unlimited. From `KEPT_ERASURES_LEVEL` on, one zero byte follows.
 */
export interface LogStart {
  /** The first index to keep. Entries below it may be deleted. */
  readonly index: number;
  /** The first readable offset. */
  readonly offset: number;
  readonly retentionBytes: number;
  readonly retentionMs: number;
}

export const LOG_START_BYTES = 32;

export const logStartInitial: LogStart = {
  index: 1,
  offset: 0,
  retentionBytes: 0,
  retentionMs: 0,
};

export function encodeLogStart(start: LogStart, featureLevel: number): Uint8Array {
  const bytes = new Uint8Array(LOG_START_BYTES + Number(featureLevel >= KEPT_ERASURES_LEVEL));
  writeLogStart(bytes, 0, start);
  return bytes;
}

/**
 * Whether a `logStart` entry drops the erasure ranges before it, as all such entries do in release 0.9.0. The entry
 * itself says so, because every server and every replay must derive the same topic table from it.
 */
export function dropsErasures(payload: Uint8Array): boolean {
  return payload.length === LOG_START_BYTES;
}

export function writeLogStart(into: Uint8Array, at: number, start: LogStart): void {
  putU64(into, at, start.index);
  putU64(into, at + 8, start.offset);
  putU64(into, at + 16, start.retentionBytes);
  putU64(into, at + 24, start.retentionMs);
}

export function readLogStart(bytes: Uint8Array, at: number): LogStart {
  return {
    index: getU64(bytes, at),
    offset: getU64(bytes, at + 8),
    retentionBytes: getU64(bytes, at + 16),
    retentionMs: getU64(bytes, at + 24),
  };
}

/** Decodes the payload of a `logStart` entry. Throws `UNSUPPORTED_FORMAT` if it is invalid. */
export function decodeLogStart(payload: Uint8Array): LogStart {
  if (payload.length !== LOG_START_BYTES && payload.length !== LOG_START_BYTES + 1) {
    throw unsupportedFormat("a `logStart` entry must be 32 or 33 bytes long");
  }
  return readLogStart(payload, 0);
}
