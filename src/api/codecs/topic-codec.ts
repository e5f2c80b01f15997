/** Codecs of ListTopics. */
import type { PartitionCompaction, ReclaimStatus, TopicInfo } from "#base";
import { ListTopicsRequestSchema, ListTopicsResponseSchema } from "./schemas.ts";
import { decode, encode } from "./messages.ts";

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
  return encode(ListTopicsRequestSchema, request);
}

export function decodeListTopicsRequest(bytes: Uint8Array): ListTopicsRequest {
  return decode(ListTopicsRequestSchema, bytes);
}

export function encodeListTopicsResponse(page: TopicPage): Buffer {
  const topics = page.topics.map((topic) => ({
    ...topic,
    compactionEnabled: topic.compaction && topic.compaction === "enabled",
  }));
  return encode(ListTopicsResponseSchema, { ...page, topics });
}

export function decodeListTopicsResponse(bytes: Uint8Array): TopicPage {
  const page = decode(ListTopicsResponseSchema, bytes);
  const topics = page.topics.map(
    ({ compactionEnabled: isEnabled, partitions, ...topic }): TopicInfo => ({
      ...topic,
      ...(isEnabled !== undefined && { compaction: isEnabled ? "enabled" : "disabled" }),
      partitions: partitions.map(({ compaction, ...partition }) => ({
        ...partition,
        ...(compaction && { compaction: withoutZeroTime(compaction) }),
      })),
    }),
  );
  return { ...page, topics };
}

function withoutZeroTime(compaction: PartitionCompaction): PartitionCompaction {
  const { deferredUntilMs, ...undeferred } = compaction;
  return deferredUntilMs === 0 ? undeferred : compaction;
}
