/**
 * # archive: backups, the continuous archive, and restoring from both
 *
 * An archive is one more copy of the committed entries, with segment boundaries of its own. Its
 * objects never change, except `head`, which is replaced by compare-and-swap.
 */
export * as limits from "./limits.ts";
export type { ListedObject, ObjectBody, ObjectStore, StoredObject } from "./stores/object-store.ts";
export { checkConditions } from "./stores/conditions.ts";
export { openStore, storeKind, type StoreOptions } from "./stores/open-store.ts";
export { retrying, type RetryOptions } from "./stores/retry.ts";
export { tarFileOutput, type TarOutput, TarWriter } from "./stores/tar-writer.ts";
export type { Pack } from "./packs/pack.ts";
export { type BackupSource, logSource, type PackSource, type SourceState } from "./packs/source.ts";
export { receivePack } from "./packs/stream.ts";
export { takeOver, takeOverForStart } from "./catalog/claim.ts";
export { type Head, isIncomplete } from "./catalog/head.ts";
export { rebuildHead } from "./catalog/rebuild.ts";
export { type ArchiveView, readArchive } from "./catalog/view.ts";
export { ArchiveWriter, type ArchiveWriterOptions } from "./writer/archive-writer.ts";
export {
  type BackupProgress,
  type BackupSummary,
  runBackup,
  runOneTimeBackup,
} from "./writer/backup.ts";
export type { WriterLimits } from "./writer/limits.ts";
export { archiveEntrySource } from "./restore/entry-source.ts";
export {
  type ArchiveDescription,
  type ArchivePoint,
  configurationAtEnd,
  describeArchive,
  planRestore,
  type RestorableRange,
  type RestorePlan,
  type RestoreTarget,
} from "./restore/plan.ts";
export type { Progress } from "./restore/reading.ts";
export { abortOpenTransactions } from "./restore/open-transactions.ts";
export { restoreLog } from "./restore/restore.ts";
export { verifyArchive } from "./restore/verify.ts";
