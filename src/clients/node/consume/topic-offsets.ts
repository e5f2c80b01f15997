import {
  decodeOffsetsOfPartitions,
  encodeGetOffsetsRequest,
  type RequestedTopic,
  type TopicOffsets,
} from "#api/codecs";
import { reading, withFields } from "#base";
import { isLinearizable } from "#clients/core";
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
    const linearizable = isLinearizable(options);
    const count = countMin ?? (linearizable ? 1 : await calls.counts.forRead(log, options));
    let topicEpochMin = 0;
    for (let partition = 0; partition < count; partition++) {
      topicEpochMin = Math.max(topicEpochMin, calls.ownEnd({ log, partition }).topicEpoch ?? 0);
    }
    // Name the highest partition in the request. A lagging server that does not have this partition yet then catches up
    // before it responds.
    const target = { log, partition: count - 1, topicEpoch, topicEpochMin };
    const request = encodeGetOffsetsRequest(
      withFields(target, { linearizable, timestampMs: undefined, allPartitions: true }),
    );
    const all = await calls.read("GetOffsets", request, decodeOffsetsOfPartitions, options);
    if (options.timestampMs === undefined) return all;

    // A lookup by timestamp takes one request per partition, because each needs its own timeout.
    const each = all.map(async ({ topicEpoch: epoch }, partition) => {
      const reader = new PartitionReader(calls, { log, partition, topicEpoch: epoch });
      return withFields(await reader.storedOffsets(options), { topicEpoch: epoch });
    });
    return Promise.all(each);
  });
}
