/**
 * Decides which task may replace the files of a segment, and when each task may try again.
 *
 * A segment has at most one *owner*. The owner prepares the new files without a lock, because that can take minutes,
 * and then installs them in an edit (`segment-editor.ts`). If another edit changes the segment's files first, the
 * owner is cancelled. The table shows what a new task does if the segment already has an owner:
 *
 * | task               | if a rewrite or a merge owns the segment | if a move or a repair owns it |
 * | ------------------ | ---------------------------------------- | ----------------------------- |
 * | `rewrite`, `merge` | waits                                    | gives up                      |
 * | `move`, `repair`   | cancels it                               | waits                         |
 *
 * Moves and repairs can block on the network. Rewrites and merges give up instead of waiting for them, so that a slow
 * network does not stall freeing disk space and erasing records.
 */
import { hasCode } from "#base";
import type { Clock } from "#base";
import { SegmentChanged } from "./segment-changed.ts";
import type { Expectation, SegmentList } from "./segment-list.ts";
import type { Segment } from "./segment.ts";

/**
 * A `move` is any tiered storage task: evicting a segment from the local disk, downloading it again, salvaging it, or
 * rewriting its `.kept` file.
 */
export const TASKS = ["rewrite", "merge", "move", "repair"] as const;
export type Task = (typeof TASKS)[number];

/**
 * A task's exclusive right to replace the files of some segments. `holds()` returns false once the task is cancelled or
 * one of the segments has changed.
 */
export interface Owner extends Expectation {
  readonly task: Task;
  readonly segments: readonly Segment[];
  /** The monotonic time at which the task began. */
  readonly sinceMs: number;
  /** Aborted when the task is cancelled. */
  readonly signal: AbortSignal;
}

/**
 * The reason why work on a segment is postponed. `expiry` and `cold-expiry` wait for records that will expire soon,
 * which can make the work unnecessary. `catch-up` gives a lagging replica time to catch up. All other kinds are the
 * retry backoff of the operation with that name.
 */
export type DelayKind =
  Task | "sort" | "salvage" | "peer-copy" | "expiry" | "cold-expiry" | "catch-up";

interface Delay {
  readonly dueAtMs: number;
  /** If this returns true, the delay ends before `dueAtMs`. */
  readonly until?: () => boolean;
  /** For `peer-copy`: a server that was found to still have some of the entries that the archive has lost. */
  readonly server?: string | undefined;
}

type SegmentRecord = { [Kind in DelayKind]?: Delay | undefined } & { owner?: Owner | undefined };

export class SegmentOwners {
  readonly #segments: SegmentList;
  readonly #clock: Clock;
  readonly #records = new WeakMap<Segment, SegmentRecord>();
  readonly #running = new Map<Owner, { stop: AbortController; ended: Promise<void> }>();

  constructor(segments: SegmentList, clock: Clock) {
    this.#segments = segments;
    this.#clock = clock;
  }

  ownerOf(segment: Segment | undefined): Owner | undefined {
    return segment && this.#records.get(segment)?.owner;
  }

  /**
   * Acquires ownership of the segments, and runs `work`. `mayStart` is called once no other task owns them. Returns
   * "unavailable" if `mayStart` returns false, a segment has been removed, or a task with higher priority owns one.
   */
  async own<T>(
    segments: readonly Segment[],
    task: Task,
    work: (owner: Owner) => Promise<T>,
    mayStart: () => boolean = () => true,
  ): Promise<T | "unavailable"> {
    const findOther = (): Owner | undefined =>
      this.ownerOf(segments.find((each) => this.ownerOf(each) !== undefined));
    for (let other = findOther(); other !== undefined; other = findOther()) {
      if (hasPriority(other.task) && !hasPriority(task)) return "unavailable";
      const running = this.#running.get(other);
      if (hasPriority(task) && !hasPriority(other.task)) running?.stop.abort(new SegmentChanged());
      await running?.ended;
    }
    if (!segments.every((each) => this.#segments.has(each)) || !mayStart()) return "unavailable";
    const stop = new AbortController();
    const sinceMs = this.#clock.monotonic();
    const unchanged = this.#segments.expect(segments);
    const holds = (): boolean => !stop.signal.aborted && unchanged.holds();
    const owner = { task, segments, sinceMs, signal: stop.signal, holds };
    let onEnded = (): void => undefined;
    this.#running.set(owner, { stop, ended: new Promise((resolve) => (onEnded = resolve)) });
    for (const segment of segments) this.#recordOf(segment).owner = owner;
    try {
      return await work(owner);
    } catch (error) {
      // The edit that cancelled this task may have deleted the entries that the task was reading. The resulting
      // `DATA_LOSS` would be misleading, so report the cancellation instead.
      if (hasCode(error, "DATA_LOSS")) stop.signal.throwIfAborted();
      throw error;
    } finally {
      for (const segment of segments) this.#recordOf(segment).owner = undefined;
      this.#running.delete(owner);
      onEnded();
    }
  }

  /**
   * Cancels tasks without waiting for them. They can no longer edit the log, and write only their own temporary files.
   */
  cancel(isAffected: (owner: Owner) => boolean = () => true): void {
    for (const [owner, { stop }] of this.#running) {
      if (isAffected(owner)) stop.abort(new SegmentChanged());
    }
  }

  delay(segment: Segment, kind: DelayKind, ms: number, more?: Omit<Delay, "dueAtMs">): void {
    this.#recordOf(segment)[kind] = { ...more, dueAtMs: this.#clock.monotonic() + ms };
  }

  /** Returns the segment's delay of this kind. An expired delay is still returned until it is explicitly cleared. */
  delayOf(segment: Segment, kind: DelayKind): Delay | undefined {
    return this.#records.get(segment)?.[kind];
  }

  clearDelay(segment: Segment, kind: DelayKind): void {
    this.#recordOf(segment)[kind] = undefined;
  }

  isDue(segment: Segment, kind: DelayKind): boolean {
    const { dueAtMs = -Infinity, until } = this.delayOf(segment, kind) ?? {};
    return dueAtMs <= this.#clock.monotonic() || until?.() === true;
  }

  /**
   * Returns whether the segment's delay of this kind has expired. If there is no such delay yet, starts one of `ms`.
   */
  hasWaited(segment: Segment, kind: DelayKind, ms: number): boolean {
    if (this.delayOf(segment, kind) === undefined) this.delay(segment, kind, ms);
    return this.isDue(segment, kind);
  }

  #recordOf(segment: Segment): SegmentRecord {
    const record = this.#records.get(segment) ?? {};
    this.#records.set(segment, record);
    return record;
  }
}

export function hasPriority(task: Task | undefined): boolean {
  return task === "move" || task === "repair";
}
