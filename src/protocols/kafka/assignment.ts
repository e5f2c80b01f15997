import { ProglogError } from "#base";
import type { TopicPartition } from "#base";
import { WireReader } from "./wire.ts";

/**
 * Reads a Kafka consumer assignment: version i16 · topic count i32, then each topic's name and partitions · user data.
 * Group members write it themselves, so it may be malformed.
 */
export function* decodeAssignment(assignment: Uint8Array): Generator<TopicPartition, void> {
  if (assignment.length === 0) return;
  const { buffer, byteOffset, length } = assignment;
  const reader = new WireReader(Buffer.from(buffer, byteOffset, length));
  try {
    reader.int16();
    for (let topics = reader.arrayLength(false, 6); topics > 0; topics--) {
      const topic = reader.string(false);
      for (let left = reader.arrayLength(false, 4); left > 0; left--) {
        yield { topic, partition: reader.int32() };
      }
    }
  } catch (error) {
    if (ProglogError.from(error).code !== "INVALID_ARGUMENT") throw error;
  }
}
