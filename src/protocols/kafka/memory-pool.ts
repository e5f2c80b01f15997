import { assert } from "#base";
import type { Sharer } from "#base";
import { Linked, LinkedRoundRobin } from "#server/service";
import type { Meter } from "#server/service";
import * as serviceLimits from "../../server/service/limits.ts";

/** The fraction of a pool that is set aside so that small allocations need not wait (see `Pool`). */
const RESERVE_FRACTION = 1 / 3;
/**
 * One allocation may take at most this fraction of the reserve's free bytes. `Pool.allowance` uses the same fraction to
 * limit how far an allocation may grow.
 */
const FREE_FRACTION = 1 / 4;
/** Waiting allocations are grouped by size, with one queue (size class) for each power of two. */
const SIZE_CLASSES = 33;

/** The main part of a pool, or its reserve. */
interface Part {
  readonly bytesMax: number;
  bytes: number;
}

/**
 * A memory budget. Requests allocate bytes from it before they use them, and wait if too few are free. It is split into
 * a main part, and a reserve that keeps small allocations from waiting behind large ones.
 *
 * - The main part serves waiting allocations round robin across size classes, and within a class across principals
 *   and then client ids. No allocation overtakes the one that is next in line, so a large allocation cannot starve.
 * - An allocation that would have to wait uses the reserve instead, if it needs at most a quarter of the reserve's free
 *   bytes. This keeps allocations of one size from exhausting the reserve, so smaller ones still succeed immediately.
 * - An allocation larger than half of the main part is granted once half is free, even if that overcommits the pool.
 */
export class Pool {
  readonly #meter: Pick<Meter, "free">;
  readonly #onWait: () => void;
  readonly #main: Part;
  readonly #reserve: Part;
  readonly #queues = Array.from({ length: SIZE_CLASSES }, () => new LinkedRoundRobin<Allocation>());
  #waiting = 0;
  /** The round-robin position: the index of the queue (size class) whose waiting allocation is granted next. */
  #nextClass = 0;

  /** `onWait` is called when an allocation begins to wait. */
  constructor(bytesMax: number, meter: Pick<Meter, "free">, onWait: () => void) {
    this.#meter = meter;
    this.#onWait = onWait;
    this.#reserve = { bytesMax: Math.floor(RESERVE_FRACTION * bytesMax), bytes: 0 };
    this.#main = { bytesMax: bytesMax - this.#reserve.bytesMax, bytes: 0 };
  }

  /** Whether any allocation is waiting for memory. */
  get isCrowded(): boolean {
    return this.#waiting > 0;
  }

  /**
   * How many bytes of an allocation to count against the process-wide request memory (`Meter`). The amount is capped,
   * because one request's estimate can exceed that whole limit. `Meter` would then close the connection even though no
   * other request is running.
   */
  chargeFor({ bytes }: Allocation): number {
    return Math.min(bytes, this.#main.bytesMax);
  }

  /** Tries to reserve `bytes` for an allocation that is still empty. Returns false if the caller has to `wait`. */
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

  /**
   * Waits until `bytes` can be allocated, and then resolves with true. Call this only after `tryTake` has failed.
   * Resolves with false if `release` cancels the wait.
   */
  wait(allocation: Allocation, bytes: number, sender: Sharer = ""): Promise<boolean> {
    return new Promise((resolve) => {
      const sizeClass = Math.min(Math.ceil(Math.log2(bytes + 1)), SIZE_CLASSES - 1);
      if (!this.isCrowded) this.#nextClass = sizeClass;
      allocation.wanted = { bytes, resolve };
      this.#queue(sizeClass).of(sender).push(allocation);
      this.#waiting += 1;
      this.#onWait();
    });
  }

  /**
   * Returns the size to which an allocation may grow without waiting. Use this when the caller can adapt to the
   * available memory. For example, a fetch can return fewer records.
   */
  allowance(allocation: Allocation): number {
    const part = this.#partOf(allocation);
    if (part === this.#main && this.isCrowded) return allocation.bytes;
    const free = Math.min(part.bytesMax - part.bytes, this.#meter.free) + allocation.bytes;
    return Math.max(allocation.bytes, Math.floor(FREE_FRACTION * free));
  }

  /**
   * Resizes an allocation immediately, even if the pool is full. So the caller must either stay within `allowance`, or
   * be accounting for memory that it already uses.
   */
  resize(allocation: Allocation, bytes: number): void {
    const change = bytes - allocation.bytes;
    if (change === 0) return;
    // A new allocation that exceeds its `allowance` is charged to the main part. It could otherwise exhaust the
    // reserve, which must stay available for small allocations.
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

  #queue(sizeClass: number): SizeClass {
    return this.#queues[sizeClass] as SizeClass;
  }

  #partOf(allocation: Allocation): Part {
    if (allocation.part !== undefined) return allocation.part;
    const main = this.#main;
    const reserve = this.#reserve;
    const hasMore = main.bytesMax - main.bytes >= reserve.bytesMax - reserve.bytes;
    return hasMore && !this.isCrowded ? main : reserve;
  }

  /**
   * Whether the main part can grant `bytes` now. Normally the process-wide request memory (`Meter`) must have room too.
   * That check is skipped if nothing is allocated from the main part. Otherwise gRPC and HTTP could block all Kafka
   * requests by keeping the meter full.
   */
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

/** The waiting allocations of one size. A client that has more connections does not get more of them granted. */
type SizeClass = LinkedRoundRobin<Allocation>;

/** A reservation of bytes in a pool. Only the pool changes the fields. */
export class Allocation extends Linked {
  bytes = 0;
  /** The pool part that holds the bytes, or undefined while the allocation is empty. */
  part: Part | undefined;
  /** Set while the allocation waits for memory. */
  wanted: { readonly bytes: number; readonly resolve: (isGranted: boolean) => void } | undefined;
}
