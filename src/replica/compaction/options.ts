import { withFields } from "../../base/index.ts";
import * as limits from "../limits.ts";

/** The limits of rounds. `limits.ts` has the defaults, and their reasons. */
export interface CompactionLimits {
  readonly intervalMs: number;
  readonly recentMs: number;
  readonly retryMs: number;
  /** At least 64. */
  readonly keyTableBytesMax: number;
  readonly recordsMax: number;
  readonly stepBytes: number;
  readonly spanRecordsMin: number;
  readonly batchBytesMax: number;
  /** 0: no limit. */
  readonly bytesPerSecond: number;
  readonly uncommittedBytesMax: number;
  readonly loopShare: number;
  readonly spaceFactor: number;
  readonly smallCopyBytes: number;
}

export interface CompactionCodecs {
  /** The records of a compressed batch. Rejects with a `ProglogError` if they cannot be decoded. */
  inflate(batch: Uint8Array): Promise<Uint8Array>;
  gzip(records: Uint8Array): Promise<Uint8Array>;
}

/** The memory that a round shares with the clients of the server. */
export interface CompactionMemory {
  readonly bytesMax: number;
  /** `onCut` is called if the memory is needed for clients. */
  open(onCut: () => void): { hold(bytes: number): void; close(): void };
}

export interface CompactionOptions {
  readonly limits?: Partial<CompactionLimits> | undefined;
  /** Without them, a round ends before the first compressed batch. */
  readonly codecs?: CompactionCodecs | undefined;
  /** Default: the memory is not counted. */
  readonly memory?: CompactionMemory | undefined;
}

export function limitsOf({ limits: given, memory }: CompactionOptions): CompactionLimits {
  const all = Object.assign({}, limits.compaction, given);
  const shareBytes = Math.floor((memory?.bytesMax ?? Infinity) * limits.compactionMemoryShare);
  return withFields(all, { keyTableBytesMax: Math.min(all.keyTableBytesMax, shareBytes) });
}
