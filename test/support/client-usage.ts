import type { ClientUsage } from "../../src/server/service/index.ts";

/** A row of a server's client table, for a client that appends at this rate to each of its topics. */
export function usageOf(
  clientId: string,
  bytesIn: number,
  topics: readonly string[] = [],
  principal = "",
): ClientUsage {
  const counters = { requests: 1, bytesIn, bytesOut: 0, waitedMs: 2, throttledMs: 3 };
  return {
    principal,
    clientId,
    hosts: ["192.0.2.1"],
    software: "library 1.0",
    connections: 1,
    total: counters,
    perSecond: counters,
    topics: topics.map((topic) => ({ topic, bytesIn, bytesOut: 0 })),
  };
}
