/** X5: a server does not repeat a failing step without an event. */
import type { Report } from "./observation.ts";

/** Fewer or quicker failures can be bad luck, such as two cancellations in a row. */
const FAILURES_MIN = 3;
const DURATION_MS_MIN = 15_000;

interface Streak {
  readonly sinceMs: number;
  count: number;
  hasEvent: boolean;
}

/** Follows the steps of one process by their names. It knows neither the tasks nor which event belongs to which. */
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
    const streak = this.#streaks.get(step) ?? { sinceMs: nowMs, count: 0, hasEvent: false };
    this.#streaks.set(step, streak);
    streak.count += 1;
    const ms = Math.round(nowMs - streak.sinceMs);
    if (streak.hasEvent || streak.count < FAILURES_MIN || ms < DURATION_MS_MIN) return;
    this.#report(
      "X5",
      `${this.#who} has failed ${streak.count} times in ${ms} ms to ${step}, and logs no warning`,
    );
  }

  succeeded(step: string): void {
    this.#streaks.delete(step);
  }

  logged(level: string): void {
    if (level !== "warn" && level !== "error") return;
    for (const streak of this.#streaks.values()) streak.hasEvent = true;
  }
}
