import * as limits from "../limits.ts";

/** `limits.compaction` has the defaults, and their reasons. The key table needs 64 bytes or more. */
export type CompactionLimits = typeof limits.compaction;

export interface CompactionCodecs {
  /** The records of a compressed batch. Rejects with a `ProglogError` if they cannot be decoded. */
  inflate(batch: Uint8Array): Promise<Uint8Array>;
  gzip(records: Uint8Array): Promise<Uint8Array>;
}

/** The memory that a round shares with the clients of the server. */
export interface CompactionMemory {
  /**
   * Starts to account for one compaction round's memory. Pass each change in usage to `hold`. `onCut` is called if the
   * server needs the memory for clients, and the round must then stop.
   */
  open(onCut: () => void): { hold(bytes: number): void; close(): void };
}

export interface CompactionOptions {
  readonly limits?: Partial<CompactionLimits> | undefined;
  /**
   * Compaction may always copy a fixed multiple of the bytes that clients append to a topic (see `allowance.ts`). This
   * is how many more bytes it may copy, per topic and hour. Default: 0, which means no limit.
   */
  readonly extraBytesPerHour?: number | undefined;
  /** If unset, compaction cannot decompress batches, so it stops at a partition's first compressed batch. */
  readonly codecs?: CompactionCodecs | undefined;
  /** Default: the memory is not counted. */
  readonly memory?: CompactionMemory | undefined;
}

export function limitsOf({ limits: given }: CompactionOptions): CompactionLimits {
  return Object.assign({}, limits.compaction, given);
}
