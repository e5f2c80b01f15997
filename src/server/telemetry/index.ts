/**
 * # server/telemetry: logs, metrics and traces of a server
 *
 * - Logs: one line for each event (`logger`), without secrets and control characters (`redact`),
 *   and optionally one line for each call (`calls`).
 * - Metrics: totals since the start. They are kept here (`registry`, `distribution`) because each
 *   call updates several of them, and are exported in Prometheus' text format through
 *   OpenTelemetry's data model (`metric-data`).
 * - Traces: spans of sampled calls, which OpenTelemetry creates and sends (`tracing`), as part of
 *   the caller's trace.
 *
 * Other folders do not import this one. They get an `Observer`, defined in `base`, and report
 * metrics by name; a new metric exists as soon as it is reported. `catalogue` adds help texts.
 * Tests compare the documents, the dashboard and the alerts with the exported metrics.
 *
 * Invariants:
 *
 * - A call that is not sampled creates no span.
 * - Clients cannot make the series of a metric, or a log line, grow without limit.
 * - Telemetry never delays or stops the server. Logs that are not read or cannot be written, and
 *   traces that the collector does not accept, are dropped and counted.
 *
 * Not supported by design: pushing metrics (Prometheus pulls them) and rotating log files (the
 * reader of stderr does that). The agent decides what `ready` means.
 */
export { DEFINITIONS } from "./catalogue.ts";
export type { LineSink } from "./line-writer.ts";
export type { Series } from "./registry.ts";
export {
  type RenderOptions,
  startTelemetry,
  type Telemetry,
  type TelemetryOptions,
} from "./telemetry.ts";
