/**
 * The call `Work`, by which a worker reports results and takes leases. gRPC and HTTP have the same
 * fields.
 *
 * A *group* is a name and a topic, with its progress. A *lane* is the unfinished records that must keep
 * their order: those of one key, or of one partition. A *lease* gives the front of a lane to one worker
 * for a time.
 */
import type { ProglogError } from "../errors.ts";
import type { GroupWait } from "../gen/messages.ts";
import type { HeldRange } from "../held-back.ts";
import type { RecordInput } from "../records/append.ts";
import type { RecordHeader } from "../records/batch.ts";
import type { Delay } from "./delays.ts";

/** Which records wait for each other: those of one key, those of one partition, or none. */
export type ConsumerOrder = "key" | "partition" | "none";

/** Where a new group begins. A list has one offset for each partition. */
export type ConsumerStart = "start" | "end" | Date | readonly number[];

/**
 * `from` and `order` are stored with a new group. The others apply to the leases and results of the call.
 * Attempts and delays that the call with a result does not state are those of its lease.
 */
export interface WorkSettings {
  /** Default: `start`. */
  readonly from?: ConsumerStart | undefined;
  /** Default: that of the group, and `key` for a new one. Another one than the group's is refused. */
  readonly order?: ConsumerOrder | undefined;
  /** The failures after which a record becomes a dead letter. `Infinity` holds its lane instead. */
  readonly attempts?: number | undefined;
  /** The delay after the first failure. It doubles up to the second value. */
  readonly delayMsMin?: number | undefined;
  readonly delayMsMax?: number | undefined;
  readonly leaseMs?: number | undefined;
  /** The records that all calls with this setting lease in a second. */
  readonly ratePerSecond?: number | undefined;
  /** The call gets no lease while the group has so many; with `maxRecords`, so many calls with leases. */
  readonly groupConcurrency?: number | undefined;
}

/**
 * In each outcome, the records of the lease below `offset` are done. For the record at `offset`:
 *
 * - `done`: it is finished. The lease ends if this is its last record, and continues otherwise.
 * - `fail`: it used an attempt. The lease ends, and the lane waits for `delayMs` or the backoff.
 * - `reject`: it becomes a dead letter. The lease ends.
 * - `release`: it used no attempt. The lease ends, and the lane waits for `delayMs`, if there is one.
 * - `extend`: its handler still runs. The time of the lease begins again.
 */
export type WorkOutcome = "done" | "fail" | "reject" | "release" | "extend";

/** A record that is appended in the entry that finishes the handled record, and therefore once. */
export interface WorkOutput {
  readonly topic: string;
  /** Default: the partition of the key; for a record without a key, any. */
  readonly partition?: number | undefined;
  readonly record: RecordInput;
  /** With `cancel`, the record is ignored. */
  readonly delay?: Delay | undefined;
}

export interface WorkResult {
  readonly lease: string;
  readonly offset: number;
  readonly outcome: WorkOutcome;
  readonly delayMs?: number | undefined;
  /** Why the record failed or is rejected. */
  readonly error?: string | undefined;
  /** Only with `done`. They belong to the record at `offset`. */
  readonly outputs?: readonly WorkOutput[] | undefined;
}

export interface WorkRequest {
  readonly topic: string;
  /** Only the topic with this epoch. If another one has its name now, the call fails with `UNKNOWN_LOG`. */
  readonly topicEpoch?: number | undefined;
  readonly group: string;
  /** The same in all calls of a worker, and unique in its group. Empty: each call is a worker of its own. */
  readonly worker: string;
  /**
   * A repeated call returns the leases of the first one, and ends it if it still waits. Empty: the call
   * is never repeated.
   */
  readonly requestId: string;
  /** Applied in this order, before leases are chosen. */
  readonly results: readonly WorkResult[];
  readonly maxLeases: number;
  /** The most records in one lease; 0 means 1. Only one in the order `none`. */
  readonly runRecords: number;
  /** The most records in all leases, which the worker handles as one batch. */
  readonly maxRecords?: number | undefined;
  /** How long to wait for a lease. A call with results does not wait. */
  readonly waitMs: number;
  readonly settings: WorkSettings;
}

/** Whether a call asks for leases in a way that needs `CONTROLS_LEVEL`. `order` is that of its group. */
export function leasesWithControls(
  { maxLeases, runRecords, maxRecords, settings }: WorkRequest,
  order: ConsumerOrder | undefined = settings.order,
): boolean {
  const limit = maxRecords ?? settings.ratePerSecond ?? settings.groupConcurrency;
  return maxLeases > 0 && (limit !== undefined || (runRecords > 1 && (order ?? "key") === "key"));
}

export interface LeasedRecord {
  readonly offset: number;
  readonly term: number;
  readonly timestampMs: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly RecordHeader[];
}

export interface Lease {
  /** The token for results. */
  readonly lease: string;
  /** The group's topic, or that of its dead letters after a redrive. */
  readonly topic: string;
  readonly partition: number;
  /** Of the first record, from 1. The others of a run are at their first attempt. */
  readonly attempt: number;
  /** At least one, by offset. Erased records leave gaps. */
  readonly records: readonly LeasedRecord[];
}

/** A result that was not applied as it was sent. The worker no longer has the lease. */
export interface WorkRefusal {
  readonly lease: string;
  /** `LEASE_LOST`, or why an output cannot be appended. In that case, the record has failed. */
  readonly error: ProglogError;
}

/** Sent after the results and the leases are committed. */
export interface WorkResponse {
  readonly leases: readonly Lease[];
  readonly refused: readonly WorkRefusal[];
  /** The unfinished records of the group. */
  readonly lagRecords: number;
  /** Without a lag: what the group gets after the end of open transactions. 0.3.0 does not tell. */
  readonly heldBack?: readonly HeldRange[] | undefined;
  /** Why records of the group are not delivered. 0.3.0 does not tell. */
  readonly waits?: readonly GroupWait[] | undefined;
  /** Undefined for `default`. */
  readonly topicEpoch?: number | undefined;
}
