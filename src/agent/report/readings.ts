import type { Clock, DurationCounts } from "#base";
import type { Series, Telemetry } from "#server/telemetry";
import * as limits from "../limits.ts";

/** Counts for the last `limits.statusWindowMs`. */
export interface Recent {
  readonly appends: number;
  readonly slowAppends: number;
  readonly rejectedAppends: number;
  readonly fsyncs: number;
  readonly slowFsyncs: number;
  /** A lower bound for the total duration of the slow fsyncs. */
  readonly slowFsyncsMs: number;
  /** The number of times that the event loop was blocked. */
  readonly blocks: number;
  readonly blockedMs: number;
  readonly elections: number;
  /** How often this server stepped down as leader because commits had stalled. */
  readonly handOvers: number;
}

/** Reads the metrics of a server for its status. */
export class Readings {
  readonly series: (name: string) => readonly Series[];
  readonly #clock: Clock;
  /** Snapshots of the cumulative counters, taken by earlier calls to `recent`. The oldest comes first. */
  #samples: { readonly atMs: number; readonly totals: Recent }[] = [];

  constructor(read: Telemetry["read"], clock: Clock) {
    this.series = read;
    this.#clock = clock;
    this.recent();
  }

  sum(name: string): number {
    return this.series(name).reduce((sum, { value }) => sum + value, 0);
  }

  durations(name: string): DurationCounts {
    const { bounds = [], counts = [] } = this.series(name)[0]?.distribution ?? {};
    return { boundsMs: bounds.map((seconds) => seconds * 1_000), counts: Array.from(counts) };
  }

  /**
   * Returns how much each counter has increased in the sliding window, by comparing it with the oldest stored sample.
   * Samples are stored only as a side effect of this method, so `SpeedWatch` calls it regularly to advance the window.
   */
  recent(): Recent {
    const atMs = this.#clock.monotonic();
    const totals = this.#totals();
    this.#samples = this.#samples.filter((each) => atMs - each.atMs <= limits.statusWindowMs);
    const lastMs = this.#samples.at(-1)?.atMs ?? -Infinity;
    if (atMs - lastMs >= limits.statusSampleIntervalMs) this.#samples.push({ atMs, totals });
    const before = this.#samples[0]?.totals ?? totals;
    const recent = { ...totals };
    for (const name of Object.keys(totals) as (keyof Recent)[]) recent[name] -= before[name];
    return recent;
  }

  #totals(): Recent {
    const appends = this.durations("append_duration_seconds");
    const fsyncs = this.durations("log_fsync_duration_seconds");
    const failures = this.series("append_failures_total");
    return {
      appends: countAbove(appends, -1),
      slowAppends: countAbove(appends, limits.slowAppendMs),
      rejectedAppends:
        failures.find(({ labels }) => labels["code"] === "RESOURCE_EXHAUSTED")?.value ?? 0,
      fsyncs: countAbove(fsyncs, -1),
      slowFsyncs: countAbove(fsyncs, limits.slowFsyncMs),
      slowFsyncsMs: leastMsAbove(fsyncs, limits.slowFsyncMs),
      blocks: this.sum("event_loop_blocks_total"),
      blockedMs: this.sum("event_loop_blocked_seconds_total") * 1_000,
      elections: this.sum("elections_total"),
      handOvers: this.sum("commit_stalls_total"),
    };
  }
}

/**
 * Counts the durations in a histogram that exceed `ms`. `ms` must be one of the histogram's bucket boundaries. Pass a
 * negative value to count all durations.
 */
function countAbove({ boundsMs, counts }: DurationCounts, ms: number): number {
  return counts.reduce(
    (sum, count, at) => ((boundsMs[at] ?? Infinity) > ms ? sum + count : sum),
    0,
  );
}

/**
 * Returns a lower bound for the sum of the durations in a histogram that exceed `ms`. The exact durations are unknown,
 * so each is rounded down to its bucket's lower boundary.
 */
function leastMsAbove({ boundsMs, counts }: DurationCounts, ms: number): number {
  return boundsMs.reduce(
    (sum, boundMs, at) => sum + (boundMs >= ms ? boundMs * (counts[at + 1] ?? 0) : 0),
    0,
  );
}
