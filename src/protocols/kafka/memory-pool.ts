import { assert } from "#base";
import { Linked, LinkedRoundRobin } from "#server/service";
import type { Meter } from "#server/service";
import * as serviceLimits from "../../server/service/limits.ts";

/** The share of a pool that is the reserve. */
const RESERVE_FRACTION = 1 / 3;
/** The fraction of the free bytes that one allocation may take from the reserve, or for optional growth. */
const FREE_FRACTION = 1 / 4;
/** Waiting allocations have a queue for each power of two. */
const SIZE_CLASSES = 33;

/** The main part of a pool, or its reserve. */
interface Part {
  readonly bytesMax: number;
  bytes: number;
}

/**
 * Memory that requests allocate before they use it, and wait for if it is taken.
 *
 * - The main part serves waiting allocations round robin: one of each size class, and in a class one of each subject.
 *   No allocation overtakes the one that is next in line, so a large allocation cannot starve.
 * - An allocation that would have to wait may take a quarter of what is left of the reserve. So allocations of one size
 *   never use it up, and smaller ones are still served immediately.
 * - An allocation that is larger than half of the main part waits until half is free, and may then exceed it.
 */
export class Pool {
  readonly #meter: Pick<Meter, "free">;
  readonly #onWait: () => void;
  readonly #main: Part;
  readonly #reserve: Part;
  readonly #queues = Array.from({ length: SIZE_CLASSES }, () => new LinkedRoundRobin<Allocation>());
  #waiting = 0;
  /** The size class that the main part serves next. */
  #nextClass = 0;

  /** `onWait` is called when an allocation begins to wait. */
  constructor(bytesMax: number, meter: Pick<Meter, "free">, onWait: () => void) {
    this.#meter = meter;
    this.#onWait = onWait;
    this.#reserve = { bytesMax: Math.floor(RESERVE_FRACTION * bytesMax), bytes: 0 };
    this.#main = { bytesMax: bytesMax - this.#reserve.bytesMax, bytes: 0 };
  }

  /** Whether allocations wait. */
  get isCrowded(): boolean {
    return this.#waiting > 0;
  }

  /**
   * The bytes charged to the meter for an allocation. They are capped, because the estimate for one request can exceed
   * the limit of the meter, which would close the connection although the request runs alone.
   */
  chargeFor({ bytes }: Allocation): number {
    return Math.min(bytes, this.#main.bytesMax);
  }

  /** Grants an empty allocation its bytes, if it need not wait. */
  tryTake(allocation: Allocation, bytes: number): boolean {
    assert(
      allocation.part === undefined && !allocation.linked,
      "an allocation waits only while it holds nothing",
    );
    if (bytes === 0) return true;
    if (!this.isCrowded && this.#fitsMain(bytes)) allocation.part = this.#main;
    else if (this.#fitsReserve(bytes)) allocation.part = this.#reserve;
    else return false;
    this.resize(allocation, bytes);
    return true;
  }

  /** Call it after `tryTake` has failed. Resolves with false if the allocation is released before it is granted. */
  wait(allocation: Allocation, bytes: number, subject = ""): Promise<boolean> {
    return new Promise((resolve) => {
      const sizeClass = Math.min(Math.ceil(Math.log2(bytes + 1)), SIZE_CLASSES - 1);
      if (!this.isCrowded) this.#nextClass = sizeClass;
      allocation.wanted = { bytes, resolve };
      this.#queue(sizeClass).of(subject).push(allocation);
      this.#waiting += 1;
      this.#onWait();
    });
  }

  /** The size to which an allocation may grow now. For optional growth, where the caller can also use less. */
  allowance(allocation: Allocation): number {
    const part = this.#partOf(allocation);
    if (part === this.#main && this.isCrowded) return allocation.bytes;
    const free = Math.min(part.bytesMax - part.bytes, this.#meter.free) + allocation.bytes;
    return Math.max(allocation.bytes, Math.floor(FREE_FRACTION * free));
  }

  /**
   * Resizes an allocation without waiting. Use it for growth within `allowance`, or for memory that is already in use.
   */
  resize(allocation: Allocation, bytes: number): void {
    const change = bytes - allocation.bytes;
    if (change === 0) return;
    // Memory beyond the allowance must not use up the reserve.
    const part =
      allocation.part ??
      (bytes > this.allowance(allocation) ? this.#main : this.#partOf(allocation));
    part.bytes += change;
    allocation.bytes = bytes;
    allocation.part = bytes === 0 ? undefined : part;
    if (change < 0) this.admit();
  }

  /** Returns an allocation's bytes to the pool, or cancels its wait. */
  release(allocation: Allocation): void {
    if (allocation.wanted === undefined) {
      this.resize(allocation, 0);
      return;
    }
    this.#endWait(allocation, undefined);
    this.admit();
  }

  /** Grants the waiting allocations that fit. */
  admit(): void {
    while (this.isCrowded) {
      const first = this.#queue(this.#nextClass).peek();
      if (first !== undefined) {
        if (!this.#fitsMain(first.wanted?.bytes ?? 0)) break;
        this.#grant(this.#nextClass, this.#main);
      }
      this.#nextClass = (this.#nextClass + 1) % SIZE_CLASSES;
    }
    for (let sizeClass = 0; sizeClass < SIZE_CLASSES && this.isCrowded;) {
      const first = this.#queue(sizeClass).peek();
      if (first === undefined) sizeClass += 1;
      else if (this.#fitsReserve(first.wanted?.bytes ?? 0)) this.#grant(sizeClass, this.#reserve);
      else return;
    }
  }

  #endWait(allocation: Allocation, part: Part | undefined): void {
    const { wanted } = allocation;
    assert(wanted !== undefined, "the allocation waits");
    allocation.unlink();
    allocation.wanted = undefined;
    this.#waiting -= 1;
    allocation.part = part;
    if (part !== undefined) this.resize(allocation, wanted.bytes);
    wanted.resolve(part !== undefined);
  }

  #grant(sizeClass: number, part: Part): void {
    this.#endWait(this.#queue(sizeClass).shift() as Allocation, part);
  }

  #queue(sizeClass: number): LinkedRoundRobin<Allocation> {
    return this.#queues[sizeClass] as LinkedRoundRobin<Allocation>;
  }

  #partOf(allocation: Allocation): Part {
    if (allocation.part !== undefined) return allocation.part;
    const main = this.#main;
    const reserve = this.#reserve;
    const hasMore = main.bytesMax - main.bytes >= reserve.bytesMax - reserve.bytes;
    return hasMore && !this.isCrowded ? main : reserve;
  }

  /** Other protocols share the meter. However much they hold, an empty main part always admits one allocation. */
  #fitsMain(bytes: number): boolean {
    const { bytes: taken, bytesMax } = this.#main;
    const needed = Math.min(bytes, bytesMax / 2);
    return taken === 0 || (taken + needed <= bytesMax && 2 * needed <= this.#meter.free);
  }

  #fitsReserve(bytes: number): boolean {
    const { bytes: taken, bytesMax } = this.#reserve;
    if (bytes > FREE_FRACTION * (bytesMax - taken)) return false;
    return bytes <= Math.max(serviceLimits.responseBytesMin, FREE_FRACTION * this.#meter.free);
  }
}

/** A reservation of bytes in a pool. Only the pool changes the fields. */
export class Allocation extends Linked {
  bytes = 0;
  /** The pool part that holds the bytes, or undefined while the allocation is empty. */
  part: Part | undefined;
  /** Set while the allocation waits for memory. */
  wanted: { readonly bytes: number; readonly resolve: (isGranted: boolean) => void } | undefined;
}
