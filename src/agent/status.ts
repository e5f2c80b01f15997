import type { ProglogError } from "#base";
import type { ServerDescription } from "#cluster/replica";
import type { Replica } from "#cluster/replica";
import type { Readiness } from "#protocols/http";
import type { AgentConfig } from "./config/settings.ts";
import type { DataLog } from "./data-log.ts";

export type { Readiness };

/** The state of a server for health checks, the list of servers, and metrics. */
export class Status {
  readonly #config: AgentConfig;
  readonly #onFailure: (error: ProglogError) => void;
  #data: DataLog | undefined;
  #rpcAddress = "";
  #httpAddress = "";
  /** Why the process is not ready: it is starting, is shutting down, or has failed. */
  #reason: string | undefined = "the server is starting";
  /** Why the server is not ready as a member of its cluster. */
  #clusterReason: string | undefined;
  #wasReady = false;
  #listener: ((isReady: boolean) => void) | undefined;

  constructor(config: AgentConfig, onFailure: ((error: ProglogError) => void) | undefined) {
    this.#config = config;
    this.#onFailure = onFailure ?? ((): void => undefined);
  }

  opened(data: DataLog): void {
    this.#data = data;
  }

  /** Sets why the server is not ready as a member of its cluster; undefined if it is ready. */
  stands(reason: string | undefined): void {
    this.#clusterReason = reason;
    this.#notify();
  }

  /** All parts have started. The server is ready if its cluster is. */
  listening(rpcAddress: string, httpAddress: string | undefined): void {
    const advertised = this.advertised(rpcAddress, httpAddress);
    this.#rpcAddress = advertised.rpcAddress;
    this.#httpAddress = advertised.httpAddress;
    this.#become(undefined);
  }

  /** The addresses for clients and other servers. */
  advertised(
    rpcAddress: string,
    httpAddress: string | undefined,
  ): { readonly rpcAddress: string; readonly httpAddress: string } {
    const { advertiseRpcAddr, advertiseHttpAddr } = this.#config;
    return {
      rpcAddress: advertiseRpcAddr || rpcAddress,
      httpAddress: advertiseHttpAddr || (httpAddress ?? ""),
    };
  }

  closing(): void {
    this.#become("the server is shutting down");
  }

  failed(error: ProglogError): void {
    this.#become(error.message);
    this.#onFailure(error);
  }

  /** Calls `listener` at once and after each change. */
  onChange(listener: (isReady: boolean) => void): void {
    this.#listener = listener;
    this.#wasReady = this.readiness.ready;
    listener(this.#wasReady);
  }

  /** Whether the start was completed. */
  get hasServed(): boolean {
    return this.#rpcAddress !== "";
  }

  get readiness(): Readiness {
    const reason = this.#reason ?? this.#clusterReason;
    return reason === undefined ? { ready: true } : { ready: false, reason };
  }

  describe(): ServerDescription {
    const { clusterId = "", name = "" } = this.#data?.directory.meta ?? {};
    return {
      clusterId,
      id: name,
      rpcAddress: this.#rpcAddress,
      httpAddress: this.#httpAddress,
      fsyncRelaxed: this.#config.fsync === "relaxed",
    };
  }

  /** The current values of the gauges. */
  gauges(replica: Replica): Record<string, number> {
    const removed = this.#data?.log.reclaimStatus;
    return {
      ready: this.readiness.ready ? 1 : 0,
      log_lowest_offset: replica.partitions.default.lowestOffset,
      log_next_offset: replica.partitions.default.highWatermark,
      log_size_bytes: this.#data?.log.sizeBytes ?? 0,
      retention_total_bytes: this.#config.retentionTotalBytes,
      log_segments: this.#data?.log.segmentCount ?? 0,
      log_reclaimable_bytes: removed?.reclaimableBytes ?? 0,
      log_pending_erasures: removed?.pendingErasures ?? 0,
      producers: this.#data?.producers.size ?? 0,
      term: replica.consensus.term,
      leader: replica.isLeading ? 1 : 0,
      fsync_relaxed: this.#config.fsync === "relaxed" ? 1 : 0,
    };
  }

  #become(reason: string | undefined): void {
    this.#reason = reason;
    this.#notify();
  }

  #notify(): void {
    const { ready } = this.readiness;
    if (ready === this.#wasReady) return;
    this.#wasReady = ready;
    this.#listener?.(ready);
  }
}
