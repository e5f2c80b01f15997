import type { CompactionOptions } from "#cluster/replica";
import { memoryPlan } from "#memory";
import { processMeter } from "#server/service";
import { COMPACTION_CODECS } from "./compaction-codecs.ts";
import type { AgentConfig } from "./config/settings.ts";

/**
 * Builds the compaction options from the settings. Compaction uses the same memory budget as client requests, and the
 * requests take priority.
 */
export function compactionOptionsOf(config: AgentConfig): CompactionOptions {
  const limits = {
    intervalMs: config.compactionInterval,
    bytesPerSecond: config.compactionBytesPerSecond,
    keyTableBytesMax: Math.min(config.compactionKeyTableBytes, memoryPlan().keyTableBytes),
  };
  const extraBytesPerHour = config.compactionExtraBytesPerHour;
  return { limits, extraBytesPerHour, codecs: COMPACTION_CODECS, memory: processMeter() };
}
