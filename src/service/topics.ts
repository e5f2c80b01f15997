import { setImmediate as nextTurn } from "node:timers/promises";
import type {
  ListTopicsRequest,
  RequestedTarget,
  RequestedTopic,
  TopicPage,
} from "../api/index.ts";
import {
  checkNotInternal,
  DEFAULT_TOPIC,
  ProglogError,
  unknownPartition,
  unknownTopic,
} from "../base/index.ts";
import type { AppendTarget, TopicInfo } from "../base/index.ts";
import type { CallAccess } from "./access/call-access.ts";
import type { CommitLog, TopicState } from "./commit-log.ts";
import * as limits from "./limits.ts";
import type { Tails } from "./tails/tails.ts";
import { TopicIds } from "./topic-ids.ts";

/** What a call may use; undefined without access control. */
export type Access = Pick<CallAccess, "allows" | "check"> | undefined;

/**
 * The partition for an append; undefined for `default`. The leader finds out whether the topic exists.
 * Throws like `partitionOf`, and `INVALID_ARGUMENT` for an internal topic.
 */
export function targetOf(
  log: CommitLog,
  request: RequestedTarget,
  access: Access,
): AppendTarget | undefined {
  const to = partitionOf(log, request, access);
  checkNotInternal(request.log);
  return to;
}

/** Throws `PERMISSION_DENIED`, and `UNKNOWN_LOG` for another partition of `default`. */
function partitionOf(
  log: CommitLog,
  request: RequestedTarget,
  access: Access,
): AppendTarget | undefined {
  const { log: topic, partition = 0, create } = request;
  access?.check(topic);
  if (topic !== "" && topic !== DEFAULT_TOPIC) {
    if (log.partition === undefined) throw unknownTopic(topic);
    return { topic, partition, create };
  }
  if (partition > 0) throw unknownPartition({ topic: DEFAULT_TOPIC, partition }, 1);
  return undefined;
}

/**
 * The readers of the partition that a request names. Returns a promise if this server must first
 * catch up: for a linearizable request, and if it does not know the topic, or only an earlier one
 * with its name. Throws or rejects like `partitionOf`, and if another topic has the name now.
 */
export function tailsOf(
  tails: Tails,
  request: RequestedTopic & { readonly linearizable?: boolean | undefined },
  access: Access,
  signal: () => AbortSignal,
): Tails | Promise<Tails> {
  const to = partitionOf(tails.log, request, access);
  // The topic that this server knows may have been deleted and created again.
  if (request.linearizable === true) return findTails(tails, to, request, signal);
  if (to === undefined) return tails;
  const known = tails.log.partition?.(to);
  const isMeant = known !== undefined && epochFits(known, request);
  return isMeant ? tails.of(known) : findTails(tails, to, request, signal);
}

function epochFits(
  { topicEpoch = 0 }: CommitLog,
  { topicEpoch: asked, topicEpochMin = 0 }: RequestedTopic,
): boolean {
  return topicEpoch >= topicEpochMin && (asked === undefined || asked === topicEpoch);
}

/** Whether this server does not have the record yet that a request waits for. */
export function isBehind(
  { highWatermark, topicEpoch = 0 }: CommitLog,
  { minOffset, topicEpochMin }: RequestedTopic & { readonly minOffset: number | undefined },
): boolean {
  // The offset is that of an earlier topic with this name.
  if (topicEpochMin !== undefined && topicEpochMin < topicEpoch) return false;
  return minOffset !== undefined && minOffset >= highWatermark;
}

async function findTails(
  tails: Tails,
  to: AppendTarget | undefined,
  request: RequestedTopic,
  signal: () => AbortSignal,
): Promise<Tails> {
  const { log } = tails;
  await log.readBarrier(signal());
  if (to === undefined) return tails;
  const found = log.partition?.(to);
  if (found !== undefined && epochFits(found, request)) return tails.of(found);
  if (found !== undefined) throw wasReplaced(to.topic);
  const topic = findTopic(log, to.topic);
  if (topic !== undefined) throw unknownPartition(to, topic.partitions.length);
  throw unknownTopic(to.topic, namesOf(log));
}

function wasReplaced(topic: string): ProglogError {
  const message = `the topic "${topic}" was deleted, and another one has its name now`;
  return new ProglogError("UNKNOWN_LOG", message, { details: { topic }, notAppended: true });
}

function findTopic(log: CommitLog, name: string): TopicState | undefined {
  for (const topic of log.topics?.() ?? []) if (topic.name === name) return topic;
  return undefined;
}

function* namesOf(log: CommitLog): Generator<string> {
  for (const { name } of log.topics?.() ?? []) yield name;
}

const NOTHING_REMOVED = { reclaimableBytes: 0, reclaimedBytes: 0, pendingErasures: 0 };

/** Topics whose permissions are checked in one turn of the event loop. */
const CHECKS_PER_TURN = 256;

/** The topics that a caller may use, in the order of their names. */
export async function listTopics(
  log: CommitLog,
  { prefix, after, limit }: ListTopicsRequest,
  access: Access,
): Promise<TopicPage> {
  const count = Math.min(limit || limits.topicsListedMax, limits.topicsListedMax);
  const ids = new TopicIds(log.servers().clusterId);
  const removed = log.reclaimStatus ?? NOTHING_REMOVED;
  const topics: TopicInfo[] = [];
  let bytes = 0;
  for (let last = after; ;) {
    const next = firstAfter(log.topics?.() ?? [], last, prefix);
    for (const topic of next) {
      if (access?.allows(topic.name) === false) continue;
      bytes += describedBytes(topic);
      const isFull = topics.length === count || bytes > limits.topicsListedBytesMax;
      if (isFull && topics.length > 0) return { topics, more: true, ...removed };
      topics.push(describe(topic, ids));
    }
    if (next.length < CHECKS_PER_TURN) return { topics, more: false, ...removed };
    last = (next.at(-1) as TopicState).name;
    await nextTurn();
  }
}

/**
 * The first topics after a name, in the order of names. There may be 100,000 topics, so they are not
 * all sorted.
 */
function firstAfter(topics: Iterable<TopicState>, after: string, prefix: string): TopicState[] {
  let first: TopicState[] = [];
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
function describedBytes({ name, settings, partitions }: TopicState): number {
  const text = Object.entries(settings).reduce((sum, pair) => sum + pair.join("").length + 8, 0);
  return 64 + name.length + text + 32 * partitions.length;
}

function describe(topic: TopicState, ids: TopicIds): TopicInfo {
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
