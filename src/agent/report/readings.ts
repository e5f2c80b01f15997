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
  /** The time that these counts cover, which is shorter than the window after startup. */
  readonly elapsedMs: number;
  /** The time for which the main thread was not waiting for events. */
  readonly busyMs: number;
  readonly writtenBytes: number;
  /** The bytes sent to clients of all protocols. Like the counts of fetches, it is 0 if calls are not observed. */
  readonly sentBytes: number;
  /** Kafka's Fetch requests, and the size of their responses. */
  readonly fetches: number;
  readonly fetchedBytes: number;
}

/** Reads the metrics of a server for its status. */
export class Readings {
  readonly series: (name: string) => readonly Series[];
  readonly #clock: Clock;
  readonly #busyMs: () => number;
  /** Snapshots of the cumulative counters, taken by earlier calls to `recent`. The oldest comes first. */
  #samples: { readonly atMs: number; readonly totals: Recent }[] = [];

  constructor(read: Telemetry["read"], clock: Clock, busyMs: () => number = eventLoopBusyMs) {
    this.series = read;
    this.#clock = clock;
    this.#busyMs = busyMs;
    this.recent();
  }

  sum(name: string): number {
    return sumOf(this.series(name));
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
    const totals = this.#totals(atMs);
    this.#samples = this.#samples.filter((each) => atMs - each.atMs <= limits.statusWindowMs);
    const lastMs = this.#samples.at(-1)?.atMs ?? -Infinity;
    if (atMs - lastMs >= limits.statusSampleIntervalMs) this.#samples.push({ atMs, totals });
    const before = this.#samples[0]?.totals ?? totals;
    const recent = { ...totals };
    for (const name of Object.keys(totals) as (keyof Recent)[]) recent[name] -= before[name];
    return recent;
  }

  #totals(atMs: number): Recent {
    const appends = this.durations("append_duration_seconds");
    const fsyncs = this.durations("log_fsync_duration_seconds");
    const failures = this.series("append_failures_total");
    const sent = this.series("sent_bytes_total");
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
      elapsedMs: atMs,
      busyMs: this.#busyMs(),
      writtenBytes: this.sum("log_written_bytes_total"),
      sentBytes: sumOf(sent),
      fetches: sumOf(this.series("calls_total").filter(isFetch)),
      fetchedBytes: sumOf(sent.filter(isFetch)),
    };
  }
}

/** The gauge `event_loop_utilization_ratio` cannot be used, because it covers only the time between two scrapes. */
function eventLoopBusyMs(): number {
  return performance.eventLoopUtilization().active;
}

function sumOf(series: readonly Series[]): number {
  return series.reduce((sum, { value }) => sum + value, 0);
}

function isFetch({ labels }: Series): boolean {
  return labels["service"] === "kafka" && labels["method"] === "Fetch";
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
