/** Removes the names of topics, groups, clients and servers from metrics, for readers that have not authenticated. */
import type { Labels } from "#base";
import type { Metric, Series } from "./registry.ts";

/** The labels whose values come from proglog's own code. Every other label counts as a name, including a new one. */
const PUBLIC_LABELS: ReadonlySet<string> = new Set([
  ...["service", "method", "code", "from", "role", "table", "limit", "task", "object", "reason"],
  ...["outcome", "files", "kind", "status", "what", "version", "runtime", "statistic"],
]);

/** Alerts depend on the gauges with these labels, and work with the highest value of each. */
const MERGED_LABELS: ReadonlySet<string> = new Set(["group", "topic", "server"]);

export function withoutNames(metrics: readonly Metric[]): Metric[] {
  return metrics
    .map((metric) => ({ ...metric, series: publicSeries(metric) }))
    .filter(({ series }) => series.length > 0);
}

function publicSeries({ definition, series: all }: Metric): Series[] {
  const highest = new Map<string, Series>();
  for (const series of all) {
    const names = Object.keys(series.labels).filter((label) => !PUBLIC_LABELS.has(label));
    const isMerged = definition.kind === "gauge" && names.every((name) => MERGED_LABELS.has(name));
    if (names.length > 0 && !isMerged) continue;
    const labels = publicLabels(series.labels);
    const key = JSON.stringify(labels);
    const known = highest.get(key);
    if (known === undefined || series.value > known.value) highest.set(key, { ...series, labels });
  }
  return [...highest.values()];
}

function publicLabels(labels: Labels): Labels {
  return Object.fromEntries(Object.entries(labels).filter(([label]) => PUBLIC_LABELS.has(label)));
}
