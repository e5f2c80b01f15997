/** Traffic in both directions, as seen from the server. */
export interface Traffic {
  readonly bytesIn: number;
  readonly bytesOut: number;
}

/** The counters of a client. */
export interface ClientCounters extends Traffic {
  readonly requests: number;
  /** The time from the arrival of each append to its response, summed, without the time spent throttled. */
  readonly waitedMs: number;
  /** The time for which quotas have delayed the client. */
  readonly throttledMs: number;
}

/** What one client, identified by its principal and client id, does on one server. */
export interface ClientUsage {
  /** Empty for anonymous clients. */
  readonly principal: string;
  /** Empty if the client sends none. */
  readonly clientId: string;
  /** A few of the client's addresses, the most recent first. */
  readonly hosts: readonly string[];
  /** The client's library and its version; empty if unknown. */
  readonly software: string;
  readonly connections: number;
  /** The sums since the client entered the table. */
  readonly total: ClientCounters;
  /** The recent averages per second. */
  readonly perSecond: ClientCounters;
  /** The topics with the most recent traffic, the busiest first, in bytes per second. Not filtered by permission. */
  readonly topics: readonly (Traffic & { readonly topic: string })[];
}

/** The clients of one server. */
export interface ClientUsageSource {
  /** Every client in the table, the busiest first. */
  list(): readonly ClientUsage[];
  /** How many clients have been evicted from the table since startup, because it was full. */
  readonly evictedCount: number;
}
