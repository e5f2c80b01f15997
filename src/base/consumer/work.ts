/**
 * Types for the `Work` call, by which a worker reports results and acquires leases. Most are generated from
 * `log.proto`; this file has those whose in-memory form differs.
 *
 * A *group* is a name and a topic, with its progress. A *lane* holds the unfinished records of one key or partition,
 * which must stay in order. A *lease* gives the head of a lane to one worker for a limited time.
 */
import type { ProglogError } from "../errors.ts";
import type { ConsumerOrder, WorkRequest } from "../gen/messages.ts";
import type { RecordInput } from "../records/append.ts";
import type { RecordHeader } from "../records/batch.ts";
import type { Delay } from "./delays.ts";

export const CONSUMER_ORDERS: readonly ConsumerOrder[] = ["key", "partition", "none"];

/** Where a new group begins. A list has one offset for each partition. */
export type ConsumerStart = "start" | "end" | Date | readonly number[];

/**
 * A handler's output. It is appended in the same entry that finishes the handled record, and therefore exactly once.
 */
export interface WorkOutput {
  readonly topic: string;
  /** Default: the partition of the key; for a record without a key, any. */
  readonly partition?: number | undefined;
  readonly record: RecordInput;
  /** With `cancel`, the record is ignored. */
  readonly delay?: Delay | undefined;
}

/** Whether the request sets a limit that 0.3.0 servers do not support. */
export function hasWorkLimits({ maxRecords, settings }: WorkRequest): boolean {
  return (maxRecords ?? settings.ratePerSecond ?? settings.groupConcurrency) !== undefined;
}

/** Whether a call asks for leases in a way that needs `CONTROLS_LEVEL`. `order` is that of its group. */
export function leasesWithControls(
  request: WorkRequest,
  order: ConsumerOrder | undefined = request.settings.order,
): boolean {
  const hasRunsOfKeys = request.runRecords > 1 && (order ?? "key") === "key";
  return request.maxLeases > 0 && (hasWorkLimits(request) || hasRunsOfKeys);
}

export interface LeasedRecord {
  readonly offset: number;
  readonly term: number;
  readonly timestampMs: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly RecordHeader[];
}

/** A result that was not applied as it was sent. The worker no longer has the lease. */
export interface WorkRefusal {
  readonly lease: string;
  /**
   * Either `LEASE_LOST`, or the reason why an output could not be appended, in which case the record counts as failed.
   */
  readonly error: ProglogError;
}
