import type { RequestOf, ResponseOf } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { KAFKA_ERROR } from "../errors.ts";
import * as limits from "../limits.ts";
import type { DESCRIBE_TOPIC_PARTITIONS } from "../messages/index.ts";
import { mapElements } from "./elements.ts";
import { rejectedTopic, shownNames, topicNamed, withOperations } from "./metadata.ts";
import type { Topic } from "./metadata.ts";

type Response = ResponseOf<typeof DESCRIBE_TOPIC_PARTITIONS>;

/** Returns the same topics as Metadata, paginated by name (KIP-966). An empty topic list means all topics. */
export async function describeTopicPartitions(
  { topics, responsePartitionLimit, cursor }: RequestOf<typeof DESCRIBE_TOPIC_PARTITIONS>,
  call: KafkaCall,
): Promise<Response> {
  const asked = topics.map(({ name }) => name);
  const { topicName: firstName = "", partitionIndex: firstIndex = 0 } = cursor ?? {};
  if (firstIndex < 0 || (cursor !== null && asked.length > 0 && !asked.includes(firstName))) {
    return { topics: asked.map((name) => rejectedTopic(name, KAFKA_ERROR.invalidRequest)) };
  }
  const names = await lowestNames(
    call,
    asked.length > 0 ? asked : await shownNames(call),
    firstName,
  );
  const brokers = await call.currentBrokers();
  const page: Topic[] = [];
  let left = Math.max(1, Math.min(responsePartitionLimit, limits.kafkaPagePartitionsMax));
  let nextCursor: Response["nextCursor"];
  await mapElements(call, names, (topicName) => {
    if (left === 0 || page.length === limits.kafkaPagePartitionsMax) {
      nextCursor ??= { topicName, partitionIndex: 0 };
      return;
    }
    const topic = topicNamed(topicName, call, brokers);
    const from = topicName === firstName ? firstIndex : 0;
    const partitions = topic.partitions.slice(from, from + left);
    if (from + left < topic.partitions.length) {
      nextCursor = { topicName, partitionIndex: from + left };
    }
    left -= partitions.length;
    page.push(Object.assign({}, topic, { partitions }));
  });
  return { topics: await withOperations(page, call), nextCursor };
}

/**
 * Returns the sorted topic names for the page that starts at `first`, plus one more name for the next page's cursor.
 * The names are sorted in chunks, because sorting them all at once could block the event loop for too long.
 */
async function lowestNames(
  call: KafkaCall,
  names: readonly string[],
  first: string,
): Promise<string[]> {
  const count = limits.kafkaPagePartitionsMax + 1;
  let kept = new Set<string>();
  const lowest = (): string[] => [...kept].sort().slice(0, count);
  await mapElements(call, names, (name) => {
    if (name >= first && kept.add(name).size === 2 * count) kept = new Set(lowest());
  });
  return lowest();
}
