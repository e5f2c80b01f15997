/** Resolves the partition that a gRPC or HTTP request names. */
import type { RequestedTarget, RequestedTopic } from "#api/codecs";
import {
  acknowledgedEnd,
  checkNotInternal,
  checkNotOutcomes,
  DEFAULT_TARGET,
  DEFAULT_TOPIC,
  isInternalName,
  missingPartition,
  partitionEnds,
  ProglogError,
  severalPartitions,
  topicEpochOf,
  unknownPartition,
} from "#base";
import type { AppendTarget, TopicLookup, TopicPartition } from "#base";
import type { CallAccess } from "./access/call-access.ts";
import type { PartitionTails, Tails } from "./tails/tails.ts";
import type { PartitionReader, Topics } from "./topics.ts";

/** The permission checks of a call; undefined without access control. */
export type Access = Pick<CallAccess, "allows" | "check"> | undefined;

/**
 * The partition that a request names; an empty name means `default`. That topic never gets more partitions, so
 * `UNKNOWN_LOG` for any partition but 0 is thrown here, without asking the leader.
 */
export function partitionIn({
  log,
  partition = 0,
  create,
  partitionCount,
  assumesPriorities,
}: RequestedTarget): AppendTarget {
  const topic = log || DEFAULT_TOPIC;
  if (topic !== DEFAULT_TOPIC) {
    return { topic, partition, create, partitionCount, assumesPriorities };
  }
  if (partition !== 0) throw unknownPartition({ topic, partition }, 1);
  return DEFAULT_TARGET;
}

/**
 * The partition for an append. The leader finds out whether the topic exists. Throws `PERMISSION_DENIED`,
 * `INVALID_ARGUMENT` for an internal or outcomes topic, and the errors of `partitionIn`.
 */
export function targetOf(
  request: RequestedTarget,
  access: Access,
  topics: TopicLookup,
): AppendTarget {
  const { log, partition } = request;
  access?.check(log);
  checkNotInternal(log, topics);
  checkNotOutcomes(log, topics);
  // A reserved name passes the check above only if a user's topic has that name. Drop the request's `create` flag in
  // that case. Otherwise, if the user's topic were deleted in the meantime, this append would create an internal topic.
  return partitionIn(isInternalName(log) ? { log, partition } : request);
}

/** Throws `UNAVAILABLE` if this server must not serve reads: its log may be empty or far behind. */
export function checkReadable(topics: Topics): void {
  const rejection = topics.readRejection?.();
  if (rejection !== undefined) throw rejection;
}

/**
 * Returns the `PartitionTails` of the requested partition. The result is a promise if this server must first catch up
 * with the leader. That happens if the request is linearizable, or if the topic is unknown here or its epoch does not
 * match the request.
 *
 * Throws or rejects with `PERMISSION_DENIED`, the error of `checkReadable`, or `UNKNOWN_LOG`. A request for a topic
 * that has since been deleted and recreated also gets `UNKNOWN_LOG`.
 */
export function tailsOf(
  tails: Tails,
  request: RequestedTopic & { readonly linearizable?: boolean | undefined },
  access: Access,
  signal: () => AbortSignal,
): PartitionTails | Promise<PartitionTails> {
  access?.check(request.log);
  const of = partitionIn(request);
  checkReadable(tails.topics);
  // For a linearizable request, catch up with the leader before looking up the topic. This server may not know yet that
  // the topic was deleted and recreated.
  const known = request.linearizable === true ? undefined : tails.topics.partition(of);
  const isMeant = known !== undefined && epochFits(known, request);
  return isMeant ? tails.of(known) : findTails(tails, of, request, access, signal);
}

/**
 * Whether the topic's epoch matches the request. The epoch distinguishes a recreated topic from earlier ones with the
 * same name. The `default` topic is never recreated, so it has no epoch and always matches.
 */
function epochFits(
  { topicId }: PartitionReader,
  { topicEpoch: asked, topicEpochMin = 0 }: RequestedTopic,
): boolean {
  const epoch = topicEpochOf(topicId);
  return epoch === undefined || (epoch >= topicEpochMin && (asked ?? epoch) === epoch);
}

/** Whether this server is still missing the record that the request waits for. */
export function isBehind(log: PartitionReader, request: Freshness): boolean {
  return neededEnd(log, request) > log.highWatermark;
}

/**
 * Returns the end offset for a read that does not wait for new appends. If it is beyond the stable offset, the read
 * waits for the open transactions. By default, that happens only if acknowledged records follow them. `linearizable`
 * also waits for the transactions' own records, and a stale read only for the record at `minOffset`.
 */
export function endOfRead(log: PartitionReader, request: Freshness): number {
  if (request.linearizable === true) return log.highWatermark;
  const end =
    request.linearizable === false ? log.stableOffset : acknowledgedEnd(partitionEnds(log));
  return Math.max(end, neededEnd(log, request));
}

/** Throws if the partition's topic has other partitions, which a read of this one would miss. */
export function checkOnlyPartition(topics: Topics, log: PartitionReader, fix?: string): void {
  const count = topics.withId(log.topicId)?.partitionCount ?? 1;
  if (count > 1) throw severalPartitions(log.topic, count, fix);
}

/** How up to date the data for a request must be. */
export interface Freshness extends RequestedTopic {
  readonly minOffset: number | undefined;
  readonly linearizable?: boolean | undefined;
}

function neededEnd({ topicId }: PartitionReader, { minOffset, topicEpochMin }: Freshness): number {
  // Ignore `minOffset`, because it refers to an earlier topic with the same name.
  if (topicEpochMin !== undefined && topicEpochMin < topicId) return 0;
  return minOffset === undefined ? 0 : minOffset + 1;
}

async function findTails(
  tails: Tails,
  of: TopicPartition,
  request: RequestedTopic,
  access: Access,
  signal: () => AbortSignal,
): Promise<PartitionTails> {
  await tails.topics.readBarrier(signal());
  const found = findPartition(tails.topics, of);
  // Access to an outcomes topic does not extend to a client's topic that has taken its name meanwhile.
  access?.check(of.topic);
  if (epochFits(found, request)) return tails.of(found);
  const { topic } = of;
  const message = `the topic "${topic}" was deleted, and a new topic was created with the same name`;
  throw new ProglogError("UNKNOWN_LOG", message, { details: { topic }, notAppended: true });
}

/** Throws `UNKNOWN_LOG` if this server does not know the partition. */
export function findPartition(topics: Topics, of: TopicPartition): PartitionReader {
  const found = topics.partition(of);
  if (found !== undefined) return found;
  throw missingPartition(of, topics.named(of.topic), topics.listed.names);
}
