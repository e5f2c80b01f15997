import { createRequire } from "node:module";
import { ValueType } from "@opentelemetry/api";
import type { HrTime } from "@opentelemetry/api";
import { hrTime } from "@opentelemetry/core";
import type * as Prometheus from "@opentelemetry/exporter-prometheus";
import type * as Sdk from "@opentelemetry/sdk-metrics";
import type { DataPoint, Histogram, MetricData, ResourceMetrics } from "@opentelemetry/sdk-metrics";
import type { Resource } from "@opentelemetry/resources";
import type { Metric, Series } from "./registry.ts";

// The SDK and the exporter are loaded when the metrics are first read.
const require = createRequire(import.meta.url);

/** OpenTelemetry's instrumentation scope. */
const SCOPE = { name: "proglog" };

/**
 * Converts collected metrics to OpenTelemetry's metric data, with totals since the start. Any
 * OpenTelemetry exporter can use it.
 */
export function resourceMetrics(
  collected: readonly Metric[],
  resource: Resource,
  startTime: HrTime,
): ResourceMetrics {
  const times = { startTime, endTime: hrTime() };
  const sdk = require("@opentelemetry/sdk-metrics") as typeof Sdk;
  const metrics = collected.map((metric) => metricData(sdk, metric, times));
  return { resource, scopeMetrics: [{ scope: SCOPE, metrics }] };
}

interface Times {
  readonly startTime: HrTime;
  readonly endTime: HrTime;
}

function metricData(sdk: typeof Sdk, { definition, series }: Metric, times: Times): MetricData {
  const { AggregationTemporality, DataPointType } = sdk;
  const { name, help, kind } = definition;
  const base = {
    descriptor: {
      name: `proglog_${name}`,
      description: help,
      // Leave the unit empty. The metric name already ends with it, and some tools would append it a second time.
      unit: "",
      valueType: ValueType.DOUBLE,
    },
    aggregationTemporality: AggregationTemporality.CUMULATIVE,
  };
  if (kind === "histogram") {
    const dataPoints = series.map((one) => point(one, times, histogramOf(one)));
    return { ...base, dataPointType: DataPointType.HISTOGRAM, dataPoints };
  }
  const dataPoints = series.map((one) => point(one, times, one.value));
  if (kind === "gauge") return { ...base, dataPointType: DataPointType.GAUGE, dataPoints };
  return { ...base, dataPointType: DataPointType.SUM, isMonotonic: true, dataPoints };
}

function point<T>({ labels }: Series, times: Times, value: T): DataPoint<T> {
  return { attributes: { ...labels }, ...times, value };
}

function histogramOf({ distribution }: Series): Histogram {
  const { bounds = [], counts = [], sum = 0, count = 0 } = distribution ?? {};
  return { buckets: { boundaries: [...bounds], counts: [...counts] }, sum, count };
}

/** Source: Prometheus, "Exposition formats", text format 0.0.4. */
export function prometheusText(metrics: ResourceMetrics): string {
  const { PrometheusSerializer } =
    require("@opentelemetry/exporter-prometheus") as typeof Prometheus;
  // The names already have their prefix. Timestamps and scope labels are omitted.
  return new PrometheusSerializer("", false, undefined, true, true).serialize(metrics);
}
