import {
  labelsBy,
  onAbort,
  problemOf,
  ProglogError,
  silentObserver,
  systemClock,
  systemRandom,
  throwIfAborted,
} from "#base";
import type { ArchiveStatus, BackgroundLoop, Clock, Observer, Random } from "#base";
import type { IndexRange, KnownErasure } from "#storage/log";
import { commandPorts, isDeposed } from "../catalog/catalog.ts";
import type { CatalogPorts } from "../catalog/catalog.ts";
import { checkOwner, claim, inspectForClaim, rejectionOf } from "../catalog/claim.ts";
import type { Claimed, ClaimRequest, PreviousArchive } from "../catalog/claim.ts";
import { NO_OWNER, readHeadSummary } from "../catalog/head.ts";
import type { Reliance } from "../catalog/only-copy.ts";
import { noArchive } from "../catalog/view.ts";
import { PACK_PREFIX } from "../packs/row.ts";
import type { PackSource } from "../packs/source.ts";
import type { SpoolOptions } from "../packs/spool.ts";
import { checkConditions } from "../stores/conditions.ts";
import type { ObjectStore } from "../stores/object-store.ts";
import { retryDelayMs } from "../stores/retry.ts";
import { requestRetriesMsMax, writerLimits } from "./limits.ts";
import type { WriterLimits } from "./limits.ts";
import { PackAges } from "./pack-ages.ts";
import { Session } from "./session.ts";
import type { SessionTask } from "./session.ts";
import { startTask } from "./task.ts";

const byTask = labelsBy("task");

/** The status shows the problem of the first task that has one. */
const UPLOADS = ["claim", "tail", "packs"] as const;
const TASKS = [...UPLOADS, "maintenance", "check", "scrub", "verify", "head"] as const;
type TaskName = "claim" | SessionTask;

export interface ArchiveWriterOptions extends SpoolOptions {
  readonly store: ObjectStore;
  readonly source: PackSource;
  /** The time between two uploads of the tail. */
  readonly intervalMs: number;
  /** How far back a restore can go; 0 means unlimited. */
  readonly retentionMs: number;
  /** The rate at which a leader reads its objects back. Scrubbing is off by default. */
  readonly scrubBytesPerSecond?: number | undefined;
  readonly clock?: Clock | undefined;
  readonly random?: Random | undefined;
  readonly observer?: Observer | undefined;
  /**
   * Called when a leader finds that another cluster owns the archive, or that another log has continued it. Called only
   * once while the condition persists.
   */
  readonly onLost?: ((error: ProglogError) => void) | undefined;
  /** Whether a server that starts from an empty directory must leave the archive to this one. */
  readonly isReserved?: boolean | undefined;
  readonly reliance?: Reliance | undefined;
  /** Set only with tiering. Returns whether all members support an archive that is the only copy. */
  readonly beginsTiering?: (() => boolean) | undefined;
  readonly limits?: Partial<WriterLimits> | undefined;
}

/** One period of this server's leadership. */
interface Lead {
  readonly stop: AbortController;
  readonly task: BackgroundLoop;
}

/**
 * The continuous archive on one server. The leader uploads its committed entries. Every server protects the not yet
 * packed part of its log from retention (a *hold*), because it may be the next leader.
 *
 * The writer polls the commit index once per interval, so appends do no work for it and never wait for it. After any
 * failure it retries, even if only an operator can remove the cause.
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
  /** Listeners of the pending `flush` calls, called at each state change. */
  readonly #flushes = new Set<() => void>();
  #lead: Lead | undefined;
  #session: Session | undefined;
  #ages: PackAges | undefined;
  #archivedIndex = 0;
  /** No entry that waits for the archive was appended before this time, by the wall clock. */
  #waitingSinceMs = 0;
  /** The last reading of `head` outside a session. */
  #polled: { packsEnd: number; commitIndex: number; atMs: number; pauseMs: number } | undefined;
  /** The archive of the last session. */
  #previous: PreviousArchive | undefined;
  #hasCheckedStore = false;
  #hasDiverged = false;

  /**
   * Holds the whole log immediately, because the hold is not stored, and the end of the packs is unknown until `head`
   * is read. Create the writer before retention can run.
   */
  constructor(options: ArchiveWriterOptions) {
    this.#options = options;
    this.#clock = options.clock ?? systemClock;
    this.#random = options.random ?? systemRandom;
    this.#observer = options.observer ?? silentObserver;
    this.#limits = { ...writerLimits, ...options.limits };
    // Prometheus needs a first value to compute a rate.
    for (const task of TASKS) this.#observer.count("archive_failures_total", 0, byTask(task));
    this.#observer.count("archive_repairs_total", 0);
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
    return {
      location: store.location,
      state: this.#lead === undefined ? "standby" : this.#stateWith(problem),
      archivedIndex: this.#archivedIndex,
      lagMs: this.#lead === undefined ? null : lagMs,
      problem: problem?.message ?? null,
    };
  }

  /** Returns a predicate for erasures whose content is gone from all listed packs. It is always false on a follower. */
  finishedErasures(): (erasure: KnownErasure) => boolean {
    return this.#session?.finishedErasures() ?? (() => false);
  }

  /** Applies pending erasures now instead of in the next maintenance round. */
  hurryErasures(): void {
    this.#session?.hurryErasures();
  }

  /** The entries of the packs that this leader has found missing, damaged or frozen. */
  get lostEntries(): IndexRange[] {
    return (this.#session?.losses ?? []).flatMap(({ row }) =>
      row?.kind === "pack" ? { from: row.before.index, to: row.after.index } : [],
    );
  }

  /** Updates the gauges for failing tasks, damaged objects and pending erasures. */
  collect(): void {
    for (const task of TASKS) {
      this.#observer.gauge("archive_failing", Number(this.#problems.has(task)), byTask(task));
    }
    const damaged = this.#lead === undefined ? undefined : (this.#session?.losses.length ?? 0);
    this.#observer.gauge("archive_damaged_objects", damaged);
    const pendingMs = this.#clock.now() - (this.#session?.erasurePendingSinceMs ?? Infinity);
    this.#observer.gauge("archive_oldest_pending_erasure_seconds", Math.max(0, pendingMs) / 1_000);
  }

  /** Whether the archive has entries of another log with this cluster's id. */
  get hasDiverged(): boolean {
    return this.#hasDiverged;
  }

  /**
   * Reads the archive without changing it. Returns why this server has lost it to another one, or
   * undefined. Repeats failed requests until the signal is aborted. With `mustExist`, rejects for an empty location.
   */
  async findLoss(signal: AbortSignal, mustExist = false): Promise<ProglogError | undefined> {
    const { store, source } = this.#options;
    const ports = { store, clock: this.#clock, random: this.#random, signal };
    try {
      const request = this.#request(source.clusterId);
      const patient = commandPorts({ ...ports, giveUpAfterMs: Infinity });
      await checkOwnerFirst(patient, request);
      const { listing } = await inspectForClaim(patient, request);
      if (mustExist && listing === undefined) throw noArchive(store);
      return undefined;
    } catch (error) {
      if (error instanceof ProglogError && rejectionOf(error) !== undefined) return error;
      throw error;
    }
  }

  /**
   * Resolves when everything that is committed now is archived, or when this server does not lead.
   * Rejects if only an operator can help. While the store is down it waits, so pass a signal.
   *
   * With `repairs`, it also compares the listings with `head`, and waits for the repairs that the log can make.
   */
  async flush(
    signal?: AbortSignal,
    { repairs = false }: { readonly repairs?: boolean } = {},
  ): Promise<void> {
    const { commitIndex } = this.#options.source;
    if (this.#session === undefined) this.#lead?.task.wake();
    this.#session?.hurry();
    let wake = (): void => undefined;
    const listener = (): void => wake();
    this.#flushes.add(listener);
    const release = onAbort(signal, listener);
    try {
      let checked: Session | undefined;
      while (this.#lead !== undefined) {
        const session = this.#session;
        if (repairs && session !== checked) session?.check();
        checked = session;
        const isWhole = session !== undefined && (!repairs || session.isWhole);
        if (isWhole && this.#archivedIndex >= commitIndex) return;
        throwIfAborted(signal);
        for (const name of repairs ? [...UPLOADS, "check" as const] : UPLOADS) {
          const problem = this.#problems.get(name);
          if (problem !== undefined && needsOperator(problem)) throw problem;
        }
        await new Promise<void>((resolve) => (wake = resolve));
      }
    } finally {
      this.#flushes.delete(listener);
      release();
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

  #stateWith(problem: ProglogError | undefined): ArchiveStatus["state"] {
    if (problem === undefined) return "archiving";
    if (!needsOperator(problem)) return "retrying";
    // A cluster with cold segments cannot move to another location, and continues despite a lost pack.
    const continues =
      this.#previous?.head.isOnlyCopy === true &&
      problem.details["key"]?.startsWith(PACK_PREFIX) === true &&
      !UPLOADS.some((name) => this.#problems.has(name));
    return continues ? "archiving" : "stopped";
  }

  get #problem(): ProglogError | undefined {
    const first = (names: readonly TaskName[]): ProglogError | undefined =>
      names.map((name) => this.#problems.get(name)).find((problem) => problem !== undefined);
    const damage = this.#session?.damage;
    // While the damage is repairable, the reason why a task fails is more useful than the damage itself.
    return first(damage !== undefined && needsOperator(damage) ? UPLOADS : TASKS) ?? damage;
  }

  #start(name: TaskName, signal: AbortSignal, step: () => Promise<number>): BackgroundLoop {
    const onOutcome = (error: ProglogError | undefined): undefined => {
      // During a session, the session's own `head` task reports the outcome instead.
      if (name !== "head" || this.#session === undefined) this.#note(name, error);
    };
    // Cap the backoff: until a claim detects a take-over, the server acknowledges appends that are never archived.
    const isUrgent = name === "claim" && this.#options.onLost !== undefined;
    const backoffMsMax = isUrgent ? this.#limits.headPollMs : undefined;
    const ports = { clock: this.#clock, random: this.#random, signal };
    const task = startTask({ ...ports, name, step, onOutcome, backoffMsMax });
    const ended = task.ended.then(() => void this.#running.delete(ended));
    this.#running.add(ended);
    return task;
  }

  /** Advances the log's hold while no session does. Polling backs off while the cluster is idle. */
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
    const release = onAbort(leading, () => stop.abort());
    try {
      const claimed = await this.#claim(stop.signal);
      // Measure the lag from the first unarchived entry. If that entry is unreadable, its upload reports the error.
      const waiting = await source
        .cursorAt(claimed.chain.nextIndex + 1)
        .catch((error: unknown) => void problemOf(error));
      throwIfAborted(stop.signal);
      this.#waitingSinceMs = Math.min(this.#waitingSinceMs, waiting?.appendedAt || Infinity);
      const { head } = (this.#previous = claimed.catalog);
      source.hold(head.packsEnd);
      this.#hasDiverged = false;
      this.#archivedIndex = Math.max(0, claimed.chain.nextIndex - 1);
      this.#problems.delete("head");
      const fields = { epoch: head.epoch, archived_index: this.#archivedIndex };
      this.#observer.log("info", "archive.claimed", fields);
      this.#ages ??= new PackAges(this.#clock, claimed.end?.appendedAt ?? this.#clock.now());
      const session = new Session({
        clock: this.#clock,
        random: this.#random,
        observer: this.#observer,
        claimed,
        source,
        intervalMs,
        retentionMs,
        ages: this.#ages,
        stop,
        limits: this.#limits,
        scrubBytesPerSecond: this.#options.scrubBytesPerSecond ?? 0,
        reliance: this.#options.reliance,
        beginsTiering: this.#options.beginsTiering,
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
        // A previous leader has claimed late, or the archive has another owner. The next claim shows which.
        this.#observer.log("warn", "archive.deposed", { epoch: head.epoch });
        this.#session = undefined;
        this.#problems.clear();
      }
      return retryDelayMs(1, this.#random);
    } finally {
      release();
    }
  }

  async #claim(signal: AbortSignal): Promise<Claimed> {
    const { store, source } = this.#options;
    const random = this.#random;
    const { clusterId: owner } = await source.barrier(signal);
    if (owner === NO_OWNER) {
      throw new ProglogError("UNAVAILABLE", "this server has no cluster id yet");
    }
    const patience = { giveUpAfterMs: requestRetriesMsMax, sharesProgress: false };
    const ports = commandPorts({ store, clock: this.#clock, random, signal, ...patience });
    if (this.#options.onLost !== undefined) await checkOwnerFirst(ports, this.#request(owner));
    if (!this.#hasCheckedStore) await checkConditions(store, ports);
    this.#hasCheckedStore = true;
    // Do not retry requests while pack uploads are failing. Each attempt sends a whole pack, and the task's backoff is
    // enough.
    const retry: typeof ports.retry = (step) =>
      this.#problems.has("packs") ? step() : ports.retry(step);
    const tiers = this.#options.beginsTiering !== undefined;
    const { spoolDirectories } = this.#options;
    return claim(
      { ...ports, retry, tiers, spoolDirectories, pageRowsMax: this.#limits.pageRowsMax },
      this.#request(owner),
    );
  }

  #request(owner: string): ClaimRequest {
    // After a gap, the comparison is weaker (`compare` in `claim.ts`). A log that has failed the exact comparison must
    // not pass later, when retention has deleted the entries that differ.
    const allowsGap = !this.#hasDiverged;
    const beginsAnew = { previous: this.#previous };
    const { source: log, reliance, isReserved } = this.#options;
    return { kind: "continuous", owner, log, allowsGap, beginsAnew, reliance, isReserved };
  }

  #archived(index: number, appendedAt: number): void {
    if (index <= this.#archivedIndex) return;
    this.#archivedIndex = index;
    this.#waitingSinceMs = Math.min(appendedAt, this.#clock.now());
    this.#changed();
  }

  /** Logs a task's failure when it first occurs or changes, and logs the recovery. */
  #note(task: TaskName, error: ProglogError | undefined): void {
    const previous = this.#problems.get(task);
    if (error === undefined) {
      if (this.#problems.delete(task)) this.#observer.log("info", "archive.recovered", { task });
    } else {
      this.#problems.set(task, error);
      this.#observer.count("archive_failures_total", 1, byTask(task));
      if (previous?.code !== error.code || rejectionOf(previous) !== rejectionOf(error)) {
        this.#report(task, error);
      }
    }
    this.#changed();
  }

  #report(task: TaskName, error: ProglogError): void {
    const rejection = rejectionOf(error);
    const fields = { task, code: error.code, reason: error.message };
    if (rejection === undefined) {
      this.#observer.log(needsOperator(error) ? "error" : "warn", "archive.failed", fields);
      return;
    }
    if (rejection === "diverged") {
      this.#hasDiverged = true;
      this.#observer.log("error", "archive.diverged", fields);
    } else {
      this.#observer.log("error", "archive.lost", fields);
    }
    this.#options.onLost?.(error);
  }

  #changed(): void {
    for (const listener of this.#flushes) listener();
  }
}

/** Detects a take-over with one read. A full claim takes long on a slow store, and needs write access. */
async function checkOwnerFirst(
  { store, signal }: CatalogPorts,
  request: ClaimRequest,
): Promise<void> {
  const head = await readHeadSummary(store, { signal });
  if (head !== undefined) checkOwner(store, head, request);
}

/**
 * Damage in the log is repaired automatically. Damage in the archive, identified by the detail `key`, needs an
 * operator.
 */
function needsOperator({ code, details }: ProglogError): boolean {
  if (code === "DATA_LOSS") return details["key"] !== undefined;
  return code === "CONFIGURATION" || code === "UNSUPPORTED_FORMAT" || code === "RESOURCE_EXHAUSTED";
}
