/** The persistent state of a group. The rest of its state follows from these values and from the records. */
import type { ConsumerOrder, GroupRange } from "#base";
import type { OffsetSet } from "./offset-set.ts";

/** A pseudo partition number for the group's dead letters, which the group reads after a redrive. */
export const DEAD_LETTERS = -1;

export interface GroupValue {
  readonly id: number;
  readonly name: string;
  readonly topic: string;
  readonly topicId: number;
  /** The authenticated client whose share the group counts against. */
  readonly owner: string;
  readonly order: ConsumerOrder;
  /** A random number that is hashed into each lease token. A reset changes it, which invalidates all earlier tokens. */
  readonly epoch: number;
  /** Whether an operator has paused the group. */
  readonly isPaused?: boolean;
  /**
   * Present if an operator has redriven or discarded individual dead letters. If it is absent, all dead letters below
   * `redriveTo` have been redriven, and no others.
   */
  readonly choice?: Choice | undefined;
  /** The marks of the unfinished redrives, oldest first. */
  readonly marks?: readonly RedriveMark[];
}

/** The place of one redrive in the queue. See `redrive-marks.ts`. */
export interface RedriveMark {
  /** The offsets of the redriven letters. */
  readonly letters: Ranges;
  /** The end offset of each partition at the time of the redrive. */
  readonly ends: readonly number[];
}

/** Ranges in ascending order that are not empty, adjacent or overlapping. */
export type Ranges = readonly GroupRange[];

/** The dead letters that an operator has selected to redrive or discard, as offsets in the dead-letter topic. */
export interface Choice {
  /** The offsets that were redriven or discarded. No later redrive includes them. */
  readonly settled: Ranges;
  /** The offsets selected for the latest redrive. The cursor treats all other dead letters as gaps. */
  readonly redriven: Ranges;
}

/** A worker's settings for retrying failed records. */
export interface RetryPolicy {
  readonly attempts: number;
  readonly delayMsMin: number;
  readonly delayMsMax: number;
}

/** A partition that a group reads. */
export interface SourceValue {
  readonly partition: number;
  /** Every record below this offset is finished or belongs to a lane. */
  readonly cursor: number;
  /** The number of records that were removed or erased before they were finished. */
  readonly skipped: number;
  /**
   * `redriveTopicId` is the id of the dead-letter topic, and `redriveTo` is the offset in that topic at which the
   * latest redrive ends. Both are 0 unless `partition` is `DEAD_LETTERS`.
   */
  readonly redriveTopicId: number;
  readonly redriveTo: number;
}

/**
 * Per-source bookkeeping from which the leader infers whether a finished record succeeded, so that it need not store an
 * outcome for each record. See `outcomes.ts`.
 */
export interface Outcomes {
  /** A finished record below this offset may have been skipped, so it cannot be assumed to have succeeded. */
  unknownBelow: number;
  /** All records that were dead-lettered during the current `generation` are below this offset. */
  deadBelow: number;
  /**
   * Saved in each dead letter. It changes when the group is recreated or reset, so that dead letters from before that
   * point are not mistaken for a record's current outcome.
   */
  readonly generation: number;
  /** The offsets of the dead letters that an operator has discarded. Used only by the `DEAD_LETTERS` source. */
  discarded: Ranges;
}

/** A grant is the set of leases that one worker call receives. These fields apply to every lease in the grant. */
export interface GrantValue {
  readonly worker: string;
  readonly requestId: string;
  readonly leaseMs: number;
  /** Whether the worker allows unlimited attempts, in which case lease expiries never cause a dead letter. */
  readonly isEndless: boolean;
  /** The retry settings that the call has specified, if any. */
  readonly policy?: Partial<RetryPolicy> | undefined;
}

export interface LeaseValue {
  /**
   * The `Context.serial` of the entry that granted the lease. It identifies the lease within its lane, because a lane
   * gets at most one lease per entry.
   */
  readonly serial: number;
  readonly from: number;
  readonly to: number;
  readonly isProbe: boolean;
  readonly grant: GrantValue;
}

export interface LaneValue {
  /**
   * Identifies the lane within its source. With `order: "key"`, this is the hash of the record key. With
   * `order: "partition"`, it is 0. A record that needs no ordering has its own lane, identified by `-1 - offset`.
   */
  readonly key: number;
  /** The lane's records below this offset are finished. */
  readonly from: number;
  /** Whether `from` is the offset of the lane's first record. If not, the scanner must find that record. */
  readonly hasHead: boolean;
  /** The number of the lane's unfinished records below the cursor. */
  readonly count: number;
  /** The lane's records from this offset on were never leased. */
  readonly leasedTo: number;
  /**
   * With `order: "key"`: the offsets of the lane's records after `from` and below `leasedTo`, if any. They are stored
   * because a new leader can receive results for them before its scanner has found them.
   */
  readonly leasedLater?: readonly number[] | undefined;
  /**
   * With `order: "key"`: the lane's records below this offset are cancelled, except for `from` and `leasedLater`. It is
   * set only if the group has no room for their ranges.
   */
  readonly cancelledTo?: number;
  /** The lane's records below this offset are suspected of crashing workers, and are leased alone. See `probes.ts`. */
  readonly suspectTo: number;
  /**
   * Late results are rejected for leases whose `serial` is at most this value. It is set when a lease is ended
   * explicitly, for example by a failure. An expiry does not set it, so an expired lease's results still count.
   */
  readonly endedSerial: number;
  /** When the record at the head of the lane got its first lease, in ms since 1970. 0 if it has never been leased. */
  readonly sinceMs: number;
  /** This field and the following ones apply to the lane's first unfinished record. */
  readonly failures: number;
  readonly expiries: number;
  readonly expiredProbes: number;
  /** The earliest time of the next attempt, in ms since 1970. */
  readonly notBeforeMs: number;
  /**
   * Whether the latest result postponed the record rather than failing it. It is stored only if the record has also
   * failed.
   */
  readonly wasPostponed?: boolean;
  readonly error: string;
  /** Whether the record is waiting to be dead-lettered. */
  readonly isDoomed: boolean;
  readonly lease: LeaseValue | undefined;
}

export interface StoredSource {
  value: SourceValue;
  /** Absent if the source was last stored by release 0.6.0 or earlier, which did not track outcomes. */
  readonly outcomes?: Outcomes;
  cancelled?: OffsetSet;
  readonly lanes: Map<number, LaneValue>;
}

export interface StoredGroup {
  value: GroupValue;
  /** Keyed by partition. */
  readonly sources: Map<number, StoredSource>;
}

/** The groups replayed from the state records, keyed by group id. */
export type StoredGroups = Map<number, StoredGroup>;

/** Adjusts a lane's timestamp after a clock step. 0 means unset, and stays 0. */
export function shifted(atMs: number, byMs: number): number {
  return atMs === 0 ? 0 : Math.max(1, atMs + byMs);
}
