import type { Journal } from "./load/journal.ts";
import { waitUnless } from "./wait.ts";

/** A client or an operator waits for something. */
export interface Wait {
  end(): void;
}

/** What is awaited. */
export interface WaitKind {
  /** For the figures in the report. */
  readonly name: string;
  /** Timeouts that have to expire first, such as that of a session. They are added to the limits. */
  readonly timeoutsMs?: number;
  /** The faults begin only after this wait has ended, even if it has timeouts. */
  readonly precedesFaults?: boolean;
}

export interface WaitLimits {
  readonly calmMs: number;
  /** Clients also have to notice a server that is paused or cut off, and they wait between retries. */
  readonly stormMs: number;
}

export const IDLE_MACHINE: WaitLimits = { calmMs: 2_000, stormMs: 20_000 };
/** Only a client that hangs exceeds these. */
export const BUSY_MACHINE: WaitLimits = { calmMs: 30_000, stormMs: 60_000 };
export const TICK_MS = 50;

interface Open {
  readonly kind: WaitKind;
  readonly what: string;
  readonly beganMs: number;
  readonly fromHealthyMs: number;
  /** The calm period in which it began. */
  readonly calm: symbol | undefined;
  isReported: boolean;
}

/**
 * Limits waits in _healthy time_, which passes only while this process runs, and a leader and a majority answer
 * promptly. The report also has the longest calm waits by the clock.
 *
 * - long-repair-wait: a wait within a calm period, in which one server is being repaired, ends within `calmMs`.
 * - long-storm-wait: every other wait ends within `stormMs`.
 */
export class Waits {
  healthyMs = 0;
  readonly limits: WaitLimits;
  readonly #journal: Journal;
  readonly #open = new Set<Open>();
  #calm: symbol | undefined;
  #isPatient = false;

  constructor(journal: Journal, limits: WaitLimits) {
    this.#journal = journal;
    this.limits = limits;
  }

  /** `what` describes this wait in a violation. */
  begin(kind: WaitKind, what: string): Wait {
    const when = { beganMs: this.#journal.nowMs, fromHealthyMs: this.healthyMs, calm: this.#calm };
    const open = { kind, what, isReported: false, ...when };
    this.#open.add(open);
    return { end: () => void this.#open.delete(open) };
  }

  /** One wait, which ends when the condition is true or the signal is aborted. */
  async until(
    kind: WaitKind,
    what: string,
    isSo: () => boolean,
    signal: AbortSignal,
  ): Promise<void> {
    const wait = this.begin(kind, what);
    while (!isSo() && !signal.aborted) await waitUnless(TICK_MS, signal);
    wait.end();
  }

  /** For clients that work all the time: one wait for each increase of a number. */
  async watchProgress(
    kind: WaitKind,
    what: string,
    count: () => number,
    signal: AbortSignal,
  ): Promise<void> {
    while (!signal.aborted) {
      const before = count();
      await this.until(kind, what, () => count() > before, signal);
    }
  }

  /** Call this every `TICK_MS`. A late tick shows a stall of this process, and does not count. */
  tick(elapsedMs: number, isHealthy: boolean): void {
    if (isHealthy && !this.#isPatient && elapsedMs <= 2 * TICK_MS) this.healthyMs += elapsedMs;
    for (const open of this.#open) this.#judge(open);
  }

  /** Whether a wait that delays the next faults began before this time of the journal, and is still open. */
  hasOpenBefore(ms: number): boolean {
    return [...this.#open].some(
      ({ beganMs, kind }) =>
        beganMs < ms && (kind.timeoutsMs === undefined || kind.precedesFaults === true),
    );
  }

  /**
   * Whether a wait with timeouts has lasted for half of `stormMs`. Each new leader begins the timeouts again,
   * so they expire only if the faults leave one in place.
   */
  get needsLastingLeader(): boolean {
    const beforeMs = this.healthyMs - this.limits.stormMs / 2;
    return [...this.#open].some(
      ({ kind, fromHealthyMs, isReported }) =>
        kind.timeoutsMs !== undefined && fromHealthyMs < beforeMs && !isReported,
    );
  }

  async calmly<T>(work: () => Promise<T>): Promise<T> {
    this.#calm = Symbol("calm");
    try {
      return await work();
    } finally {
      this.#calm = undefined;
    }
  }

  /** No healthy time passes during the work: servers with slow disks report their status promptly. */
  async patiently<T>(work: () => Promise<T>): Promise<T> {
    this.#isPatient = true;
    try {
      return await work();
    } finally {
      this.#isPatient = false;
    }
  }

  #judge(open: Open): void {
    const journal = this.#journal;
    const { name, timeoutsMs = 0 } = open.kind;
    const waitedMs = Math.round(this.healthyMs - open.fromHealthyMs);
    const isCalm = open.calm !== undefined && open.calm === this.#calm;
    const figure = `longest wait for ${name} in ${isCalm ? "a repair" : "a storm"}`;
    journal.highest(`${figure}, healthy ms`, waitedMs);
    if (isCalm) journal.highest(`${figure}, ms`, Math.round(journal.nowMs - open.beganMs));
    const limitMs = timeoutsMs + (isCalm ? this.limits.calmMs : this.limits.stormMs);
    if (waitedMs <= limitMs || open.isReported) return;
    open.isReported = true;
    const since = `since ${(open.beganMs / 1_000).toFixed(1)} s`;
    const message = `${open.what} ${since}, more than ${limitMs} ms with a healthy majority`;
    journal.violate(isCalm ? "long-repair-wait" : "long-storm-wait", message);
  }
}
