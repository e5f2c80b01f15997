import {
  labelsBy,
  ProglogError,
  silentObserver,
  systemClock,
  systemRandom,
} from "../../base/index.ts";
import type { ArchiveStatus, Clock, Observer, Random } from "../../base/index.ts";
import { isDeposed } from "../catalog/catalog.ts";
import { claim, refusalOf } from "../catalog/claim.ts";
import type { Claimed } from "../catalog/claim.ts";
import { NO_OWNER, readHeadSummary } from "../catalog/head.ts";
import type { PackSource } from "../packs/source.ts";
import { checkConditions } from "../stores/conditions.ts";
import type { ObjectStore } from "../stores/object-store.ts";
import { backoffMs, retrying, throwIfAborted } from "../stores/retry.ts";
import { claimRetriesMsMax, writerLimits } from "./limits.ts";
import type { WriterLimits } from "./limits.ts";
import { Session } from "./session.ts";
import type { SessionTask } from "./session.ts";
import { Task } from "./task.ts";

const byTask = labelsBy("task");

/** The order is that of their weight for the status. */
const TASKS = ["claim", "tail", "packs", "maintenance", "head"] as const;
type TaskName = "claim" | "head" | SessionTask;

export interface ArchiveWriterOptions {
  readonly store: ObjectStore;
  readonly source: PackSource;
  /** The time between two uploads of the tail. */
  readonly intervalMs: number;
  /** How far back a restore can go; 0: without a limit. */
  readonly retentionMs: number;
  readonly clock?: Clock | undefined;
  readonly random?: Random | undefined;
  readonly observer?: Observer | undefined;
  /** Called when a leader finds that another cluster owns the archive, and not again while that lasts. */
  readonly onLost?: ((error: ProglogError) => void) | undefined;
  readonly limits?: Partial<WriterLimits> | undefined;
}

/** The time in which a server leads. */
interface Lead {
  readonly stop: AbortController;
  readonly task: Task;
}

/**
 * The continuous archive on one server. The leader uploads its committed entries. Every server holds
 * the part of its log that is in no pack yet, because it may be the next leader.
 *
 * It looks at the commit index once an interval, so appends do no work for it and never wait for it.
 * After any failure it tries again, also if only an operator can remove the cause.
 */
export class ArchiveWriter implements AsyncDisposable {
  readonly #options: ArchiveWriterOptions;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #observer: Observer;
  readonly #limits: WriterLimits;
  readonly #closing = new AbortController();
  readonly #running = new Set<Promise<void>>();
  readonly #problems = new Map<TaskName, ProglogError>();
  /** Each is called when the state has changed. */
  readonly #flushes = new Set<() => void>();
  #lead: Lead | undefined;
  #session: Session | undefined;
  #archivedIndex = 0;
  /** No entry that waits for the archive was appended before this time, by the wall clock. */
  #waitingSinceMs = 0;
  /** The last reading of `head` outside a session. */
  #polled: { packsEnd: number; commitIndex: number; atMs: number; pauseMs: number } | undefined;
  #hasCheckedStore = false;
  #hasDiverged = false;

  /** Holds the whole log at once. Create it before retention can run. */
  constructor(options: ArchiveWriterOptions) {
    this.#options = options;
    this.#clock = options.clock ?? systemClock;
    this.#random = options.random ?? systemRandom;
    this.#observer = options.observer ?? silentObserver;
    this.#limits = { ...writerLimits, ...options.limits };
    options.source.hold(0);
    this.#start("head", this.#closing.signal, () => this.#pollHead());
  }

  /** Call this at every change of leadership. Repeated values have no effect. */
  setLeading(isLeading: boolean): void {
    if (isLeading === (this.#lead !== undefined) || this.#closing.signal.aborted) return;
    this.#lead?.stop.abort();
    this.#lead = undefined;
    this.#session = undefined;
    this.#problems.clear();
    if (isLeading) {
      const stop = new AbortController();
      this.#waitingSinceMs = this.#clock.now();
      this.#lead = {
        stop,
        task: this.#start("claim", stop.signal, () => this.#serve(stop.signal)),
      };
    }
    this.#changed();
  }

  get status(): ArchiveStatus {
    const { store, source } = this.#options;
    const problem = this.#problem;
    const isBehind = this.#archivedIndex < source.commitIndex || this.#session === undefined;
    const lagMs = isBehind ? Math.max(0, this.#clock.now() - this.#waitingSinceMs) : 0;
    const trouble = problem && (needsOperator(problem) ? "stopped" : "retrying");
    return {
      location: store.location,
      state: this.#lead === undefined ? "standby" : (trouble ?? "archiving"),
      archivedIndex: this.#archivedIndex,
      lagMs: this.#lead === undefined ? null : lagMs,
      problem: problem?.message ?? null,
    };
  }

  /**
   * Resolves when everything that is committed now is archived, or when this server does not lead.
   * Rejects if only an operator can help. While the store is down it waits, so pass a signal.
   */
  async flush(signal?: AbortSignal): Promise<void> {
    const { commitIndex } = this.#options.source;
    if (this.#session === undefined) this.#lead?.task.wake();
    this.#session?.hurry();
    let wake = (): void => undefined;
    const listener = (): void => wake();
    this.#flushes.add(listener);
    signal?.addEventListener("abort", listener);
    try {
      while (this.#lead !== undefined) {
        if (this.#session !== undefined && this.#archivedIndex >= commitIndex) return;
        throwIfAborted(signal);
        for (const [name, problem] of this.#problems) {
          if (name !== "maintenance" && name !== "head" && needsOperator(problem)) throw problem;
        }
        await new Promise<void>((resolve) => (wake = resolve));
      }
    } finally {
      this.#flushes.delete(listener);
      signal?.removeEventListener("abort", listener);
    }
  }

  /** Cancels all requests. It uploads nothing more: call `flush` first. */
  async close(): Promise<void> {
    this.setLeading(false);
    this.#closing.abort();
    await Promise.all(this.#running);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  get #problem(): ProglogError | undefined {
    return TASKS.map((name) => this.#problems.get(name)).find((problem) => problem !== undefined);
  }

  #start(name: TaskName, signal: AbortSignal, step: () => Promise<number>): Task {
    const onOutcome = (error: ProglogError | undefined): undefined => {
      this.#note(name, error);
    };
    const task = new Task({ clock: this.#clock, random: this.#random, signal, step, onOutcome });
    const ended = task.ended.then(() => void this.#running.delete(ended));
    this.#running.add(ended);
    return task;
  }

  /** Moves the hold while no session does. An idle cluster changes nothing, so the pauses grow. */
  async #pollHead(): Promise<number> {
    const { store, source } = this.#options;
    const { headPollMs, maintenanceIntervalMs } = this.#limits;
    const { commitIndex } = source;
    const last = this.#polled;
    if (this.#session !== undefined) return headPollMs;
    const isIdle = last?.commitIndex === commitIndex;
    if (last !== undefined) {
      const isPaused = isIdle && this.#clock.monotonic() - last.atMs < last.pauseMs;
      if (isPaused || source.segmentEnds(last.packsEnd).length === 0) return headPollMs;
    }
    const head = await readHeadSummary(store, { signal: this.#closing.signal });
    const packsEnd = head?.kind === "continuous" ? head.packsEnd : 0;
    const isSame = isIdle && last.packsEnd === packsEnd;
    const pauseMs = isSame ? Math.min(2 * last.pauseMs, maintenanceIntervalMs) : headPollMs;
    this.#polled = { packsEnd, commitIndex, atMs: this.#clock.monotonic(), pauseMs };
    if (this.#lead === undefined) this.#archivedIndex = Math.max(this.#archivedIndex, packsEnd - 1);
    this.#holdWithoutSession(packsEnd);
    return headPollMs;
  }

  #holdWithoutSession(index: number): void {
    if (this.#session === undefined) this.#options.source.hold(index);
  }

  /** Claims the archive, and runs a session until it ends. Returns the time until the next claim. */
  async #serve(leading: AbortSignal): Promise<number> {
    const { source, intervalMs, retentionMs } = this.#options;
    const stop = new AbortController();
    const end = (): void => stop.abort();
    leading.addEventListener("abort", end);
    try {
      const claimed = await this.#claim(stop.signal);
      throwIfAborted(stop.signal);
      const { head } = claimed.catalog;
      source.hold(head.packsEnd);
      this.#hasDiverged = false;
      this.#archivedIndex = Math.max(0, claimed.chain.nextIndex - 1);
      this.#problems.delete("head");
      const fields = { epoch: head.epoch, archived_index: this.#archivedIndex };
      this.#observer.log("info", "archive.claimed", fields);
      const session = new Session({
        clock: this.#clock,
        random: this.#random,
        observer: this.#observer,
        claimed,
        source,
        intervalMs,
        retentionMs,
        stop,
        limits: this.#limits,
        onArchived: (index, appendedAt) => {
          if (!stop.signal.aborted) this.#archived(index, appendedAt);
        },
        onCaughtUp: (atMs) => (this.#waitingSinceMs = atMs),
        onOutcome: (name, error) => this.#note(name, error),
      });
      this.#session = session;
      this.#note("claim", undefined);
      await session.ended;
      if (isDeposed(stop.signal.reason) && !leading.aborted) {
        // A former leader has claimed late, or the archive has another owner. The next claim shows which.
        this.#observer.log("warn", "archive.deposed", { epoch: head.epoch });
        this.#session = undefined;
        this.#problems.clear();
      }
      return backoffMs(1, this.#random);
    } finally {
      leading.removeEventListener("abort", end);
    }
  }

  async #claim(signal: AbortSignal): Promise<Claimed> {
    const { store, source } = this.#options;
    const random = this.#random;
    const { clusterId: owner } = await source.barrier(signal);
    if (owner === NO_OWNER)
      throw new ProglogError("UNAVAILABLE", "this server has no cluster id yet");
    if (!this.#hasCheckedStore) await checkConditions(store, { signal, random });
    this.#hasCheckedStore = true;
    const { pageRowsMax } = this.#limits;
    // A claim writes `head` twice, and a store may accept only one write a second. A claim that began
    // again after that refusal would never end. The tasks of the session repeat their own steps.
    let giveUpAfterMs = claimRetriesMsMax;
    const retry = <T>(step: () => Promise<T>): Promise<T> =>
      retrying(step, { clock: this.#clock, random, signal, giveUpAfterMs });
    const claimed = await claim(
      { store, random, signal, pageRowsMax, retry },
      // A log with other entries must not pass the comparison by deleting them.
      { kind: "continuous", owner, log: source, allowsGap: !this.#hasDiverged },
    );
    giveUpAfterMs = 0;
    return claimed;
  }

  #archived(index: number, appendedAt: number): void {
    if (index <= this.#archivedIndex) return;
    this.#archivedIndex = index;
    this.#waitingSinceMs = Math.min(appendedAt, this.#clock.now());
    this.#changed();
  }

  /** Logs a failure when it begins or changes, and its end. */
  #note(task: TaskName, error: ProglogError | undefined): void {
    const former = this.#problems.get(task);
    if (error === undefined) {
      if (this.#problems.delete(task)) this.#observer.log("info", "archive.recovered", { task });
    } else {
      this.#problems.set(task, error);
      this.#observer.count("archive_failures_total", 1, byTask(task));
      if (former?.code !== error.code || refusalOf(former) !== refusalOf(error))
        this.#report(task, error);
    }
    this.#changed();
  }

  #report(task: TaskName, error: ProglogError): void {
    const refusal = refusalOf(error);
    const fields = { task, code: error.code, reason: error.message };
    if (refusal === "diverged") {
      this.#hasDiverged = true;
      this.#observer.log("error", "archive.diverged", fields);
    } else if (refusal === "foreign") {
      this.#observer.log("error", "archive.lost", fields);
      this.#options.onLost?.(error);
    } else this.#observer.log(needsOperator(error) ? "error" : "warn", "archive.failed", fields);
  }

  #changed(): void {
    for (const listener of this.#flushes) listener();
  }
}

/** Damage in the log is repaired. Damage in the archive has the key of its object. */
function needsOperator({ code, details }: ProglogError): boolean {
  if (code === "DATA_LOSS") return details["key"] !== undefined;
  return code === "CONFIGURATION" || code === "UNSUPPORTED_FORMAT" || code === "RESOURCE_EXHAUSTED";
}
