/** The type of an entry. Unknown types are rejected, never skipped. */
export const ENTRY_TYPE = {
  records: 0,
  noop: 1,
  configuration: 2,
  logStart: 3,
  producerCreated: 4,
  featureLevel: 5,
  /** Appends record batches to partitions of topics other than `default`. */
  topicRecords: 6,
  /** Creates, changes or deletes a topic. */
  topic: 7,
  /** Removes the oldest records of partitions. */
  removal: 8,
  /**
   * Updates the state of a transactional id, or ends its transaction by writing commit or abort markers to partitions.
   */
  transaction: 9,
  /**
   * Starts building a partition's compacted copy, switches the partition to the finished copy, or abandons the copy.
   */
  compaction: 10,
  /** Removes idle transient producers (those that clients register for `produce()`) and their deduplication state. */
  producersExpired: 11,
  /**
   * A placeholder for consecutive entries that were dropped from a sparse segment. It is never appended as a new entry.
   */
  skip: 253,
  /**
   * Stands in for consecutive entries whose records have all been removed. This type occurs only in the log's files.
   */
  emptied: 254,
  /**
   * A marker at the start of each disk write, which states how much of the log was already durable. This type occurs
   * only in the log's files.
   */
  fence: 255,
} as const;

/**
 * The highest feature level that this version supports. A log's current level is set by its latest `featureLevel`
 * entry. A newer version raises the log's level before it writes data that this version cannot read.
 */
export const FEATURE_LEVEL_MAX = 8;

/** The feature level required for topics other than `default`. */
export const TOPICS_LEVEL = 1;

/** The feature level required for consumers. Earlier versions would let clients modify the consumers' state. */
export const CONSUMERS_LEVEL = 2;

/** The feature level required for transactional ids. */
export const TRANSACTIONS_LEVEL = 3;

/** The feature level required to start a compaction round. */
export const COMPACTION_LEVEL = 4;

/** The feature level from which a leader rejects a forwarded append whose `partitionCount` differs from the topic's. */
export const PLACEMENT_LEVEL = 5;

/** The feature level required to pause groups, and to redrive or discard selected dead letters. */
export const CONTROLS_LEVEL = 5;

/** The feature level required for delayed records. An older leader would never append them to their topics when due. */
export const DELAYS_LEVEL = 5;

/** The feature level required for schemas and `schema.validation`. Earlier leaders would not validate records. */
export const SCHEMAS_LEVEL = 5;

/** The feature level required for appends above `batchBytesMax`. Earlier versions would treat them as corruption. */
export const LARGE_RECORDS_LEVEL = 5;

/** The feature level required for groups that use the KIP-848 protocol. */
export const MODERN_GROUPS_LEVEL = 5;

/**
 * The feature level that all servers must support before tiered storage starts. With tiered storage, the archive holds
 * the only copy of old records, so whichever server becomes the leader must be able to maintain that archive. No type
 * of log entry depends on this level.
 */
export const TIERING_LEVEL = 5;

/**
 * The feature level at which servers may keep sparse segments, and may drop an erased offset range from the log's state
 * once its batches have been removed.
 */
export const SPARSE_LEVEL = 6;

/** The feature level required for schedules with `overlap`. */
export const OVERLAP_LEVEL = 6;

/** The feature level required to expire idle transient producers, which clients register for `produce()` calls. */
export const PRODUCER_EXPIRY_LEVEL = 7;

/** The feature level required for sorted segments, and for sorted packs in the archive. */
export const SORTED_LEVEL = 7;

/** The feature level required for `retention.unfinished=keep`, which an older leader would ignore. */
export const KEEP_UNFINISHED_LEVEL = 7;

/** The feature level required for `backlog.bytes.max`, which an older leader would ignore. */
export const BACKLOG_LIMIT_LEVEL = 8;

/** The feature level required to store which topics a Kafka group was assigned before its first commit. */
export const ASSIGNED_TOPICS_LEVEL = 8;

/** A leader that supports this feature level can return receipts for forwarded appends. The log's level is irrelevant. */
export const RECEIPTS_LEVEL = 8;

/** The feature level for job ids, and for the receipts of delayed and deduplicated appends. */
export const JOB_IDS_LEVEL = 8;

/** The feature level at which worker groups can store cancelled jobs. */
export const CANCEL_LEVEL = 8;

/** Allows the internal topic that stores client quotas. */
export const QUOTAS_LEVEL = 8;

/** The entry types that belong only to the on-disk format, and are not Raft entries. */
export const FILE_ONLY_TYPES: ReadonlySet<number> = new Set([ENTRY_TYPE.emptied, ENTRY_TYPE.fence]);

export type EntryType = (typeof ENTRY_TYPE)[keyof typeof ENTRY_TYPE];

/**
 * An entry of the replicated log. Raft, the peer connections and storage all share the same object, so it must not be
 * modified after it is appended.
 */
export interface Entry {
  /** Indexes start at 1 and have no gaps. */
  readonly index: number;
  /** The term of the leader that appended it. */
  readonly term: number;
  readonly type: EntryType;
  /**
   * The offset of the entry's first record. If the entry has no records, this is the offset that the next record will
   * get.
   */
  readonly baseOffset: number;
  /**
   * Milliseconds since 1970. Never lower than the previous entry's, except after the correction of
   * a wrong clock.
   */
  readonly appendedAt: number;
  /** The number of records; 0 for all types except `records`. */
  readonly recordCount: number;
  /**
   * In an entry of type `records`, this is exactly one RecordBatch, with its base offset and leader epoch filled in.
   * `storage/log/format/topic-entry.ts` defines the payload formats of the topic-related entry types.
   */
  readonly payload: Uint8Array;
}
