import { promisify } from "node:util";
import { constants, gzip } from "node:zlib";
import { inflateBatch } from "#storage/compression";
import type { CompactionCodecs, CompactionOptions } from "#cluster/replica";
import { processMeter } from "#server/service";
import type { AgentConfig } from "./config/settings.ts";

const gzipInPool = promisify(gzip);
/** Each round compresses all live data again. The default level takes three times as long. */
const GZIP = { level: constants.Z_BEST_SPEED, chunkSize: 128 * 1024 };

const CODECS: CompactionCodecs = {
  inflate: async (batch) => (await inflateBatch(batch)).records,
  gzip: (records) => gzipInPool(records, GZIP),
};

/** A round shares the memory for callers, and gives way to them. */
export function compactionOptionsOf(config: AgentConfig): CompactionOptions {
  const limits = {
    intervalMs: config.compactionInterval,
    bytesPerSecond: config.compactionBytesPerSecond,
    keyTableBytesMax: config.compactionKeyTableBytes,
  };
  const extraBytesPerHour = config.compactionExtraBytesPerHour;
  return { limits, extraBytesPerHour, codecs: CODECS, memory: processMeter() };
}
