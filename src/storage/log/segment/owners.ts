/**
 * Decides which task may replace the files of a segment, and when each task may try again.
 *
 * A segment has at most one *owner*. The owner prepares the new files without a lock, because that can take minutes,
 * and then installs them through its `ChangeGuard`. Installations, truncations and retention's deletions run one at a
 * time. Retention does not delete a segment that has an owner.
 *
 * | task               | if a rewrite or a merge owns the segment | if a move or a repair owns it |
 * | ------------------ | ---------------------------------------- | ----------------------------- |
 * | `rewrite`, `merge` | waits                                    | gives up                      |
 * | `move`, `repair`   | cancels it                               | waits                         |
 *
 * Moves and repairs can be blocked on the network, so the tasks that free space or erase must not wait for them.
 *
 * A truncation never waits for an owner, because Raft waits for the truncation. The guard rejects files that were
 * prepared before it. They would bring truncated entries back, or replace a file that the appender now has open.
 */
import { hasCode, ProglogError } from "#base";
import type { Clock } from "#base";
import type { SegmentList } from "./segment-list.ts";
import type { Segment } from "./segment.ts";

/** A `move` is any work of tiering: an eviction, a fetch back, a salvage, or the renewal of a `.kept` file. */
export type Task = "rewrite" | "merge" | "move" | "repair";

/** An optimistic lock on some segments, as they were when the guard was created. */
export interface ChangeGuard {
  /** Whether a truncation of the log is running, or has run since then. */
  readonly isTruncated: () => boolean;
  /** Runs a change of files, one at a time. Throws `UNAVAILABLE` after a truncation, or if a segment has changed. */
  readonly change: (work: () => Promise<void>) => Promise<void>;
}

export interface Owner extends ChangeGuard {
  readonly task: Task;
  readonly segments: readonly Segment[];
  /** The monotonic time at which the task began. */
  readonly sinceMs: number;
  /** Aborted when the task is cancelled. */
  readonly signal: AbortSignal;
}

/**
 * Why a segment waits: a retry backoff (the tasks, `salvage`, `peer-copy`), a grace period for retention (`expiry`,
 * `cold-expiry`), or replication lag (`catch-up`).
 */
export type DelayKind = Task | "salvage" | "peer-copy" | "expiry" | "cold-expiry" | "catch-up";

interface Delay {
  readonly dueAtMs: number;
  /** Ends the delay early. */
  readonly until?: () => boolean;
  /** For `peer-copy`: the server that has a part of the lost entries. */
  readonly server?: string | undefined;
}

type SegmentRecord = { [Kind in DelayKind]?: Delay | undefined } & { owner?: Owner | undefined };

export class SegmentOwners {
  readonly #segments: SegmentList;
  readonly #clock: Clock;
  readonly #onFailure: (error: ProglogError) => void;
  readonly #records = new WeakMap<Segment, SegmentRecord>();
  readonly #running = new Map<Owner, { stop: AbortController; ended: Promise<void> }>();
  /** Incremented when a truncation ends. */
  #truncationCount = 0;
  /** Resolves when the running truncation has ended. */
  #truncation: Promise<void> | undefined;
  #changing: Promise<unknown> = Promise.resolve();
  /** A change has failed halfway. Only the next start can complete it, so no file may change until then. */
  #failure: ProglogError | undefined;

  /** `onFailure` must stop the log. */
  constructor(segments: SegmentList, clock: Clock, onFailure: (error: ProglogError) => void) {
    this.#segments = segments;
    this.#clock = clock;
    this.#onFailure = onFailure;
  }

  ownerOf(segment: Segment | undefined): Owner | undefined {
    return segment && this.#records.get(segment)?.owner;
  }

  /** Runs `work` as the owner of the segments. `mayStart` is checked when their previous owners have ended. */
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
      if (hasPriority(task) && !hasPriority(other.task)) running?.stop.abort(changedMeanwhile());
      await running?.ended;
    }
    if (!segments.every((each) => this.#segments.has(each)) || !mayStart()) return "unavailable";
    const stop = new AbortController();
    const sinceMs = this.#clock.monotonic();
    const owner = { ...this.guard(segments), task, segments, sinceMs, signal: stop.signal };
    let onEnded = (): void => undefined;
    this.#running.set(owner, { stop, ended: new Promise((resolve) => (onEnded = resolve)) });
    for (const segment of segments) this.#recordOf(segment).owner = owner;
    try {
      return await work(owner);
    } finally {
      for (const segment of segments) this.#recordOf(segment).owner = undefined;
      this.#running.delete(owner);
      onEnded();
    }
  }

  /** Cancels the rewrites and merges of these segments, and waits until they have ended. */
  async cancel(isAffected: (segment: Segment) => boolean): Promise<void> {
    const affected = [...this.#running].filter(
      ([{ task, segments }]) => !hasPriority(task) && segments.some(isAffected),
    );
    for (const [, { stop }] of affected) stop.abort(changedMeanwhile());
    for (const [, { ended }] of affected) await ended;
  }

  /** Changes that move no entry need only a guard: those of indexes, fences, `.side` files and `cold.list`. */
  guard(segments: readonly Segment[] = []): ChangeGuard {
    const truncationCount = this.#truncationCount;
    const generations = segments.map(({ generation }) => generation);
    const isTruncated = (): boolean =>
      this.#truncation !== undefined || truncationCount !== this.#truncationCount;
    const isUnchanged = (segment: Segment, at: number): boolean =>
      segment.generation === generations[at] && this.#segments.has(segment);
    const change: ChangeGuard["change"] = (work) =>
      this.#enqueue(() => {
        if (isTruncated() || !segments.every(isUnchanged)) throw changedMeanwhile();
        return work();
      });
    return { isTruncated, change };
  }

  /** Runs a change that has prepared nothing, so it waits for a truncation instead of failing. */
  async changeExclusively<T>(work: () => Promise<T>): Promise<T> {
    while (this.#truncation !== undefined) await this.#truncation;
    return this.#enqueue(work);
  }

  /** Resolves when the changes that are queued now have ended. */
  async settled(): Promise<void> {
    await this.#changing;
  }

  /** Runs a truncation after the running change. Calls must not overlap. */
  async truncate<T>(work: () => Promise<T>): Promise<T> {
    let onEnded = (): void => undefined;
    this.#truncation = new Promise((resolve) => (onEnded = resolve));
    await this.#changing;
    try {
      if (this.#failure !== undefined) throw this.#failure;
      return await work();
    } finally {
      this.#truncation = undefined;
      this.#truncationCount++;
      onEnded();
    }
  }

  delay(segment: Segment, kind: DelayKind, ms: number, more?: Omit<Delay, "dueAtMs">): void {
    this.#recordOf(segment)[kind] = { ...more, dueAtMs: this.#clock.monotonic() + ms };
  }

  /** A delay stays recorded after it is over, until it is cleared. */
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

  /** Starts the delay on the first call. Returns whether it is over. */
  hasWaited(segment: Segment, kind: DelayKind, ms: number): boolean {
    if (this.delayOf(segment, kind) === undefined) this.delay(segment, kind, ms);
    return this.isDue(segment, kind);
  }

  #enqueue<T>(work: () => Promise<T>): Promise<T> {
    const changed = this.#changing.then(() => {
      if (this.#failure !== undefined) throw this.#failure;
      return work();
    });
    this.#changing = changed.catch((error: unknown) => {
      if (!hasCode(error, "STORAGE_FAILED")) return;
      this.#failure = error;
      this.#onFailure(error);
    });
    return changed;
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

const CHANGED_MEANWHILE =
  "the end of the log, or this segment, was changed while its copy was written";

/** The error if a segment was changed while its new file was written. */
export function changedMeanwhile(): ProglogError {
  return new ProglogError("UNAVAILABLE", CHANGED_MEANWHILE);
}

export function isChangedMeanwhile(error: unknown): boolean {
  return error instanceof ProglogError && error.message === CHANGED_MEANWHILE;
}
