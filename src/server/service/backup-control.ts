import type { BackupCursor, BackupState } from "#api/codecs";

/** The committed entries of this server, for backups. Implemented by `archive`. */
export interface BackupControl {
  /** Resolves when this server has everything that was acknowledged before the call. */
  barrier(signal: AbortSignal): Promise<BackupState>;
  cursorAt(index: number, signal: AbortSignal): Promise<BackupCursor | undefined>;
  /** Streams the content of a pack in chunks that each fit into a message. The log is read only on demand. */
  stream(fromIndex: number, lastIndex: number, signal: AbortSignal): AsyncIterable<Uint8Array>;
}
