import { setImmediate as nextTurn } from "node:timers/promises";
import type { ListTopicsRequest, TopicPage } from "../api/index.ts";
import { DEFAULT_TOPIC, ProglogError, unknownTopic } from "../base/index.ts";
import type { TopicInfo } from "../base/index.ts";
import * as limits from "./limits.ts";
import type { Access } from "./targets.ts";
import { TopicIds } from "./topic-ids.ts";
import type { ListedTopic, Topics } from "./topics.ts";

/** Topics whose permissions are checked in one turn of the event loop. */
const CHECKS_PER_TURN = 256;

/** The topics that a caller may use, in the order of their names. */
export async function listTopics(
  from: Topics,
  { prefix, after, limit }: ListTopicsRequest,
  access: Access,
): Promise<TopicPage> {
  const count = Math.min(limit || limits.topicsListedMax, limits.topicsListedMax);
  const ids = new TopicIds(from.servers().clusterId);
  const removed = from.reclaimStatus;
  const topics: TopicInfo[] = [];
  let bytes = 0;
  for (let last = after; ;) {
    const next = firstAfter(from.listed.all, last, prefix);
    for (const topic of next) {
      if (access?.allows(topic.name) === false) continue;
      bytes += describedBytes(topic);
      const isFull = topics.length === count || bytes > limits.topicsListedBytesMax;
      if (isFull && topics.length > 0) return { topics, more: true, ...removed };
      topics.push(describe(topic, ids));
    }
    if (next.length < CHECKS_PER_TURN) return { topics, more: false, ...removed };
    last = (next.at(-1) as ListedTopic).name;
    await nextTurn();
  }
}

/** One topic of the list, with every change that was acknowledged before. Rejects with `UNKNOWN_LOG`. */
export async function describeTopic(
  from: Topics,
  name: string,
  signal: AbortSignal,
): Promise<TopicInfo> {
  if (name === DEFAULT_TOPIC) {
    const message = `the topic "${name}" has one partition and no settings: request its offsets instead`;
    throw new ProglogError("INVALID_ARGUMENT", message);
  }
  await from.readBarrier(signal);
  const topic = from.listed.named(name);
  if (topic === undefined) throw unknownTopic(name, from.listed.names);
  return describe(topic, new TopicIds(from.servers().clusterId));
}

/**
 * The first topics after a name, in the order of names. There may be 100,000 topics, so they are not
 * all sorted.
 */
function firstAfter(topics: Iterable<ListedTopic>, after: string, prefix: string): ListedTopic[] {
  let first: ListedTopic[] = [];
  let end: string | undefined;
  const sortFirst = (): void => {
    first.sort((a, b) => (a.name < b.name ? -1 : 1));
    first = first.slice(0, CHECKS_PER_TURN);
  };
  for (const topic of topics) {
    const { name } = topic;
    const isLater = end !== undefined && name >= end;
    if (name <= after || isLater || !name.startsWith(prefix)) continue;
    if (first.push(topic) < 2 * CHECKS_PER_TURN) continue;
    sortFirst();
    end = first.at(-1)?.name;
  }
  sortFirst();
  return first;
}

/** The approximate size of a topic in an answer. */
function describedBytes({ name, settings, partitions }: ListedTopic): number {
  const text = Object.entries(settings).reduce((sum, pair) => sum + pair.join("").length + 8, 0);
  return 64 + name.length + text + 32 * partitions.length;
}

function describe(topic: ListedTopic, ids: TopicIds): TopicInfo {
  return {
    name: topic.name,
    id: ids.of(topic.id),
    settings: topic.settings,
    partitions: topic.partitions.map((partition) => ({
      lowest: partition.lowestOffset,
      next: partition.nextOffset,
      sizeBytes: Math.max(0, partition.appendedBytes - partition.removedBytes),
    })),
  };
}
