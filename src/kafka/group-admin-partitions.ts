/** The partitions of consumer groups: where they end, and which member has them. */
import { DEFAULT_TOPIC, ProglogError } from "../base/index.ts";
import type { TopicPartition } from "../base/index.ts";
import { CONSUMER } from "../groups/index.ts";
import type { GroupDescription, PartitionOffset } from "../groups/index.ts";
import type { ClusterCommitLog } from "../server/index.ts";
import { DEFAULT_TOPIC_ID } from "./group-log.ts";
import { WireReader } from "./wire.ts";

/** A committed offset with the end of its partition. */
export interface Progress extends TopicPartition {
  readonly committed: number;
  readonly end: number;
  readonly lagRecords: number;
}

/** Looks nothing up on the disk. Undefined if the topic is deleted. */
export function progressOf(
  log: ClusterCommitLog,
  { topicId, partition, offset: committed }: PartitionOffset,
): Progress | undefined {
  const topic = topicId === DEFAULT_TOPIC_ID ? undefined : log.topicWithId(topicId);
  const end =
    topicId === DEFAULT_TOPIC_ID ? log.highWatermark : topic?.partitions[partition]?.nextOffset;
  if (end === undefined) return undefined;
  // A client can commit an offset that does not exist yet.
  const lagRecords = Math.max(0, end - committed);
  return { topic: topic?.name ?? DEFAULT_TOPIC, partition, committed, end, lagRecords };
}

export interface Assigned extends TopicPartition {
  /** The id of the member. */
  readonly member: string;
}

/** The partitions that the members of a stable group have. */
export function* assignedIn({ protocolType, members }: GroupDescription): Generator<Assigned> {
  if (protocolType !== CONSUMER) return;
  for (const { memberId: member, memberAssignment } of members) {
    for (const at of partitionsIn(memberAssignment)) yield { ...at, member };
  }
}

/**
 * Reads an assignment of Kafka's consumers: version i16 · topics i32, then for each its name and its
 * partitions · bytes of the client. The members write it themselves, so it can be anything.
 */
function partitionsIn(assignment: Uint8Array): TopicPartition[] {
  const found: TopicPartition[] = [];
  if (assignment.length === 0) return found;
  const { buffer, byteOffset, length } = assignment;
  const reader = new WireReader(Buffer.from(buffer, byteOffset, length));
  try {
    reader.int16();
    for (let topics = reader.arrayLength(false, 6); topics > 0; topics--) {
      const topic = reader.string(false);
      for (let left = reader.arrayLength(false, 4); left > 0; left--) {
        found.push({ topic, partition: reader.int32() });
      }
    }
  } catch (error) {
    if (ProglogError.from(error).code !== "INVALID_ARGUMENT") throw error;
  }
  return found;
}
