import assert from "node:assert/strict";
import { OFFSET_COMMIT } from "../../src/protocols/kafka/messages/index.ts";
import { KafkaClient } from "./kafka-client.ts";

/** A name with characters that URLs, terminals, JSON and metrics have to escape. */
export const ODD_NAME = 'a/b?c=1&d #%2F "q" \\ \u001b[31m\né 🍏';

/**
 * Commits offsets for the first partitions of a topic, as a consumer without a subscription does. That
 * also creates the group. `address` is the Kafka port of the leader; with an authority, it uses TLS.
 */
export async function commitOffsets(
  address: string,
  groupId: string,
  offsets: { readonly topic: string; readonly committed: readonly number[] },
  ca?: string,
): Promise<void> {
  using client = await KafkaClient.open(address, ca);
  const partitions = offsets.committed.map((committedOffset, partitionIndex) => ({
    partitionIndex,
    committedOffset,
    committedMetadata: null,
  }));
  const topics = [{ name: offsets.topic, partitions }];
  const answer = await client.ask(OFFSET_COMMIT, 2, { groupId, topics });
  for (const { errorCode } of answer.topics.flatMap((topic) => topic.partitions)) {
    assert.equal(errorCode, 0);
  }
}
