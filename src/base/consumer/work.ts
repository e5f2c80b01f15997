/**
 * The call `Work`, by which a worker reports results and takes leases. The types of its messages
 * are generated from `log.proto`. These are the values that programs get in another form.
 *
 * A *group* is a name and a topic, with its progress. A *lane* is the unfinished records that must keep
 * their order: those of one key, or of one partition. A *lease* gives the front of a lane to one worker
 * for a time.
 */
import type { ProglogError } from "../errors.ts";
import type { ConsumerOrder, WorkRequest } from "../gen/messages.ts";
import type { RecordInput } from "../records/append.ts";
import type { RecordHeader } from "../records/batch.ts";
import type { Delay } from "./delays.ts";

export const CONSUMER_ORDERS: readonly ConsumerOrder[] = ["key", "partition", "none"];

/** Where a new group begins. A list has one offset for each partition. */
export type ConsumerStart = "start" | "end" | Date | readonly number[];

/** A record that is appended in the entry that finishes the handled record, and therefore once. */
export interface WorkOutput {
  readonly topic: string;
  /** Default: the partition of the key; for a record without a key, any. */
  readonly partition?: number | undefined;
  readonly record: RecordInput;
  /** With `cancel`, the record is ignored. */
  readonly delay?: Delay | undefined;
}

/** Whether a call has one of the limits that servers of 0.3.0 do not know. */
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
  /** `LEASE_LOST`, or why an output cannot be appended. In that case, the record has failed. */
  readonly error: ProglogError;
}
