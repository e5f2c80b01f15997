/** Codecs of ListTopics. */
import type { PartitionCompaction, ReclaimStatus, TopicInfo } from "../base/index.ts";
import type * as wire from "./gen/log/v1/log_pb.ts";
import { ListTopicsRequestSchema, ListTopicsResponseSchema } from "./schemas.ts";
import { decode, encode, safe } from "./messages.ts";

export interface ListTopicsRequest {
  readonly prefix: string;
  /** Only topics whose names come after this one. */
  readonly after: string;
  /** 0: as many as the server allows. */
  readonly limit: number;
}

export interface TopicPage extends ReclaimStatus {
  readonly topics: readonly TopicInfo[];
  /** There are more topics after the last one. */
  readonly more: boolean;
}

export function encodeListTopicsRequest(request: ListTopicsRequest): Buffer {
  return encode(ListTopicsRequestSchema, { ...request });
}

export function decodeListTopicsRequest(bytes: Uint8Array): ListTopicsRequest {
  const { prefix, after, limit } = decode(ListTopicsRequestSchema, bytes);
  return { prefix, after, limit };
}

export function encodeListTopicsResponse(page: TopicPage): Buffer {
  const { topics, more, reclaimableBytes, reclaimedBytes, pendingErasures } = page;
  return encode(ListTopicsResponseSchema, {
    more,
    pendingErasures,
    reclaimableBytes: BigInt(reclaimableBytes),
    reclaimedBytes: BigInt(reclaimedBytes),
    topics: topics.map(({ name, id, settings, compaction: state, partitions }) => ({
      name,
      id,
      settings: { ...settings },
      ...(state && { compactionEnabled: state === "enabled" }),
      partitions: partitions.map(({ lowest, next, stable, sizeBytes, compaction }) => ({
        lowest: BigInt(lowest),
        next: BigInt(next),
        ...(stable === undefined ? {} : { stable: BigInt(stable) }),
        sizeBytes: BigInt(sizeBytes),
        ...(compaction && { compaction: compactionToWire(compaction) }),
      })),
    })),
  });
}

export function decodeListTopicsResponse(bytes: Uint8Array): TopicPage {
  const page = decode(ListTopicsResponseSchema, bytes);
  const { topics, more, pendingErasures } = page;
  return {
    more,
    pendingErasures,
    reclaimableBytes: safe(page.reclaimableBytes, "reclaimable_bytes"),
    reclaimedBytes: safe(page.reclaimedBytes, "reclaimed_bytes"),
    topics: topics.map(({ name, id, settings, compactionEnabled: isEnabled, partitions }) => ({
      name,
      id,
      settings,
      ...(isEnabled !== undefined && { compaction: isEnabled ? "enabled" : "disabled" }),
      partitions: partitions.map(({ lowest, next, stable, sizeBytes, compaction }) => ({
        lowest: safe(lowest, "lowest"),
        next: safe(next, "next"),
        ...(stable === undefined ? {} : { stable: safe(stable, "stable") }),
        sizeBytes: safe(sizeBytes, "size_bytes"),
        ...(compaction && { compaction: compactionFromWire(compaction) }),
      })),
    })),
  };
}

function compactionToWire({ records, waitingFrom, waitingBytes, lastRound }: PartitionCompaction) {
  return {
    records: BigInt(records),
    waitingFrom: BigInt(waitingFrom),
    waitingBytes: BigInt(waitingBytes),
    ...(lastRound && {
      lastRound: {
        timeMs: BigInt(lastRound.timeMs),
        keptRecords: BigInt(lastRound.keptRecords),
        removedRecords: BigInt(lastRound.removedRecords),
        removedBytes: BigInt(lastRound.removedBytes),
      },
    }),
  };
}

function compactionFromWire(compaction: wire.PartitionCompaction): PartitionCompaction {
  const { records, waitingFrom, waitingBytes, lastRound } = compaction;
  return {
    records: safe(records, "records"),
    waitingFrom: safe(waitingFrom, "waiting_from"),
    waitingBytes: safe(waitingBytes, "waiting_bytes"),
    ...(lastRound && {
      lastRound: {
        timeMs: safe(lastRound.timeMs, "time_ms"),
        keptRecords: safe(lastRound.keptRecords, "kept_records"),
        removedRecords: safe(lastRound.removedRecords, "removed_records"),
        removedBytes: safe(lastRound.removedBytes, "removed_bytes"),
      },
    }),
  };
}
