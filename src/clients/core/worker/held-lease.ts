import { type Lease, type LeasedRecord, limits } from "#base";
import type { Handling } from "./delivery.ts";

/**
 * A lease that a worker holds. Outside of a batch, it takes one slot, and its records are handled one after the other.
 */
export class HeldLease {
  readonly lease: Lease;
  /** The index of the first unfinished record. */
  next = 0;
  /** The records before this index have a result. */
  reported = 0;
  /** The running handler call. In a batch, this is the `Handling` of the lease's first record in that call. */
  handling: Handling | undefined;
  /** The earliest time at which the lease can expire on the server. */
  deadlineMs = 0;
  /** After this time, no record may start until the server confirms an extension. */
  startUntilMs = 0;
  /** The next record is waiting for the server to confirm an extension. */
  isStalled = false;
  isExtending = false;
  /** The server has rejected a result. Only a late `done` can still count. */
  isLost = false;
  /**
   * The server may have dropped outputs, so no further `done` may be sent: it would finish their record without them.
   */
  isVoid = false;
  readonly takenMs: number;

  constructor(lease: Lease, takenMs: number) {
    this.lease = lease;
    this.takenMs = takenMs;
  }

  offsetAt(index: number): number {
    return (this.lease.records[index] as LeasedRecord).offset;
  }

  /** Records that the server granted or extended the lease, at some time between `sentMs` and `nowMs`. */
  confirm(sentMs: number, nowMs: number, leaseMs: number): void {
    this.isExtending = false;
    this.deadlineMs = Math.max(this.deadlineMs, sentMs + leaseMs);
    // Stop starting records after two missed extensions, because a handler that blocks would have too little of the
    // lease left.
    const freshMs = (2 * leaseMs) / limits.extensionsPerLease;
    this.startUntilMs = Math.min(this.deadlineMs, nowMs + freshMs);
  }
}
