/**
 * # log: a durable, append-only log on one disk
 *
 * A log consists of *segments*. A segment has four files: the entries, a sparse *offset index*, a
 * sparse *time index*, and a *side* file with the state before its first entry. An *entry* is
 * Raft's envelope with a checksum. An entry of records contains a Kafka RecordBatch, which is
 * stored and served unchanged. Each entry has an *index* among all entries and the *base offset* of
 * its records, so no translation table is needed.
 *
 * Entries are written in groups, with one write and one `fdatasync` each (`appender.ts`). Every
 * group starts with a *fence* that records what was durable before it. With the fences, recovery
 * after a crash distinguishes an incomplete write, which was never acknowledged and is truncated,
 * from damage to durable data, which is never truncated and is reported as `DATA_LOSS` (`scan.ts`,
 * `recovery.ts`). `raft.state` also records how far the log was durable, so that a truncated file
 * is detected.
 *
 * Invariants: indexes have no gaps, and neither indexes nor offsets are reused; everything confirmed
 * by `sync` survives a crash of the process or the machine; recovery never truncates durable data;
 * after a failed fsync the log accepts no more entries, because a later fsync could succeed without
 * the lost data.
 *
 * Not implemented: compaction by key, memory-mapped indexes (Node has no maintained way), and a page
 * cache (the kernel's is better).
 *
 * The file formats are described in `docs/format.md`.
 *
 * The files of this folder:
 *
 * - The log for one process: `open-log`, `embedded-records`, `embedded-topics`, `embedded-writer`,
 *   `embedded-retention`.
 * - The log: `log` (combines the parts below), `options`, `appender` (the only writer), `reader`,
 *   `tail-cache`.
 * - Topics: `topic-table` (their names, settings and offsets), `topic-entry` (their entries),
 *   `topic-changes` (what an operator can change), `committed-topics`, `topic-reader`,
 *   `parts-index` (finds the records of a partition in a segment), `topic-retention`.
 * - Maintenance: `recovery` (opening), `cut` (truncation and replacement), `repair` and `scrub`
 *   (damage), `reclaim` (rewrites segments: `reclaimable`, `rewrite`, `replacement`, `emptied`), `erasures` (erased
 *   records: `erased-batch`, `erased-segments`), `history` and `log-state` (the state set by earlier entries), `retention`, `clocks` (segment ages
 *   despite wrong clocks).
 * - A segment: `segment`, `segment-list`, `segment-files`, `indexes`, `scan` (reads frames),
 *   `file-window`, `file-pool`.
 * - The formats: `entry` (its type is in `base`), `log-start` and `control`, `side` and `side-search`, `state-file`,
 *   `meta`, `wire` (entries between replicas).
 * - The data directory: `data-directory`, `directory-owner`, `lock`, `socket-directory`.
 * - The disk: `disk` (the interface), `disk-errors`, `real-disk`, `patient-disk` (waits for file
 *   descriptors), `space` (full disks), `overlay-disk` (changes in memory only).
 */
export { nextAppendedAt } from "./clocks.ts";
export type { Control, SideState } from "./control.ts";
export { openDataDirectory } from "./data-directory.ts";
export type { DataDirectory, DataDirectoryOptions } from "./data-directory.ts";
export type { Disk, DiskFile } from "./disk.ts";
export { ENTRY_TYPE, type Entry, type EntryType } from "../base/index.ts";
export { ENTRY_HEADER_BYTES, FENCE_BYTES } from "./entry.ts";
export type { ConfigurationAt, TermRun } from "./history.ts";
export { decodeLogStart, encodeLogStart } from "./log-start.ts";
export type { LogStart } from "./log-start.ts";
export { Log } from "./log.ts";
export { newClusterId } from "./meta.ts";
export { EmbeddedRecords } from "./embedded-records.ts";
export type { BatchesOptions, DurableRecords } from "./embedded-records.ts";
export { durableRecords } from "./embedded-topics.ts";
export type { CreateTopicOptions } from "./embedded-topics.ts";
export { EmbeddedLog, openLog } from "./open-log.ts";
export type { OpenLogOptions } from "./open-log.ts";
export type { LogOptions } from "./options.ts";
export { overlayDisk } from "./overlay-disk.ts";
export type { ReadBatchesOptions, ReadEntriesOptions } from "./reader.ts";
export { realDisk, syncDirectory, syncDirectorySync } from "./real-disk.ts";
export type { RecoveryReport } from "./recovery.ts";
export type { InTurn, EntrySource } from "./repair.ts";
export type { DamagedRange } from "./scan.ts";
export { decodeSide, encodeSide } from "./side.ts";
export type { PrefixMarker, Side } from "./side.ts";
export type { HardState } from "./state-file.ts";
export { topicsIn } from "./log-state.ts";
export { CommittedTopics } from "./committed-topics.ts";
export {
  comparePartitions,
  decodeRemovals,
  decodeTopicChange,
  DEFAULT_PARTITION,
  encodeParts,
  encodeRemovals,
  encodeTopicChange,
  offsetsOf,
  PART_HEAD_BYTES,
  partsOf,
} from "./topic-entry.ts";
export { eraseRecords, type OffsetRange } from "./erased-batch.ts";
export { checkErasure, tryErasure } from "./erasures.ts";
export type { Erasure, PartitionId, Removal, TopicChange, TopicPart } from "./topic-entry.ts";
export type { CommittedPartition, PartitionReads } from "./topic-reader.ts";
export { planChange } from "./topic-changes.ts";
export type { TopicRequest } from "./topic-changes.ts";
export { emptiedTopics } from "./topic-retention.ts";
export { type Partition, type Topic, TopicTable } from "./topic-table.ts";
export { logWire } from "./wire.ts";
