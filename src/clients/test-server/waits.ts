/** `idle` and `advance`: both ask the leader what its workers have left to do, until that is nothing. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { foregroundClock, type LinkedWorker, ProglogError } from "#base";
import * as limits from "./limits.ts";
import type { Controls, Replicas, Running } from "./replicas.ts";

type Activity = NonNullable<ReturnType<Controls["consumers"]["activity"]>>;
type GroupActivity = Activity["groups"][number];

interface Wait {
  readonly call: "idle()" | "advance()";
  readonly timeoutMs: number;
  /** The ids of handlers that it does not wait for. */
  spared(activity: Activity): ReadonlySet<string>;
}

interface Rest {
  readonly leader: Running;
  /** When the next delay, attempt or record under a rate is due; Infinity if never. */
  readonly nextAtMs: number;
}

const NONE: ReadonlySet<string> = new Set();

export class Waits {
  readonly #replicas: Replicas;
  readonly #workers: ReadonlySet<LinkedWorker>;
  readonly #closing: AbortSignal;
  /** The handlers that have outlasted an `advance`. The next one does not wait for them again. */
  #outlasting = NONE;

  constructor(replicas: Replicas, workers: ReadonlySet<LinkedWorker>, closing: AbortSignal) {
    this.#replicas = replicas;
    this.#workers = workers;
    this.#closing = closing;
  }

  async idle(timeoutMs: number): Promise<void> {
    // A worker may start in a callback of a promise.
    await nextTurn();
    await this.#rest({ call: "idle()", timeoutMs, spared: () => NONE });
    await this.#replicas.caughtUp();
  }

  async advance(ms: number, timeoutMs: number): Promise<void> {
    const { clock } = this.#replicas;
    clock.holdAt(clock.now());
    try {
      // One more, because a window of `dedupeId` and a time of retention include their last millisecond.
      const endMs = clock.now() + Math.ceil(ms) + 1;
      await nextTurn();
      const wait: Wait = { call: "advance()", timeoutMs, spared: this.#sparing(timeoutMs) };
      const rest = await this.#moveTo(clock.now(), wait);
      const { compaction } = rest.leader.replica;
      // A tombstone expires some time after the round that has first seen it.
      await compaction.look();
      // Rounds follow the real time, and each would postpone the retention of its partition.
      await compaction.without(() => this.#passTo(endMs, rest, wait));
      await applyRetention(this.#replicas.leader ?? rest.leader);
      await compaction.look();
    } finally {
      clock.release();
      this.#replicas.leader?.consumers.followClock();
    }
    await this.#replicas.caughtUp();
  }

  /** Resolves when each worker whose topic exists has its group. */
  async workersStarted(): Promise<void> {
    const endMs = foregroundClock.monotonic() + limits.idleTimeoutMs;
    while (foregroundClock.monotonic() < endMs) {
      const activity = this.#replicas.leader?.consumers.activity([...this.#workers]);
      if (activity?.starting.length === 0) return;
      await this.#change();
    }
  }

  /** Lease ids begin again. */
  forgetHandlers(): void {
    this.#outlasting = NONE;
  }

  /** A handler that was running before `advance` may wait for the test, which waits for `advance`. */
  #sparing(timeoutMs: number): Wait["spared"] {
    const waitMs = Math.min(limits.earlierHandlersWaitMs, timeoutMs / 2);
    const fromMs = foregroundClock.monotonic() + waitMs;
    let earlier: ReadonlySet<string> | undefined;
    return ({ groups }) => {
      earlier ??= new Set(groups.flatMap(({ running }) => running.map(({ id }) => id)));
      if (foregroundClock.monotonic() >= fromMs) this.#outlasting = earlier;
      return this.#outlasting;
    };
  }

  async #passTo(endMs: number, first: Rest, wait: Wait): Promise<void> {
    const { clock } = this.#replicas;
    for (let rest = first; clock.now() < endMs;) {
      const atMs = Math.min(endMs, Math.max(Math.ceil(rest.nextAtMs), clock.now() + 1));
      // First, because a record that expires before its next attempt must not get it.
      clock.holdAt(atMs - 1);
      await applyRetention(rest.leader);
      rest = await this.#moveTo(atMs, wait);
    }
  }

  #moveTo(atMs: number, wait: Wait): Promise<Rest> {
    const { clock, leader } = this.#replicas;
    clock.holdAt(atMs);
    leader?.consumers.followClock();
    return this.#rest(wait);
  }

  async #rest(wait: Wait): Promise<Rest> {
    const endMs = foregroundClock.monotonic() + wait.timeoutMs;
    let hasRepeated = false;
    for (;;) {
      this.#closing.throwIfAborted();
      const { leader } = this.#replicas;
      const activity = leader?.consumers.activity([...this.#workers]);
      const unfinished = [...this.#unfinished(activity, wait)];
      if (unfinished.length === 0 && leader !== undefined && activity !== undefined) {
        return { leader, nextAtMs: nextAtMsOf(activity) };
      }
      // Otherwise polls on a follower find a due attempt only at their next interval. Once, because each is a round.
      if (!hasRepeated && activity?.groups.some(({ hasRecords }) => hasRecords) === true) {
        hasRepeated = true;
        for (const each of this.#replicas.up) each.repeatPolls();
      }
      if (foregroundClock.monotonic() >= endMs) throw notIdle(wait, unfinished);
      await this.#change();
    }
  }

  /** Each yields its text on demand, because only an error needs it. */
  *#unfinished(activity: Activity | undefined, wait: Wait): Generator<() => string, void> {
    if (activity === undefined) {
      yield () => "no leader has read the state of the consumers";
      return;
    }
    const nowMs = this.#replicas.clock.now();
    const spared = wait.spared(activity);
    for (const { running } of activity.groups) {
      for (const { id, text } of running) if (!spared.has(id)) yield () => text;
    }
    for (const each of activity.groups) {
      const isThrottled = wait.call === "advance()" && (each.throttledUntilMs ?? 0) > nowMs;
      const isFull = each.running.some(({ id }) => spared.has(id)) && !this.#hasFreeSlot(each);
      if (each.retryAtMs <= nowMs || (each.hasRecords && !isThrottled && !isFull)) {
        yield () => describeRecordsOf(each);
      }
    }
    for (const { group, topic } of activity.starting) {
      const isFull = !this.#hasFreeSlot({ group, topic, hasPolls: true });
      const reason = isFull
        ? "has no free slot, because its earlier handlers have not returned"
        : "has not reached the server";
      yield () => `a worker of the group "${group}" of "${topic}" ${reason}`;
    }
    if (activity.releaseAtMs <= nowMs) yield () => "delayed records are due";
    if (activity.isBusy) yield () => "the leader is committing calls of workers";
  }

  /** A worker has no poll between two calls, so only for those of other processes must polls decide. */
  #hasFreeSlot({
    topic,
    group,
    hasPolls,
  }: Pick<GroupActivity, "topic" | "group" | "hasPolls">): boolean {
    const own = [...this.#workers].filter((each) => each.topic === topic && each.group === group);
    return own.length === 0 ? hasPolls : own.some((each) => each.hasFreeSlot());
  }

  #change(): Promise<void> {
    const { onRest } = this.#replicas;
    return new Promise((resolve) => {
      const end = (): void => {
        onRest.delete(end);
        cancel();
        resolve();
      };
      const cancel = foregroundClock.after(limits.lookIntervalMs, end);
      onRest.add(end);
    });
  }
}

function nextAtMsOf({ releaseAtMs, groups }: Activity): number {
  let atMs = releaseAtMs;
  for (const { retryAtMs, hasRecords, throttledUntilMs = Infinity } of groups) {
    atMs = Math.min(atMs, retryAtMs, hasRecords ? throttledUntilMs : Infinity);
  }
  return atMs;
}

/** One pass deletes only a part of what is due, so that an operator can notice a wrong setting. */
async function applyRetention({ replica }: Running): Promise<void> {
  for (let pass = 0; pass < limits.retentionPassesMax; pass++) {
    const { lastIndex } = replica.status;
    await replica.retention.look();
    if (replica.status.lastIndex === lastIndex) return;
  }
}

function describeRecordsOf(activity: GroupActivity): string {
  const { group, topic, throttledUntilMs } = activity;
  const reasons = activity.reasons();
  if (throttledUntilMs !== undefined) reasons.push("ratePerSecond delays them");
  const why = reasons.length === 0 ? "" : ` (${reasons.join("; ")})`;
  return `the group "${group}" has not finished the records of "${topic}"${why}`;
}

function notIdle({ call, timeoutMs }: Wait, unfinished: readonly (() => string)[]): ProglogError {
  const named = unfinished.slice(0, limits.namedInErrorMax).map((describe) => describe());
  if (unfinished.length > named.length) named.push(`and ${unfinished.length - named.length} more`);
  const message = `${call} has waited ${timeoutMs} ms for the workers: ${named.join("; ")}. If they need longer, pass { timeoutMs }`;
  return new ProglogError("DEADLINE_EXCEEDED", message);
}
