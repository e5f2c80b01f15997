/** The persistent state of a group. The rest of its state follows from these values and from the records. */
import type { ConsumerOrder, GroupRange } from "#base";

/** A pseudo partition number for the group's dead letters, which the group reads after a redrive. */
export const DEAD_LETTERS = -1;

export interface GroupValue {
  readonly id: number;
  readonly name: string;
  readonly topic: string;
  readonly topicId: number;
  /** The subject whose quota the group counts against. */
  readonly owner: string;
  readonly order: ConsumerOrder;
  /** A random number that changes with each reset. It signs lease tokens. */
  readonly epoch: number;
  /** This and `choice` need `CONTROLS_LEVEL`. */
  readonly isPaused?: boolean;
  /** If absent, exactly the dead letters below `redriveTo` are redriven. */
  readonly choice?: Choice | undefined;
}

/** Ranges in ascending order that are not empty, adjacent or overlapping. */
export type Ranges = readonly GroupRange[];

/** Offsets of dead letters. */
export interface Choice {
  /** The offsets that were redriven or discarded. No later redrive includes them. */
  readonly settled: Ranges;
  /** The offsets of the latest redrive, which treats all other offsets as gaps. */
  readonly redriven: Ranges;
}

/** How a worker wants failures to be treated. */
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
  /** For dead letters: the id of their topic, and the end of the latest redrive. Otherwise 0. */
  readonly redriveTopicId: number;
  readonly redriveTo: number;
}

/** Determines the outcomes of a source's finished records, without state per record. See `outcomes.ts`. */
export interface Outcomes {
  /** A finished record below this offset may have been skipped. */
  unknownBelow: number;
  /** No record from this offset on has become a dead letter in this generation. */
  deadBelow: number;
  /** Changes for a new group and after a reset, when earlier dead letters no longer indicate an outcome. */
  readonly generation: number;
  /** For dead letters: the discarded offsets. */
  discarded: Ranges;
}

/** The values shared by all leases of one call. */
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
  /** The number of the entry with the lease. A lane gets at most one lease in an entry. */
  readonly serial: number;
  readonly from: number;
  readonly to: number;
  readonly isProbe: boolean;
  readonly grant: GrantValue;
}

export interface LaneValue {
  /** The hash of the records' key; 0 in the order `partition`; `-1 - offset` for a record without order. */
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
   * In the order `key`: the offsets of the lane's records between `from` and `leasedTo`, if there are any. They are
   * stored because a result can finish them before the scanner has run. This needs `CONTROLS_LEVEL`.
   */
  readonly leasedLater?: readonly number[] | undefined;
  /** The lane's records below this offset are leased as probes. */
  readonly suspectTo: number;
  /** Leases up to this serial were ended explicitly rather than by expiry, so their late results do not count. */
  readonly endedSerial: number;
  /** When the first record was first leased, in ms since 1970; 0 if it was not. */
  readonly sinceMs: number;
  /** This and the following fields describe the first record. */
  readonly failures: number;
  readonly expiries: number;
  readonly expiredProbes: number;
  /** The earliest time of the next attempt, in ms since 1970. */
  readonly notBeforeMs: number;
  readonly error: string;
  /** Whether the record is waiting to be dead-lettered. */
  readonly isDoomed: boolean;
  readonly lease: LeaseValue | undefined;
}

export interface StoredSource {
  value: SourceValue;
  /** Absent if release 0.6.0 or an earlier one has written the value. */
  readonly outcomes?: Outcomes;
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
