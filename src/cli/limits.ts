export * from "../api/limits.ts";
export * from "../auth/limits.ts";

/** The time to write the last log lines when the process stops. */
export const lastLinesTimeoutMs = 2_000;
