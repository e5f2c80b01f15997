import { promisify } from "node:util";
import { constants, gzip } from "node:zlib";
import { inflateBatch } from "#storage/compression";
import type { CompactionCodecs } from "#cluster/replica";
import { COMPUTE_FLOW, scheduled } from "#threads";

const gzipInPool = promisify(gzip);
/**
 * Uses the fastest level, because each compaction round recompresses all live data, and the default level takes three
 * times as long.
 */
const GZIP = { level: constants.Z_BEST_SPEED, chunkSize: 128 * 1024 };

export const COMPACTION_CODECS: CompactionCodecs = {
  inflate: async (batch) => (await inflateBatch(batch)).records,
  gzip: (records) => scheduled(COMPUTE_FLOW, () => gzipInPool(records, GZIP)),
};
