/** The state of tiering, for the status and the metrics. */
import type { Observer, Tiering } from "#base";
import type { TieringStatus } from "#storage/log";

/** Builds the tiered storage section of the status. Returns undefined if the server keeps its whole log on disk. */
export function tieringOf(tiering: TieringStatus): Tiering | undefined {
  const { limitBytes, coldBytes, lostSegments } = tiering;
  if (limitBytes === 0 && tiering.coldSegments === 0) return undefined;
  const { fetches, failedFetches, fetchedBytes } = tiering;
  const localBytes = tiering.localBytes + tiering.indexBytes;
  const fetchMs = Math.round(tiering.fetchSeconds * 1_000);
  return {
    limitBytes,
    localBytes,
    coldBytes,
    lostSegments,
    fetches,
    failedFetches,
    fetchedBytes,
    fetchMs,
  };
}

const GAUGES = [
  ["tiering_limit_bytes", "limitBytes"],
  ["tiering_local_bytes", "localBytes"],
  ["tiering_cold_bytes", "coldBytes"],
  ["tiering_lost_segments", "lostSegments"],
] as const;

const COUNTERS = [
  ["tiering_evictions_total", "evictions"],
  ["tiering_fetches_total", "fetches"],
  ["tiering_failed_fetches_total", "failedFetches"],
  ["tiering_fetched_bytes_total", "fetchedBytes"],
  ["tiering_fetch_seconds_total", "fetchSeconds"],
] as const;

/** Returns a function that updates the metrics. */
export function tieringCollector(
  source: { readonly status: TieringStatus },
  observer: Observer,
): () => void {
  let before: TieringStatus | undefined;
  return () => {
    const tiering = source.status;
    const now = { ...tiering, localBytes: tiering.localBytes + tiering.indexBytes };
    for (const [name, field] of GAUGES) observer.gauge(name, now[field]);
    for (const [name, field] of COUNTERS) observer.count(name, now[field] - (before?.[field] ?? 0));
    before = now;
  };
}
