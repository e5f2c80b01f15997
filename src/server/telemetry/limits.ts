const MiB = 1024 * 1024;

/** The maximum length of a log field: enough for a stack trace, but not for a client's whole message. */
export const logFieldCharsMax = 4_096;
/** The maximum size of the log lines waiting to be written. Further lines are dropped and counted. */
export const logBufferBytesMax: number = 1 * MiB;
/** Spans that wait for export; further ones are dropped. */
export const spansWaitingMax = 2_048;
/** The time limit for exporting the last traces when the server stops. */
export const telemetryFlushTimeoutMs = 2_000;
/** The minimum interval between warnings about an unreachable collector. */
export const telemetryComplaintIntervalMs = 60_000;
/** The interval at which `--debug-telemetry` records all metrics. */
export const debugMetricsIntervalMs = 1_000;
