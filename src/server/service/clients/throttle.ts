import type { Clock } from "#base";
import { Linked, LinkedList } from "../linked-list.ts";
import type { ClientQuotas, QuotaKey } from "./client-quotas.ts";
import * as limits from "./limits.ts";

export type ThrottleClock = Pick<Clock, "monotonic" | "after">;

/** A request or stream in the queue of a `Throttle`. */
export abstract class ThrottleWaiter extends Linked {
  /** The waiter may proceed. If it knows its size, it charges that before it returns. */
  abstract release(): void;
  /** The quotas have changed, so the waiter must look up its throttle again. */
  abstract requeue(): void;
}

/**
 * Limits the clients that share a quota to its rate: a token bucket that may go into debt. A request proceeds once the
 * earlier ones are paid for, whatever its own size. So a batch that is larger than any burst is not blocked forever,
 * and a read can be charged after its size is known.
 *
 * A _mark_ is a value of `chargedBytes`. It is paid once the rate has covered all bytes up to it.
 */
export class Throttle {
  /** The sum of all charges. */
  chargedBytes = 0;
  /** The mark of the latest outputs of any worker with this quota. */
  outputsMark = 0;
  /** Set once `Throttles` has forgotten this throttle. Its users must then look up another. */
  isDropped = false;
  readonly #quotas: ClientQuotas;
  readonly #clock: ThrottleClock;
  readonly #waiting = new LinkedList<ThrottleWaiter>();
  #bytesPerSecond: number;
  /** The bytes that the rate had covered at `#paidAtMs`. Exceeds `chargedBytes` by at most one burst. */
  #paidBytes: number;
  #paidAtMs: number;
  #lastReadBytes = 0;
  /**
   * The mark that the first waiter waits for. It does not wait for the whole debt, because Kafka producers bypass the
   * queue and can keep the throttle in debt forever.
   */
  #firstMark: number | undefined;
  /** The version of the quotas under which the waiters were queued. */
  #version = 0;
  #isScheduled = false;

  constructor(bytesPerSecond: number, quotas: ClientQuotas, clock: ThrottleClock) {
    this.#quotas = quotas;
    this.#clock = clock;
    this.#bytesPerSecond = bytesPerSecond;
    this.#paidBytes = this.#bytesIn(limits.quotaBurstMs);
    this.#paidAtMs = clock.monotonic();
  }

  /** The size to which a read should be limited, so that the client gets an even flow. */
  get readBytes(): number {
    return Math.ceil(this.#bytesIn(limits.quotaReadMs));
  }

  /** Negative if a burst is available. */
  get debtBytes(): number {
    return this.chargedBytes - this.#pay();
  }

  get hasWaiters(): boolean {
    return !this.#waiting.empty;
  }

  /** Whether a request may proceed without queueing. */
  get isOpen(): boolean {
    return this.#waiting.empty && this.debtBytes <= 0;
  }

  /** The debt is kept in bytes, so a higher rate also shortens the current delay. */
  setRate(bytesPerSecond: number): void {
    this.#pay();
    this.#bytesPerSecond = bytesPerSecond;
  }

  charge(bytes: number): void {
    this.#pay();
    this.chargedBytes += bytes;
  }

  /** A read has had its turn before its size was known, so the first waiter must wait for it too. */
  chargeRead(bytes: number): void {
    this.charge(bytes);
    this.#lastReadBytes = bytes;
    this.#firstMark = undefined;
  }

  /** The time until `mark` is paid. */
  delayMs(mark: number = this.chargedBytes): number {
    return Math.max(0, Math.ceil((1_000 * (mark - this.#pay())) / this.#bytesPerSecond));
  }

  /** Waiters are released in order. To cancel, call the waiter's `unlink`. */
  enqueue(waiter: ThrottleWaiter): void {
    if (this.#waiting.empty) {
      this.#firstMark = this.chargedBytes;
      this.#version = this.#quotas.version;
    }
    this.#waiting.push(waiter);
    this.#schedule(this.delayMs(this.#firstMark));
  }

  #bytesIn(ms: number): number {
    return (this.#bytesPerSecond * ms) / 1_000;
  }

  #pay(): number {
    const nowMs = this.#clock.monotonic();
    this.#paidBytes = Math.min(
      this.#paidBytes + this.#bytesIn(nowMs - this.#paidAtMs),
      this.chargedBytes + this.#bytesIn(limits.quotaBurstMs),
    );
    this.#paidAtMs = nowMs;
    return this.#paidBytes;
  }

  #schedule(delayMs: number): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.after(Math.min(delayMs, limits.quotaCheckMs), () => {
      // `#isScheduled` stays set meanwhile, because a released waiter can queue its next request.
      const nextMs = this.#releaseDue();
      this.#isScheduled = false;
      if (this.hasWaiters) this.#schedule(nextMs);
    });
  }

  /** Returns the time until the next waiter may be due. */
  #releaseDue(): number {
    if (this.#version !== this.#quotas.version) this.#requeueAll();
    // The estimated size of the reads that were released here and have not been charged yet.
    let expectedBytes = 0;
    while (this.hasWaiters) {
      if (expectedBytes > 0 && this.debtBytes + expectedBytes > 0) return limits.quotaReadPauseMs;
      const delayMs = this.delayMs((this.#firstMark ??= this.chargedBytes));
      if (delayMs > 0) return delayMs;
      const before = this.chargedBytes;
      this.#waiting.shift()?.release();
      this.#firstMark = undefined;
      if (this.chargedBytes === before) expectedBytes += this.#lastReadBytes;
    }
    return 0;
  }

  #requeueAll(): void {
    const waiters: ThrottleWaiter[] = [];
    while (this.hasWaiters) waiters.push(this.#waiting.shift() as ThrottleWaiter);
    for (const waiter of waiters) waiter.requeue();
  }
}

/** The throttles of one quota key on this server. */
export class Throttles {
  readonly #key: QuotaKey;
  readonly #quotas: ClientQuotas;
  readonly #clock: ThrottleClock;
  readonly #byBucket = new Map<string, Throttle>();
  #sweepSize = limits.quotaBucketsMax;

  constructor(key: QuotaKey, quotas: ClientQuotas, clock: ThrottleClock) {
    this.#key = key;
    this.#quotas = quotas;
    this.#clock = clock;
  }

  get size(): number {
    return this.#byBucket.size;
  }

  /** Returns undefined if the client has no quota. The result is valid until the quotas change or it is dropped. */
  of(principal: string, clientId: string): Throttle | undefined {
    const quota = this.#quotas.quotaOf(this.#key, principal, clientId);
    if (quota === undefined) return undefined;
    let throttle = this.#byBucket.get(quota.bucket);
    if (throttle === undefined) {
      if (this.#byBucket.size >= this.#sweepSize) this.#sweep();
      throttle = new Throttle(quota.bytesPerSecond, this.#quotas, this.#clock);
      this.#byBucket.set(quota.bucket, throttle);
    }
    throttle.setRate(quota.bytesPerSecond);
    return throttle;
  }

  /** Drops the quarter with the least debt. Throttles with waiters stay; the limit on open calls bounds their number. */
  #sweep(): void {
    const unused = [...this.#byBucket]
      .filter(([, throttle]) => !throttle.hasWaiters)
      .map(([bucket, throttle]) => ({ bucket, throttle, debtBytes: throttle.debtBytes }))
      .sort((a, b) => a.debtBytes - b.debtBytes);
    const count = limits.quotaBucketsMax / 4;
    for (const { bucket, throttle } of unused.slice(0, count)) {
      throttle.isDropped = true;
      this.#byBucket.delete(bucket);
    }
    this.#sweepSize = Math.max(limits.quotaBucketsMax, this.#byBucket.size + count);
  }
}
