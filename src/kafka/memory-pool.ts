import { assert } from "../base/index.ts";
import { Linked, LinkedList } from "../service/index.ts";
import type { Meter } from "../service/index.ts";
import * as limits from "./limits.ts";

/** The share of a pool that is the reserve. */
const RESERVE_SHARE = 1 / 3;
/** The share of the free bytes that one lease may take of the reserve, or take without need. */
const FREE_SHARE = 1 / 4;
/** Waiting leases have a queue for each power of two. */
const SIZE_CLASSES = 33;

/** The main part of a pool, or its reserve. */
interface Part {
  readonly bytesMax: number;
  bytes: number;
}

/**
 * Memory that requests lease before they use it, and wait for if it is taken.
 *
 * - The main part serves waiting leases in turns: one of each size class, and the oldest of its class.
 *   No lease passes the one whose turn it is, so a large one cannot starve.
 * - A lease that would have to wait may take a quarter of what is left of the reserve. So leases of one
 *   size never use it up, and smaller ones are still served at once.
 * - A lease that is larger than half of the main part waits until half is free, and may then exceed it.
 */
export class Pool {
  readonly #meter: Pick<Meter, "free">;
  readonly #onWait: () => void;
  readonly #main: Part;
  readonly #reserve: Part;
  readonly #queues = Array.from({ length: SIZE_CLASSES }, () => new LinkedList<Lease>());
  #waiting = 0;
  /** The size class that the main part serves next. */
  #turn = 0;

  /** `onWait` is called when a lease begins to wait. */
  constructor(bytesMax: number, meter: Pick<Meter, "free">, onWait: () => void) {
    this.#meter = meter;
    this.#onWait = onWait;
    this.#reserve = { bytesMax: Math.floor(RESERVE_SHARE * bytesMax), bytes: 0 };
    this.#main = { bytesMax: bytesMax - this.#reserve.bytesMax, bytes: 0 };
  }

  /** Whether leases wait. */
  get isCrowded(): boolean {
    return this.#waiting > 0;
  }

  /**
   * What the meter is charged for a lease. The estimate for one request can exceed the limit of the
   * meter, which would close the connection although the request runs alone.
   */
  chargeFor({ bytes }: Lease): number {
    return Math.min(bytes, this.#main.bytesMax);
  }

  /** Grants an empty lease its bytes, if it need not wait. */
  tryTake(lease: Lease, bytes: number): boolean {
    assert(lease.part === undefined && !lease.linked, "a lease waits only while it holds nothing");
    if (bytes === 0) return true;
    if (!this.isCrowded && this.#fitsMain(bytes)) lease.part = this.#main;
    else if (this.#fitsReserve(bytes)) lease.part = this.#reserve;
    else return false;
    this.resize(lease, bytes);
    return true;
  }

  /** Call it after `tryTake` has failed. Resolves with false if the lease is released before its turn. */
  wait(lease: Lease, bytes: number): Promise<boolean> {
    return new Promise((resolve) => {
      const sizeClass = Math.min(Math.ceil(Math.log2(bytes + 1)), SIZE_CLASSES - 1);
      if (!this.isCrowded) this.#turn = sizeClass;
      lease.wanted = { bytes, resolve };
      this.#queue(sizeClass).push(lease);
      this.#waiting += 1;
      this.#onWait();
    });
  }

  /** The size to which a lease may grow now, if it can also do with less. */
  allowance(lease: Lease): number {
    const part = this.#partOf(lease);
    if (part === this.#main && this.isCrowded) return lease.bytes;
    const free = Math.min(part.bytesMax - part.bytes, this.#meter.free) + lease.bytes;
    return Math.max(lease.bytes, Math.floor(FREE_SHARE * free));
  }

  /** Never waits: for growth within `allowance`, and for memory that is in use already. */
  resize(lease: Lease, bytes: number): void {
    const change = bytes - lease.bytes;
    if (change === 0) return;
    // Memory beyond the allowance must not use up the reserve.
    const part = lease.part ?? (bytes > this.allowance(lease) ? this.#main : this.#partOf(lease));
    part.bytes += change;
    lease.bytes = bytes;
    lease.part = bytes === 0 ? undefined : part;
    if (change < 0) this.admit();
  }

  /** Returns the bytes of a lease, or ends its wait. */
  release(lease: Lease): void {
    if (lease.wanted === undefined) {
      this.resize(lease, 0);
      return;
    }
    this.#endWait(lease, undefined);
    this.admit();
  }

  /** Grants the waiting leases that fit. */
  admit(): void {
    while (this.isCrowded) {
      const first = this.#first(this.#turn);
      if (first !== undefined) {
        if (!this.#fitsMain(first.wanted?.bytes ?? 0)) break;
        this.#endWait(first, this.#main);
      }
      this.#turn = (this.#turn + 1) % SIZE_CLASSES;
    }
    for (let sizeClass = 0; sizeClass < SIZE_CLASSES && this.isCrowded;) {
      const first = this.#first(sizeClass);
      if (first === undefined) sizeClass += 1;
      else if (this.#fitsReserve(first.wanted?.bytes ?? 0)) this.#endWait(first, this.#reserve);
      else return;
    }
  }

  #endWait(lease: Lease, part: Part | undefined): void {
    const { wanted } = lease;
    assert(wanted !== undefined, "the lease waits");
    lease.unlink();
    lease.wanted = undefined;
    this.#waiting -= 1;
    lease.part = part;
    if (part !== undefined) this.resize(lease, wanted.bytes);
    wanted.resolve(part !== undefined);
  }

  #queue(sizeClass: number): LinkedList<Lease> {
    return this.#queues[sizeClass] as LinkedList<Lease>;
  }

  #first(sizeClass: number): Lease | undefined {
    const { next } = this.#queue(sizeClass);
    return next instanceof Lease ? next : undefined;
  }

  #partOf(lease: Lease): Part {
    if (lease.part !== undefined) return lease.part;
    const [main, reserve] = [this.#main, this.#reserve];
    const hasMore = main.bytesMax - main.bytes >= reserve.bytesMax - reserve.bytes;
    return hasMore && !this.isCrowded ? main : reserve;
  }

  /** The other ports share the meter. Whatever they hold, one lease at a time is served. */
  #fitsMain(bytes: number): boolean {
    const { bytes: taken, bytesMax } = this.#main;
    const needed = Math.min(bytes, bytesMax / 2);
    return taken === 0 || (taken + needed <= bytesMax && 2 * needed <= this.#meter.free);
  }

  #fitsReserve(bytes: number): boolean {
    const { bytes: taken, bytesMax } = this.#reserve;
    if (bytes > FREE_SHARE * (bytesMax - taken)) return false;
    return bytes <= Math.max(limits.answersBytesMin, FREE_SHARE * this.#meter.free);
  }
}

/** Bytes of a pool. Only the pool changes the fields. */
export class Lease extends Linked {
  bytes = 0;
  /** Undefined while it has no bytes. */
  part: Part | undefined;
  /** Defined while it waits. */
  wanted: { readonly bytes: number; readonly resolve: (isGranted: boolean) => void } | undefined;
}
