import { readFileSync } from "node:fs";
import { join } from "node:path";

import { root } from "../support/root.ts";

/** Files that refer to metrics by name. */
export const METRIC_READERS: readonly string[] = [
  "deploy/grafana/proglog.json",
  "deploy/prometheus-rules.yaml",
  "docs/reference/metrics.md",
];

/** The metric names in a file, without the suffixes that Prometheus adds for histograms. */
export function metricNamesIn(file: string): Set<string> {
  const text = readFileSync(join(root, file), "utf8");
  const names = [...text.matchAll(/\bproglog_[a-z0-9_]+/g)].map(([name]) => name);
  return new Set(names.map((name) => name.replace(/_(?:bucket|sum|count)$/, "")));
}

/** The metric names in a response of `/metrics`. */
export function metricNamesOf(metrics: string): Set<string> {
  return new Set([...metrics.matchAll(/^# TYPE (\S+)/gm)].map(([, name = ""]) => name));
}
