/** The quota keys that proglog enforces, by their names in Kafka. Both are in bytes per second, for each server. */
export type QuotaKey = "producer_byte_rate" | "consumer_byte_rate";

/** The quota that applies to one client. */
export interface AppliedQuota {
  readonly bytesPerSecond: number;
  /**
   * Identifies the clients that share this rate. As in Kafka, a quota for a user is shared by all client ids of that
   * user, and a quota for a client id by all users with that id. A default applies to each name separately.
   */
  readonly bucket: string;
}

/** The cluster's quotas, as far as this server has applied them. */
export interface ClientQuotas {
  /** Changes whenever a quota changes, so that callers can cache the result of `quotaOf`. */
  readonly version: number;
  /** The most specific quota that matches, by Kafka's precedence. The principal is empty for anonymous clients. */
  quotaOf(key: QuotaKey, principal: string, clientId: string): AppliedQuota | undefined;
}
