import {
  DELETE_GROUPS,
  DESCRIBE_GROUPS,
  HEARTBEAT,
  JOIN_GROUP,
  LEAVE_GROUP,
  LIST_GROUPS,
  OFFSET_COMMIT,
  OFFSET_DELETE,
  OFFSET_FETCH,
  SYNC_GROUP,
} from "../../../src/protocols/kafka/messages/index.ts";
import type { Interview } from "./interview.ts";
import { createTopic, topicIdOf } from "./prepared.ts";

/** Kafka's default for the text of a committed offset. */
const TEXT_BYTES_MAX = 4_096;

/** A subscription of Kafka's consumers: version, topics, user data. */
function subscription(...topics: readonly string[]): Buffer {
  const numbers = (...values: readonly number[]): Buffer => Buffer.from(values);
  const names = topics.map((topic) =>
    Buffer.concat([numbers(0, topic.length), Buffer.from(topic)]),
  );
  return Buffer.concat([numbers(0, 0, 0, 0, 0, topics.length), ...names, numbers(0, 0, 0, 0)]);
}

const joining = (groupId: string, memberId = "", rest = {}): object => ({
  groupId,
  memberId,
  sessionTimeoutMs: 30_000,
  rebalanceTimeoutMs: 30_000,
  protocolType: "consumer",
  protocols: [{ name: "range", metadata: subscription("owned") }],
  ...rest,
});

const committing = (
  groupId: string,
  memberId: string,
  generation: number,
  topicId?: string,
): object => ({
  groupId,
  memberId,
  generationIdOrMemberEpoch: generation,
  topics: [{ name: "owned", topicId, partitions: [OFFSET] }],
});
const OFFSET = { partitionIndex: 0, committedOffset: 5, committedMetadata: "text" };

const leaving = (groupId: string, memberId: string, groupInstanceId?: string): object => ({
  groupId,
  memberId,
  members: [{ memberId, groupInstanceId: groupInstanceId ?? null }],
});

const offsetsOf = (groupId: string, topics: readonly object[] | null): object => ({
  groupId,
  topics,
  groups: [{ groupId, topics }],
});
const SOME = [{ name: "owned", partitionIndexes: [0, 1, 7] }];
const someOf = (topicId: string): object[] => SOME.map((topic) => ({ ...topic, topicId }));

const offsetDeletion = (groupId: string, name = "owned"): object => ({
  groupId,
  topics: [{ name, partitions: [{ partitionIndex: 0 }] }],
});

const WITH_ID = "with only a member id";
const AFTER_LAST = "after its last member";

/** A member that has joined, as its later requests need it. */
interface Member {
  readonly groupId: string;
  readonly memberId: string;
  readonly generationId: number;
  readonly groupInstanceId?: string;
}

/** The assignment of the leader to itself. */
const syncing = ({ memberId, ...rest }: Member, more = {}): object => ({
  memberId,
  protocolType: "consumer",
  protocolName: "range",
  assignments: [{ memberId, assignment: Buffer.from("its partitions") }],
  ...rest,
  ...more,
});

/** Requests about groups that do not exist. */
export async function askAboutUnknownGroups(interview: Interview): Promise<void> {
  await createTopic(interview, "owned", 2);
  const topicId = await topicIdOf(interview, "owned");
  const groupId = "unknown";
  const member = { groupId, memberId: "nobody", generationId: 3 };
  await interview.askInAll("Heartbeat to an unknown group", HEARTBEAT, member);
  await interview.askInAll("SyncGroup with an unknown group", SYNC_GROUP, syncing(member));
  await interview.askInAll(
    "LeaveGroup from an unknown group",
    LEAVE_GROUP,
    leaving(groupId, "nobody"),
  );
  const commit = committing(groupId, "nobody", 3, topicId);
  await interview.askInAll("OffsetCommit to an unknown group", OFFSET_COMMIT, commit);
  await interview.askInAll(
    "OffsetFetch from an unknown group",
    OFFSET_FETCH,
    offsetsOf(groupId, someOf(topicId)),
  );
  await interview.ask(
    "OffsetFetch all of an unknown group",
    OFFSET_FETCH,
    8,
    offsetsOf(groupId, null),
  );
  const groups = { groups: [groupId], includeAuthorizedOperations: false };
  await interview.askInAll("DescribeGroups that do not exist", DESCRIBE_GROUPS, groups);
  const deleted = { groupsNames: [groupId] };
  await interview.askInAll("DeleteGroups that do not exist", DELETE_GROUPS, deleted);
  await interview.askInAll(
    "OffsetDelete of an unknown group",
    OFFSET_DELETE,
    offsetDeletion(groupId),
  );
  await interview.ask("ListGroups without any", LIST_GROUPS, 4, { statesFilter: [] });

  const ask = (title: string, rest: object, version = 9) =>
    interview.ask(`JoinGroup ${title}`, JOIN_GROUP, version, { ...joining("refused"), ...rest });
  for (const version of [5, 7, 9]) {
    await ask(`with an unknown member id (version ${version})`, { memberId: "nobody" }, version);
  }
  await ask("without a name of the group", { groupId: "" });
  await ask("without protocols", { protocols: [] });
  await ask("without a type", { protocolType: "" });
  await ask("with a session of 1 ms", { sessionTimeoutMs: 1 });
  await ask("with a session of an hour", { sessionTimeoutMs: 3_600_000 });
  const empty = { groupId: "", memberId: "nobody", generationId: 1 };
  // Kafka has a group after a request that it refused.
  await interview.prepare(DELETE_GROUPS, 2, { groupsNames: ["refused"] });
  await interview.ask("SyncGroup without a name of the group", SYNC_GROUP, 5, syncing(empty));
  await interview.ask("Heartbeat without a name of the group", HEARTBEAT, 4, empty);
  await interview.ask(
    "LeaveGroup without a name of the group",
    LEAVE_GROUP,
    5,
    leaving("", "nobody"),
  );
}

/** One member from its first request to its last one. */
export async function askAsMember(interview: Interview): Promise<void> {
  const groupId = "single";
  const first = await interview.ask("JoinGroup without an id", JOIN_GROUP, 9, joining(groupId));
  const memberId = first?.memberId ?? "";
  await askAboutGroup(interview, WITH_ID, { groupId, memberId, generationId: 0 });
  const again = joining(groupId, memberId);
  const joined = await interview.ask("JoinGroup with the new id", JOIN_GROUP, 9, again);
  const member = { groupId, memberId, generationId: joined?.generationId ?? -1 };

  await askAboutGroup(interview, "before the assignment", member);
  await interview.ask("JoinGroup again before the assignment", JOIN_GROUP, 9, again);
  const sync = (title: string, request: object) =>
    interview.ask(`SyncGroup ${title}`, SYNC_GROUP, 5, request);
  await sync("with another generation", syncing({ ...member, generationId: 9 }));
  await sync("with another member id", syncing({ ...member, memberId: "nobody" }));
  await sync("with another type", syncing(member, { protocolType: "connect" }));
  await sync("with another protocol", syncing(member, { protocolName: "sticky" }));
  await sync("with an instance id that is unknown", syncing(member, { groupInstanceId: "i" }));
  await sync("without a protocol", syncing(member, { protocolType: null, protocolName: null }));
  await sync("of the leader", syncing(member));
  await interview.askInAll("SyncGroup again", SYNC_GROUP, syncing(member));

  await askAboutGroup(interview, "with a member", member);
  await interview.askInAll("Heartbeat", HEARTBEAT, member);
  const topicId = await topicIdOf(interview, "owned");
  await interview.askInAll(
    "OffsetCommit",
    OFFSET_COMMIT,
    committing(groupId, memberId, 1, topicId),
  );
  const commit = (title: string, rest: object) => {
    const request = { ...committing(groupId, memberId, 1), ...rest };
    return interview.ask(`OffsetCommit ${title}`, OFFSET_COMMIT, 8, request);
  };
  const toPartition = (rest: object, name = "owned"): object => ({
    topics: [{ name, partitions: [{ ...OFFSET, ...rest }] }],
  });
  await commit("to an unknown topic", toPartition({}, "unknown"));
  await commit("to an unknown partition", toPartition({ partitionIndex: 7 }));
  await commit("without a text", toPartition({ partitionIndex: 1, committedMetadata: null }));
  const text = "x".repeat(TEXT_BYTES_MAX + 1);
  await commit("with a long text", toPartition({ committedMetadata: text }));
  await commit("of a negative offset", toPartition({ partitionIndex: 1, committedOffset: -1 }));
  await commit("of nothing", { topics: [] });
  await commit("with an unknown instance id", { groupInstanceId: "i" });
  await interview.askInAll("OffsetFetch", OFFSET_FETCH, offsetsOf(groupId, someOf(topicId)));
  await interview.ask("OffsetFetch of all topics", OFFSET_FETCH, 8, offsetsOf(groupId, null));
  const unknown = [{ name: "unknown", partitionIndexes: [0] }];
  await interview.ask(
    "OffsetFetch of an unknown topic",
    OFFSET_FETCH,
    8,
    offsetsOf(groupId, unknown),
  );
  const groups = { groups: [groupId], includeAuthorizedOperations: true };
  await interview.ask("DescribeGroups with permissions", DESCRIBE_GROUPS, 5, groups);

  const join = (title: string, request: object) =>
    interview.ask(`JoinGroup ${title}`, JOIN_GROUP, 9, request);
  const protocols = [{ name: "sticky", metadata: subscription("owned") }];
  await join("with another protocol", joining(groupId, "", { protocols }));
  await join("with another type", joining(groupId, "", { protocolType: "connect" }));
  await join(
    "with an instance id of no member",
    joining(groupId, memberId, { groupInstanceId: "i" }),
  );
  await join("of the leader again", again);
  await interview.prepare(SYNC_GROUP, 5, syncing({ ...member, generationId: 2 }));
  await interview.askInAll("LeaveGroup of another member", LEAVE_GROUP, leaving(groupId, "nobody"));
  await interview.ask("LeaveGroup", LEAVE_GROUP, 5, leaving(groupId, memberId));
  await askAboutGroup(interview, AFTER_LAST, { ...member, generationId: 3 });
  await interview.ask(
    "OffsetCommit without a member",
    OFFSET_COMMIT,
    8,
    committing(groupId, "", -1),
  );
  await interview.ask(
    "OffsetFetch after the last member",
    OFFSET_FETCH,
    8,
    offsetsOf(groupId, SOME),
  );
  await interview.ask("OffsetDelete", OFFSET_DELETE, 0, offsetDeletion(groupId));
  await interview.ask(
    "OffsetDelete of an unknown topic",
    OFFSET_DELETE,
    0,
    offsetDeletion(groupId, "no"),
  );
  await interview.ask("OffsetFetch after OffsetDelete", OFFSET_FETCH, 8, offsetsOf(groupId, SOME));
  const deleted = { groupsNames: [groupId, "unknown"] };
  await interview.ask("DeleteGroups", DELETE_GROUPS, 2, deleted);
}

/** Asks for everything that depends on the state of a group, and does not change it. */
async function askAboutGroup(interview: Interview, when: string, member: Member): Promise<void> {
  const { groupId, memberId, generationId: generation } = member;
  await interview.ask(`Heartbeat ${when}`, HEARTBEAT, 4, member);
  const other = { ...member, generationId: generation + 7 };
  await interview.ask(`Heartbeat of another generation ${when}`, HEARTBEAT, 4, other);
  const nobody = { ...member, memberId: "nobody" };
  await interview.ask(`Heartbeat of another member ${when}`, HEARTBEAT, 4, nobody);
  const commits: Readonly<Record<string, object>> = {
    "": committing(groupId, memberId, generation),
    " of another generation": committing(groupId, memberId, generation + 7),
    " of another member": committing(groupId, "nobody", generation),
    " of no member": committing(groupId, "", -1),
  };
  for (const [title, request] of Object.entries(commits)) {
    await interview.ask(`OffsetCommit${title} ${when}`, OFFSET_COMMIT, 8, request);
  }
  const groups = { groups: [groupId], includeAuthorizedOperations: false };
  await interview.ask(`DescribeGroups ${when}`, DESCRIBE_GROUPS, 5, groups);
  for (const states of [[], ["Stable"], ["empty"], ["Unknown"]]) {
    const title = `ListGroups in state ${states[0] ?? "any"} ${when}`;
    await interview.ask(title, LIST_GROUPS, 5, { statesFilter: states });
  }
  // An empty group would be deleted.
  if (when === WITH_ID || when === AFTER_LAST) return;
  await interview.ask(`DeleteGroups ${when}`, DELETE_GROUPS, 2, { groupsNames: [groupId] });
  await interview.ask(`OffsetDelete ${when}`, OFFSET_DELETE, 0, offsetDeletion(groupId));
}

/** A second member joins, and the first one leaves. */
export async function askAsTwoMembers(interview: Interview): Promise<void> {
  const groupId = "double";
  const one = await joinedMember(interview, groupId);
  await interview.prepare(SYNC_GROUP, 5, syncing(one));
  const { memberId } = await interview.prepare(JOIN_GROUP, 9, joining(groupId));
  const joins = interview.ask(
    "JoinGroup of a second member",
    JOIN_GROUP,
    9,
    joining(groupId, memberId),
  );
  await awaitState(interview, groupId, "PreparingRebalance");
  await askAboutGroup(interview, "in a rebalance", one);
  await interview.ask("SyncGroup in a rebalance", SYNC_GROUP, 5, syncing(one));
  const rejoining = joining(groupId, one.memberId);
  const rejoins = interview.ask("JoinGroup of the first member", JOIN_GROUP, 9, rejoining);
  const [{ generationId = -1 } = {}] = await Promise.all([joins, rejoins]);
  const two = { groupId, memberId, generationId };
  const waits = interview.ask(
    "SyncGroup of a follower",
    SYNC_GROUP,
    5,
    syncing(two, { assignments: [] }),
  );
  await interview.ask(
    "SyncGroup of the first member",
    SYNC_GROUP,
    5,
    syncing({ ...one, generationId }),
  );
  await waits;
  await interview.ask("JoinGroup of a follower again", JOIN_GROUP, 9, joining(groupId, memberId));
  await interview.ask(
    "LeaveGroup of the first member",
    LEAVE_GROUP,
    5,
    leaving(groupId, one.memberId),
  );
  await interview.ask("Heartbeat after a member has left", HEARTBEAT, 4, two);
  await interview.ask("JoinGroup of the last member", JOIN_GROUP, 9, joining(groupId, memberId));
  await interview.ask(
    "LeaveGroup of the last member (version 1)",
    LEAVE_GROUP,
    1,
    leaving(groupId, memberId),
  );

  // Clients before 2018 get their id with the first answer.
  for (const version of [0, 3]) {
    const title = `JoinGroup without an id (version ${version})`;
    await interview.ask(title, JOIN_GROUP, version, joining(`early${version}`));
  }
}

/** Members with a name of their own, which restart without leaving. */
export async function askAsStaticMember(interview: Interview): Promise<void> {
  const groupId = "static";
  const named = { groupInstanceId: "one" };
  const join = (title: string, version: number, memberId = "", groupInstanceId = "one") => {
    const request = joining(groupId, memberId, { groupInstanceId });
    return interview.ask(`JoinGroup of a static member ${title}`, JOIN_GROUP, version, request);
  };
  const { memberId: former = "", generationId = -1 } = (await join("", 9)) ?? {};
  const before = { groupId, memberId: former, generationId, ...named };
  await interview.ask("SyncGroup of a static member", SYNC_GROUP, 5, syncing(before));
  const { memberId = "" } = (await join("after its restart", 9)) ?? {};
  await interview.ask("Heartbeat of the replaced member", HEARTBEAT, 4, before);
  await interview.ask("SyncGroup of the replaced member", SYNC_GROUP, 5, syncing(before));
  const late = { ...committing(groupId, former, generationId), ...named };
  await interview.ask("OffsetCommit of the replaced member", OFFSET_COMMIT, 8, late);
  await join("that was replaced", 9, former);
  await interview.ask(
    "LeaveGroup of the replaced member",
    LEAVE_GROUP,
    5,
    leaving(groupId, former, "one"),
  );
  const after = { ...before, memberId };
  await interview.ask("Heartbeat after a restart", HEARTBEAT, 4, after);
  await interview.ask("SyncGroup after a restart", SYNC_GROUP, 5, syncing(after));
  await join("after its restart (version 8)", 8);
  await join("with an unknown name", 9, memberId, "two");
  const groups = { groups: [groupId], includeAuthorizedOperations: false };
  await interview.ask("DescribeGroups with a static member", DESCRIBE_GROUPS, 5, groups);
  await interview.ask("LeaveGroup by an unknown name", LEAVE_GROUP, 5, leaving(groupId, "", "two"));
  await interview.ask("LeaveGroup by name", LEAVE_GROUP, 5, leaving(groupId, "", "one"));
}

async function joinedMember(interview: Interview, groupId: string): Promise<Member> {
  const { memberId } = await interview.prepare(JOIN_GROUP, 9, joining(groupId));
  const request = joining(groupId, memberId);
  const { generationId } = await interview.prepare(JOIN_GROUP, 9, request);
  return { groupId, memberId, generationId };
}

async function awaitState(interview: Interview, groupId: string, state: string): Promise<void> {
  const request = { groups: [groupId], includeAuthorizedOperations: false };
  await interview.until(DESCRIBE_GROUPS, 5, request, ({ groups }) => {
    return groups[0]?.groupState === state;
  });
}
