import type { Replica } from "#cluster/replica";
import type { AgentConfig } from "../config/settings.ts";
import type { DataLog } from "../data-log.ts";

/** The current values of the gauges of the log and its replica. */
export function logGauges(
  config: AgentConfig,
  { log, producers }: DataLog,
  replica: Replica,
): Record<string, number> {
  const removed = log.retention.reclaimStatus;
  return {
    log_lowest_offset: replica.partitions.default.lowestOffset,
    log_next_offset: replica.partitions.default.highWatermark,
    log_size_bytes: log.entries.sizeBytes,
    retention_total_bytes: config.retentionTotalBytes,
    log_segments: log.entries.segmentCount,
    log_reclaimable_bytes: removed.reclaimableBytes,
    log_pending_erasures: removed.pendingErasures,
    log_oldest_pending_erasure_seconds: log.retention.reclaim.oldestPendingErasureMs / 1_000,
    producers: producers.size,
    term: replica.consensus.term,
    leader: replica.isLeading ? 1 : 0,
    fsync_relaxed: config.fsync === "relaxed" ? 1 : 0,
  };
}
