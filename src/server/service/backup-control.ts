import type { BackupCursor, BackupState } from "#api/codecs";

/** The committed entries of this server, for backups. Implemented by `archive`. */
export interface BackupControl {
  /** Resolves when this server has everything that was acknowledged before the call. */
  barrier(signal: AbortSignal): Promise<BackupState>;
  cursorAt(index: number, signal: AbortSignal): Promise<BackupCursor | undefined>;
  /** The content of a pack, in chunks that fit into a message. It reads only when asked for more. */
  stream(fromIndex: number, lastIndex: number, signal: AbortSignal): AsyncIterable<Uint8Array>;
}
