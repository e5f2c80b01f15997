/** The persistent state of a group. The rest of its state follows from these values and from the records. */
import type { ConsumerOrder, GroupRange } from "#base";
import type { OffsetSet } from "./offset-set.ts";
import type { Rows } from "./table/rows.ts";

/** A pseudo partition number for the group's dead letters, from which redriven jobs run. */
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
  /** Whether the group's rows have the job ids of its topic. A topic has at most one such group. */
  readonly ownsIds?: boolean;
  /** Whether the group is that of a queue. It takes over the ids, and a deletion only retires it. */
  readonly isQueue?: boolean;
  /** Whether the group was deleted, but keeps its progress until a worker returns. Operators do not see it. */
  readonly isRetired?: boolean;
  /** No job that has lost its row was added with a call token after this time. */
  readonly forgottenAddedMs?: number;
  /** No delayed job that has lost its row was released after this entry. */
  readonly forgottenIndex?: number;
  /** The id of the topic in which a queue's group stores its outcomes, or 0. */
  readonly outcomesTopicId?: number;
  readonly totals?: Totals;
}

/** How many jobs of a queue's group have ended. `unreported` counts the cancelled ones that have no outcome yet. */
export const TOTALS = ["finished", "dead", "cancelled", "unreported"] as const;
export type Totals = Record<(typeof TOTALS)[number], number>;

/** The name of the group that keeps a topic's ids while it has no worker group. No client can use this name. */
export const STANDBY = "";

/** See `spans.ts`. A span stores the index of its kind. */
export const SPAN_KINDS = ["cancelled", "forgotten", "settled", "wanted", "diverted"] as const;
export type SpanKind = (typeof SPAN_KINDS)[number];

export interface SpanChange extends GroupRange {
  readonly kind: SpanKind;
  readonly isAdded: boolean;
}

/** Ranges in ascending order that are not empty, adjacent or overlapping. */
export type Ranges = readonly GroupRange[];

/** A worker's settings for retrying failed records. */
export interface RetryPolicy {
  readonly attempts: number;
  readonly delayMsMin: number;
  readonly delayMsMax: number;
}

/** A partition that a group reads. */
export interface SourceValue {
  readonly partition: number;
  /** Every record below this offset has ended, is held, or belongs to a lane. */
  readonly cursor: number;
  /** The number of records that were removed or erased before they were finished. */
  readonly skipped: number;
  /** All records that have died are below this offset. */
  readonly deadBelow: number;
  /** For `DEAD_LETTERS`: the id of the topic that the offsets of letters refer to. Otherwise 0. */
  readonly lettersTopicId: number;
  /**
   * After a reset or a change of the ids' owner: the records below this offset may have a tenant, but no row. 0 once the
   * group has passed them.
   */
  readonly replayedTo: number;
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
   * `order: "partition"`, it is 0. A held job, or a record that needs no ordering, has its own lane, with the key
   * `-1 - offset`.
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
  readonly cancelledTo: number;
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
  /** Whether the record is waiting to be dead-lettered. */
  readonly isDoomed: boolean;
  readonly lease: LeaseValue | undefined;
  /** Set if a late result has finished a held job while the next lease goes on. That lease still holds this key. */
  readonly heldKey?: HeldKey | undefined;
}

export interface HeldKey {
  readonly partition: number;
  readonly key: number;
}

export interface StoredSource {
  value: SourceValue;
  readonly spans: Partial<Record<SpanKind, OffsetSet>>;
  readonly lanes: Map<number, LaneValue>;
}

export interface StoredGroup {
  value: GroupValue;
  /** Keyed by partition. */
  readonly sources: Map<number, StoredSource>;
}

/** What replay has read from the state records. */
export interface StoredState {
  /** Keyed by group id. */
  readonly groups: Map<number, StoredGroup>;
  readonly rows: Rows;
  /** Whether a migration has completed in these records. */
  isMigrated: boolean;
  /** Whether these records have the hash of an erased id. */
  hasErasedRows?: boolean;
}

/** Adjusts a lane's timestamp after a clock step. 0 means unset, and stays 0. */
export function shifted(atMs: number, byMs: number): number {
  return atMs === 0 ? 0 : Math.max(1, atMs + byMs);
}
