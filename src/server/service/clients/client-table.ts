import type { ClientQuotas } from "./client-quotas.ts";
import type { ClientUsage, ClientUsageSource } from "./client-usage.ts";

export interface ClientTableOptions {
  /** Default: no client has a quota. */
  readonly quotas?: ClientQuotas | undefined;
}

/** Counts what each client does on this server, and applies the quotas. All protocols share one table. */
export class ClientTable implements ClientUsageSource {
  readonly quotas: ClientQuotas | undefined;
  evictedCount = 0;

  constructor(options: ClientTableOptions = {}) {
    this.quotas = options.quotas;
  }

  list(): readonly ClientUsage[] {
    return [];
  }
}
