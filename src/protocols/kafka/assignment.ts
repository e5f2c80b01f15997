import { ProglogError } from "#base";
import type { TopicPartition } from "#base";
import { WireReader } from "./wire.ts";

/**
 * Reads an assignment of Kafka's consumers: version i16 · topics i32, then for each its name and its
 * partitions · bytes of the client. The members write it themselves, so it can be anything.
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
