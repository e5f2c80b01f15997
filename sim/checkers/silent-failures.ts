/** X5: a server does not repeat a failing step without an event. */
import type { Report } from "./observation.ts";

/** Fewer or quicker failures can be bad luck, such as two cancellations in a row. */
const FAILURES_MIN = 3;
const DURATION_MS_MIN = 15_000;

interface Streak {
  readonly sinceMs: number;
  lastMs: number;
  count: number;
  hasEvent: boolean;
}

/**
 * Follows the steps of one process by their names. It knows neither the tasks nor which event belongs to which.
 *
 * A failure is observed before the server can log it: a task deletes its temporary file first, and reports afterwards.
 * So the failures are judged when the next attempt of the step ends.
 */
export class SilentFailures {
  readonly #who: string;
  readonly #report: Report;
  /** By step: its failures since it last succeeded. */
  readonly #streaks = new Map<string, Streak>();

  constructor(who: string, report: Report) {
    this.#who = who;
    this.#report = report;
  }

  failed(step: string, nowMs: number): void {
    const streak = this.#streaks.get(step) ?? {
      sinceMs: nowMs,
      lastMs: nowMs,
      count: 0,
      hasEvent: false,
    };
    this.#judge(step);
    this.#streaks.set(step, streak);
    streak.count += 1;
    streak.lastMs = nowMs;
  }

  succeeded(step: string): void {
    this.#judge(step);
    this.#streaks.delete(step);
  }

  logged(level: string): void {
    if (level !== "warn" && level !== "error") return;
    for (const streak of this.#streaks.values()) streak.hasEvent = true;
  }

  #judge(step: string): void {
    const streak = this.#streaks.get(step);
    if (streak === undefined) return;
    const ms = Math.round(streak.lastMs - streak.sinceMs);
    if (streak.hasEvent || streak.count < FAILURES_MIN || ms < DURATION_MS_MIN) return;
    this.#report(
      "X5",
      `${this.#who} has failed ${streak.count} times in ${ms} ms to ${step}, and logs no warning`,
    );
  }
}
