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
  /**
   * Set when the server rejects a result for this lease. The worker no longer extends or releases the lease. It still
   * reports finished records as `done`, unless `isVoid` is set, because the server may accept them.
   */
  isLost = false;
  /**
   * Set if the server may have discarded a record's outputs along with a rejected result. The worker must send no more
   * `done` results for this lease: they would also mark that record as finished, and its outputs would be lost.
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
    // If two extension intervals pass without another confirmation, start no more records. Too little of the lease
    // would be left for a handler that blocks the event loop.
    const freshMs = (2 * leaseMs) / limits.extensionsPerLease;
    this.startUntilMs = Math.min(this.deadlineMs, nowMs + freshMs);
  }
}
