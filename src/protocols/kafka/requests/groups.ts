import { withFields } from "#base";
import { randomUUID } from "node:crypto";
import type { GroupOffsets } from "#groups/kafka/driver";
import { GROUP_ERROR } from "#groups/kafka/core";
import type { GroupPartition, ListedGroup } from "#groups/kafka/core";
import type { RequestOf, ResponseOf } from "../api.ts";
import type { Broker } from "../brokers.ts";
import type { KafkaCall } from "../call.ts";
import { Pacer } from "../long-steps.ts";
import { KAFKA_ERROR } from "../errors.ts";
import * as limits from "../limits.ts";
import type {
  DELETE_GROUPS,
  DESCRIBE_GROUPS,
  FIND_COORDINATOR,
  HEARTBEAT,
  JOIN_GROUP,
  LEAVE_GROUP,
  LIST_GROUPS,
  OFFSET_COMMIT,
  OFFSET_DELETE,
  OFFSET_FETCH,
  SYNC_GROUP,
} from "../messages/index.ts";
import { groupOperations } from "./authorized-operations.ts";
import { untilLeaderReached } from "./controller.ts";
import { mapElements, mapPartitions, checkElementCount } from "./elements.ts";
import {
  byPermission,
  committedIn,
  hasTopicIds,
  partitionOf,
  topicErrors,
  withError,
  withErrors,
} from "./offset-topics.ts";
import type { TopicKey } from "./offset-topics.ts";

const GROUP = 0;
const TRANSACTION = 1;
/** From this version on, FindCoordinator asks for several groups. */
const SEVERAL_COORDINATORS_SINCE = 4;
/** From this version on, OffsetFetch asks for several groups. */
const SEVERAL_GROUPS_SINCE = 8;
/** From this version on, SyncGroup must name the protocol. */
const PROTOCOL_REQUIRED_SINCE = 5;
/** From this version on, DescribeGroups has an error for an unknown group. */
const NOT_FOUND_SINCE = 6;

/** Copies a decoded byte field. The field is a view, so storing it directly would retain the whole request buffer. */
const copyOf = (bytes: Uint8Array): Uint8Array => new Uint8Array(bytes);

/** The leader of the cluster coordinates all groups and transactions. */
export async function findCoordinator(
  { keyType, coordinatorKeys }: RequestOf<typeof FIND_COORDINATOR>,
  call: KafkaCall,
): Promise<ResponseOf<typeof FIND_COORDINATOR>> {
  // Wait until a leader is reachable, because neither immediate response works with franz-go. Given the dead leader, it
  // would keep using that server as its coordinator. Given an error, it would retry without backoff.
  await untilLeaderReached(call, limits.kafkaLeaderWaitMsMax);
  const found = coordinatorOf(keyType, call);
  if (call.version < SEVERAL_COORDINATORS_SINCE) return { ...found, coordinators: [] };
  return { coordinators: Array.from(new Set(coordinatorKeys), (key) => ({ key, ...found })) };
}

interface Found extends Broker {
  readonly errorCode: number;
  readonly errorMessage: string | null;
}

function coordinatorOf(keyType: number, call: KafkaCall): Found {
  const reject = (errorCode: number, errorMessage: string): Found => ({
    errorCode,
    errorMessage,
    nodeId: -1,
    host: "",
    port: -1,
  });
  if (keyType === TRANSACTION) {
    const isDenied =
      !call.mayUseCluster("monitor") && call.access("EndTxn")?.rejectionAtStart() !== undefined;
    if (isDenied) {
      return reject(KAFKA_ERROR.transactionalIdDenied, "the client is not permitted to produce");
    }
  } else if (keyType !== GROUP) {
    return reject(KAFKA_ERROR.invalidRequest, `unknown coordinator key type ${keyType}`);
  } else if (!call.isAllowedSomewhere) {
    return reject(KAFKA_ERROR.groupDenied, "the client is not permitted to consume");
  }
  const { live, leaderId } = call.brokers;
  const leader = live.find(({ nodeId }) => nodeId === leaderId);
  if (leader === undefined) {
    const reason = call.topics.servers().servers.some(({ isLeader }) => isLeader)
      ? "the leader does not advertise an address for this listener: check that the listener is configured on all servers"
      : "the cluster has no leader at the moment";
    return reject(KAFKA_ERROR.coordinatorNotAvailable, reason);
  }
  return { errorCode: KAFKA_ERROR.none, errorMessage: null, ...leader };
}

export async function joinGroup(
  request: RequestOf<typeof JOIN_GROUP>,
  call: KafkaCall,
): Promise<ResponseOf<typeof JOIN_GROUP>> {
  const { groupId, groupInstanceId: instanceId, protocols, ...rest } = request;
  return call.coordinator.handle<"join">(
    groupId,
    {
      kind: "join",
      version: call.version,
      uuid: randomUUID(),
      clientId: call.clientId,
      clientHost: call.clientHost,
      instanceId,
      ...rest,
      protocols: protocols.map(({ name, metadata }) => ({ name, metadata: copyOf(metadata) })),
    },
    call.client,
  );
}

export async function syncGroup(
  request: RequestOf<typeof SYNC_GROUP>,
  call: KafkaCall,
): Promise<ResponseOf<typeof SYNC_GROUP>> {
  const { groupId, groupInstanceId: instanceId, assignments, ...rest } = request;
  const isNamed = request.protocolType !== null && request.protocolName !== null;
  const nothing = { protocolType: null, protocolName: null, assignment: new Uint8Array(0) };
  if (call.version >= PROTOCOL_REQUIRED_SINCE && !isNamed) {
    return { errorCode: GROUP_ERROR.inconsistentProtocol, ...nothing };
  }
  return call.coordinator.handle<"sync">(
    groupId,
    {
      kind: "sync",
      instanceId,
      ...rest,
      assignments: assignments.map(({ memberId, assignment }) => ({
        memberId,
        assignment: copyOf(assignment),
      })),
    },
    call.client,
  );
}

export async function heartbeat(
  { groupId, groupInstanceId: instanceId, ...rest }: RequestOf<typeof HEARTBEAT>,
  call: KafkaCall,
): Promise<ResponseOf<typeof HEARTBEAT>> {
  return call.coordinator.handle<"heartbeat">(
    groupId,
    { kind: "heartbeat", instanceId, ...rest },
    call.client,
  );
}

export async function leaveGroup(
  { groupId, memberId, members }: RequestOf<typeof LEAVE_GROUP>,
  call: KafkaCall,
): Promise<ResponseOf<typeof LEAVE_GROUP>> {
  const { version } = call;
  const senders =
    version < 3
      ? [{ memberId, instanceId: null }]
      : members.map((each) => ({ memberId: each.memberId, instanceId: each.groupInstanceId }));
  return call.coordinator.handle<"leave">(
    groupId,
    { kind: "leave", version, members: senders },
    call.client,
  );
}

export async function offsetCommit(
  request: RequestOf<typeof OFFSET_COMMIT>,
  call: KafkaCall,
): Promise<ResponseOf<typeof OFFSET_COMMIT>> {
  // Wait until this connection's previous OffsetCommit has reached its group. Validating a large request takes several
  // event loop turns, so a later, smaller commit could otherwise overtake it.
  const { lastCommit } = call.connection;
  let letNextBegin = (): void => undefined;
  call.connection.lastCommit = new Promise((resolve) => (letNextBegin = resolve));
  try {
    await lastCommit;
    return await commitOffsets(request, call, letNextBegin);
  } finally {
    letNextBegin();
  }
}

async function commitOffsets(
  request: RequestOf<typeof OFFSET_COMMIT>,
  call: KafkaCall,
  onPassed: () => void,
): Promise<ResponseOf<typeof OFFSET_COMMIT>> {
  const { groupId, groupInstanceId, memberId, generationIdOrMemberEpoch, topics } = request;
  if (!call.isAllowedSomewhere) return { topics: withError(topics, KAFKA_ERROR.groupDenied) };
  const { allowed, denied } = await byPermission(call, topics);
  const offsets = await committedIn(call, allowed);
  const { errorCodes } = await call.coordinator.handle<"commit">(
    groupId,
    {
      kind: "commit",
      version: call.version,
      memberId,
      instanceId: groupInstanceId,
      generationId: generationIdOrMemberEpoch,
      offsets,
    },
    call.client,
    onPassed,
  );
  return { topics: [...withErrors(allowed, errorCodes), ...denied] };
}

export async function offsetDelete(
  { groupId, topics }: RequestOf<typeof OFFSET_DELETE>,
  call: KafkaCall,
): Promise<ResponseOf<typeof OFFSET_DELETE>> {
  if (!call.isAllowedSomewhere) return { errorCode: KAFKA_ERROR.groupDenied, topics: [] };
  const { allowed, denied } = await byPermission(call, topics);
  const placed = await mapPartitions(call, allowed, ({ partitionIndex }, topic) => ({
    topic: topic.name,
    ...partitionOf(call, topic, partitionIndex),
  }));
  const { errorCode, errorCodes } = await call.coordinator.handle<"deleteOffsets">(
    groupId,
    {
      kind: "deleteOffsets",
      partitions: placed.flatMap(({ partitions }) => partitions),
    },
    call.client,
  );
  const isOk = errorCode === KAFKA_ERROR.none;
  return { errorCode, topics: isOk ? [...withErrors(allowed, errorCodes), ...denied] : [] };
}

type FetchedTopics = NonNullable<ResponseOf<typeof OFFSET_FETCH>["groups"]>[number]["topics"];

interface AskedGroup {
  readonly groupId: string;
  /** Null selects all topics with a committed offset. */
  readonly topics: readonly (TopicKey & { readonly partitionIndexes: readonly number[] })[] | null;
}

const NOTHING_PENDING: ReadonlyMap<string, readonly GroupPartition[]> = new Map();

/**
 * Returns the groups' committed offsets. A partition without a committed offset gets −1 and no error. With
 * `requireStable`, a partition gets a retriable error while an open transaction may still change its offset.
 */
export async function offsetFetch(
  { groupId, topics, groups, requireStable }: RequestOf<typeof OFFSET_FETCH>,
  call: KafkaCall,
): Promise<ResponseOf<typeof OFFSET_FETCH>> {
  const isSingle = call.version < SEVERAL_GROUPS_SINCE;
  const asked = isSingle ? [{ groupId, topics }] : mergedById(groups);
  const named = asked.flatMap((each) => each.topics ?? []);
  checkElementCount("OffsetFetch", named, ({ partitionIndexes }) => partitionIndexes.length);
  // Wait for a read barrier, because a leader that was deposed without noticing could return stale offsets.
  const barrierError = await call.topics.readBarrier(call.ending).then(
    () => rejectionOf(call),
    () => KAFKA_ERROR.notCoordinator,
  );
  const mustWait = requireStable && barrierError === KAFKA_ERROR.none;
  const groupIds = new Set(mustWait ? asked.map((each) => each.groupId) : []);
  // Look up the offsets of open transactions before reading the committed offsets. In the opposite order, a transaction
  // that commits between the two steps would be missed by both, and the client would get a stale offset.
  const pending =
    groupIds.size === 0
      ? NOTHING_PENDING
      : await call.coordinator.transactions.pendingIn(groupIds).catch(() => undefined);
  const errorCode = pending === undefined ? KAFKA_ERROR.notCoordinator : barrierError;
  // Clients that are not members send a negative epoch.
  const members = new Map(
    groups.filter((each) => each.memberEpoch >= 0).map((each) => [each.groupId, each]),
  );
  const readable = await mapElements(call, asked, async (each) => {
    // Wait for the group's in-flight offset commits. Some applications commit asynchronously, and expect to read the
    // new offsets immediately. That works in Kafka, because an offset commit needs no fsync there.
    const commits =
      errorCode === KAFKA_ERROR.none ? call.coordinator.commitsOf(each.groupId) : undefined;
    if (commits !== undefined) await commits;
    const rejection =
      errorCode ||
      (await errorAbout(each.groupId, call)) ||
      memberErrorOf(members.get(each.groupId), call);
    if (rejection !== KAFKA_ERROR.none) return { code: rejection, topics: [], offsets: undefined };
    const offsets = call.coordinator.offsetsOf(each.groupId);
    if (offsets === undefined) return { code: KAFKA_ERROR.notCoordinator, topics: [], offsets };
    return { code: rejection, topics: each.topics, offsets, pending: pending?.get(each.groupId) };
  });
  const codes = readable.map(({ code }) => code);
  const found = await fetched(call, readable);
  if (!isSingle) {
    return {
      groups: asked.map((each, at) => ({
        ...each,
        topics: found[at] ?? [],
        errorCode: codes[at] ?? errorCode,
      })),
    };
  }
  const [code = errorCode] = codes;
  if (code === KAFKA_ERROR.none) return { errorCode: code, topics: found[0] ?? [] };
  // Version 1 has only per-partition error codes.
  const rejected = (topics ?? []).map(({ name, partitionIndexes }) => ({
    name,
    partitions: partitionIndexes.map((partitionIndex) => nothingAt(partitionIndex, code)),
  }));
  return { errorCode: code, topics: rejected };
}

function memberErrorOf(
  member: RequestOf<typeof OFFSET_FETCH>["groups"][number] | undefined,
  { coordinator }: KafkaCall,
): number {
  if (member === undefined) return KAFKA_ERROR.none;
  return coordinator.modern.fetchErrorOf(member.groupId, member.memberId ?? "", member.memberEpoch);
}

/** Merges repeated groups, so that each gets one response with all requested topics. */
function mergedById(groups: readonly AskedGroup[]): AskedGroup[] {
  const byId = new Map<string, AskedGroup["topics"][]>();
  for (const { groupId, topics } of groups) {
    const lists = byId.get(groupId);
    if (lists === undefined) byId.set(groupId, [topics]);
    else lists.push(topics);
  }
  return Array.from(byId, ([groupId, lists]) => ({
    groupId,
    topics: lists.includes(null) ? null : lists.flatMap((topics) => topics ?? []),
  }));
}

interface ReadableGroup extends Pick<AskedGroup, "topics"> {
  /** Undefined if the group cannot be read. */
  readonly offsets: GroupOffsets | undefined;
  readonly pending?: readonly GroupPartition[] | undefined;
}

const keyOf = ({ topicId, partition }: GroupPartition): string => `${topicId}/${partition}`;

/** A topic of one group in an OffsetFetch request. */
interface FetchedTopic extends TopicKey {
  readonly offsets: ReadableGroup["offsets"];
  /** The `keyOf` of each partition that has an offset in an open transaction. */
  readonly unstable: ReadonlySet<string> | undefined;
  readonly partitions: readonly number[];
}

/** Builds each group's part of an OffsetFetch response: its topics with their committed offsets. */
async function fetched(
  call: KafkaCall,
  groups: readonly ReadableGroup[],
): Promise<FetchedTopics[]> {
  const pacer = new Pacer(call.sender);
  const all: FetchedTopic[] = [];
  const counts: number[] = [];
  for (const { offsets, topics, pending } of groups) {
    if (pacer.isDue()) await pacer.pause();
    const unstable = pending && new Set(pending.map(keyOf));
    const asked =
      topics === null
        ? storedTopics(call, offsets)
        : await withoutRepeatedPartitions(topics, pacer);
    const before = all.length;
    for (const { name, topicId, partitionIndexes } of asked) {
      if (pacer.isDue()) await pacer.pause();
      all.push({ offsets, unstable, name, topicId, partitions: [...partitionIndexes] });
    }
    counts.push(all.length - before);
  }
  const errorCodes = await topicErrors(call, all);
  const checked = await mapElements(call, all.entries(), ([at, topic]) =>
    withFields(topic, { rejection: errorCodes[at] as number }),
  );
  const responses = await mapPartitions(call, checked, (partitionIndex, topic) => {
    const { offsets, unstable, rejection: rejection } = topic;
    if (rejection !== KAFKA_ERROR.none) return nothingAt(partitionIndex, rejection);
    const { topicId } = partitionOf(call, topic, partitionIndex);
    if (topicId === undefined) return nothingAt(partitionIndex, KAFKA_ERROR.none);
    const topicPartition = { topicId, partition: partitionIndex };
    if (unstable?.has(keyOf(topicPartition)) === true) {
      return nothingAt(partitionIndex, KAFKA_ERROR.unstableOffset);
    }
    const stored = offsets?.at(topicPartition);
    if (stored === undefined) return nothingAt(partitionIndex, KAFKA_ERROR.none);
    const { offset: committedOffset, leaderEpoch: committedLeaderEpoch, metadata } = stored;
    const errorCode = KAFKA_ERROR.none;
    return { partitionIndex, committedOffset, committedLeaderEpoch, metadata, errorCode };
  });
  let at = 0;
  return counts.map((length) => responses.slice(at, (at += length)));
}

/**
 * Removes duplicate partitions from an OffsetFetch request. Otherwise a small request could produce a huge response,
 * because each repetition would return the offset's metadata, which can be a thousand times larger than the partition
 * number.
 */
async function withoutRepeatedPartitions(
  topics: NonNullable<AskedGroup["topics"]>,
  pacer: Pacer,
): Promise<Iterable<TopicKey & { readonly partitionIndexes: Iterable<number> }>> {
  const byKey = new Map<string, TopicKey & { readonly partitionIndexes: Set<number> }>();
  for (const { name, topicId, partitionIndexes } of topics) {
    if (pacer.isDue()) await pacer.pause();
    const key = `${topicId ?? ""}${name}`;
    const topic = byKey.get(key) ?? { name, topicId, partitionIndexes: new Set<number>() };
    byKey.set(key, topic);
    for (const index of partitionIndexes) topic.partitionIndexes.add(index);
  }
  return byKey.values();
}

function nothingAt(partitionIndex: number, errorCode: number): FetchedTopics[0]["partitions"][0] {
  const nothing = { committedOffset: -1, committedLeaderEpoch: -1, metadata: "" };
  return { partitionIndex, ...nothing, errorCode };
}

/**
 * Returns the topics in which the group has committed offsets. It omits topics that the client may not access, and
 * deleted topics, whose names are no longer known.
 */
function storedTopics(
  call: KafkaCall,
  offsets: GroupOffsets | undefined,
): NonNullable<AskedGroup["topics"]> {
  const access = call.access();
  const byId = new Map<number, number[]>();
  for (const { topicId, partition } of offsets?.all() ?? []) {
    const partitions = byId.get(topicId);
    if (partitions === undefined) byId.set(topicId, [partition]);
    else partitions.push(partition);
  }
  return Array.from(byId, ([id, partitionIndexes]) => {
    const name = call.topics.withId(id)?.name;
    const isShown = name !== undefined && access?.allows(name) !== false;
    if (!isShown) return [];
    const topicId = hasTopicIds(call) ? call.topicIdOf(id) : undefined;
    return [{ name, topicId, partitionIndexes }];
  }).flat();
}

export async function describeGroups(
  { groups, includeAuthorizedOperations }: RequestOf<typeof DESCRIBE_GROUPS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof DESCRIBE_GROUPS>> {
  const unknown = { groupState: "Dead", protocolType: "", protocolData: "", members: [] };
  const rejection = rejectionOf(call);
  const { coordinator } = call;
  const described = await mapElements(call, new Set(groups), async (groupId) => {
    const errorCode = rejection === KAFKA_ERROR.none ? await errorAbout(groupId, call) : rejection;
    if (errorCode !== KAFKA_ERROR.none) return { errorCode, groupId, ...unknown };
    const group = coordinator.describe(groupId);
    const known = group?.isModern === true ? undefined : group;
    if (known === undefined && call.version >= NOT_FOUND_SINCE) {
      const errorMessage =
        group === undefined ? "there is no such group" : "the group is not a classic group";
      return { errorCode: GROUP_ERROR.groupNotFound, errorMessage, groupId, ...unknown };
    }
    const authorizedOperations = includeAuthorizedOperations
      ? await groupOperations(groupId, call)
      : undefined;
    return { errorCode, groupId, ...(known ?? unknown), authorizedOperations };
  });
  return { groups: described };
}

export async function listGroups(
  { statesFilter, typesFilter }: RequestOf<typeof LIST_GROUPS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof LIST_GROUPS>> {
  const rejection = rejectionOf(call);
  const isElsewhere = rejection === KAFKA_ERROR.notCoordinator;
  // Clients merge the lists of all servers. The leader coordinates every group, so a follower returns an empty list. If
  // there is no leader, return a retriable error, or the client would conclude that no groups exist.
  const errorCode = isElsewhere ? coordinatorOf(GROUP, call).errorCode : rejection;
  if (isElsewhere || errorCode !== KAFKA_ERROR.none) return { errorCode, groups: [] };
  const states = new Set(statesFilter.map((state) => state.trim().toLowerCase()));
  const types = new Set(typesFilter.map((type) => type.toLowerCase()));
  const { coordinator } = call;
  const isWanted = (group: ListedGroup): boolean =>
    (types.size === 0 || types.has(typeOf(group))) &&
    (states.size === 0 || states.has(group.groupState.toLowerCase())) &&
    coordinator.isListedFor(group.groupId, call.access());
  const { table } = coordinator;
  await coordinator.prepareList();
  const isComplete = coordinator.knows();
  const groups = await mapElements(call, coordinator.list(), (group) =>
    isWanted(group) ? [{ ...group, groupType: typeOf(group) }] : [],
  );
  // The list is incomplete if this server lost the leadership while building it.
  return isComplete && coordinator.knows() && coordinator.table === table
    ? { errorCode, groups: groups.flat() }
    : { errorCode: KAFKA_ERROR.coordinatorNotAvailable, groups: [] };
}

function typeOf({ isModern }: ListedGroup): string {
  return isModern === true ? "consumer" : "classic";
}

export async function deleteGroups(
  { groupsNames }: RequestOf<typeof DELETE_GROUPS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof DELETE_GROUPS>> {
  const results = await mapElements(call, new Set(groupsNames), async (groupId) => {
    const { errorCode } = await call.coordinator.handle<"delete">(
      groupId,
      { kind: "delete" },
      call.client,
    );
    return { groupId, errorCode };
  });
  return { results };
}

/** The error code for reading one group, or `none`. Call it after the general checks of `rejectionOf` have passed. */
export async function errorAbout(groupId: string, call: KafkaCall): Promise<number> {
  const { coordinator } = call;
  const rejection = await coordinator.readRejection(groupId, call.access());
  // This server may have lost leadership during the `await`. It then has no group table, and would wrongly report every
  // group as unknown.
  if (coordinator.table === undefined) return KAFKA_ERROR.notCoordinator;
  if (!coordinator.knows(groupId)) return KAFKA_ERROR.coordinatorLoading;
  return rejection === undefined ? KAFKA_ERROR.none : KAFKA_ERROR.groupDenied;
}

/** The error code if this server cannot serve the client's group reads, or `none`. */
export function rejectionOf(call: KafkaCall): number {
  const { coordinator } = call;
  if (!call.isAllowedSomewhere) return KAFKA_ERROR.groupDenied;
  if (!call.topics.isLeading) return KAFKA_ERROR.notCoordinator;
  return coordinator.table === undefined ? KAFKA_ERROR.coordinatorLoading : KAFKA_ERROR.none;
}
