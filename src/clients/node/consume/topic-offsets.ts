import {
  decodeOffsetsOfPartitions,
  encodeGetOffsetsRequest,
  type RequestedTopic,
  type TopicOffsets,
} from "#api/codecs";
import { reading, withFields } from "#base";
import type { Calls } from "../calls.ts";
import type { OffsetsOptions } from "../options.ts";
import { PartitionReader } from "./partition-reader.ts";

/** The offsets of all partitions of a topic, which is known to have at least `countMin` partitions. */
export function topicOffsets(
  calls: Calls,
  { log, topicEpoch }: RequestedTopic,
  options: OffsetsOptions,
  countMin?: number,
): Promise<TopicOffsets[]> {
  return reading(async () => {
    const count = countMin ?? (await calls.counts.forRead(log, options));
    const linearizable = options.consistency === "linearizable";
    let topicEpochMin = 0;
    for (let partition = 0; partition < count; partition++) {
      topicEpochMin = Math.max(topicEpochMin, calls.ownEnd({ log, partition }).topicEpoch ?? 0);
    }
    // Ask for the last partition, so that a server that does not know it yet catches up first.
    const target = { log, partition: count - 1, topicEpoch, topicEpochMin };
    const request = encodeGetOffsetsRequest(
      withFields(target, { linearizable, timestampMs: undefined, allPartitions: true }),
    );
    const all = await calls.read("GetOffsets", request, decodeOffsetsOfPartitions, options);
    if (all.length > 0 && options.timestampMs === undefined) return all;

    // Query each partition separately: a lookup by timestamp needs its own timeout, and servers up to 0.3.0 return only
    // one partition.
    const { topicEpoch: epoch } =
      all[0] ??
      (await new PartitionReader(calls, target).offsetsOfOneServer(options, linearizable));
    // The reads below check the epoch, which proves that this partition count belongs to the same topic.
    const length = all.length || (await calls.counts.forRead(log, options));
    const each = Array.from({ length }, async (_, partition) => {
      const reader = new PartitionReader(calls, { log, partition, topicEpoch: epoch });
      return withFields(await reader.storedOffsets(options), { topicEpoch: epoch });
    });
    return Promise.all(each);
  });
}
