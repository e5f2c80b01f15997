/** Requests that a strict server would refuse: surplus bytes, repeated and empty names, odd numbers. */
import type { Api } from "../../../src/protocols/kafka/api.ts";
import {
  CREATE_PARTITIONS,
  CREATE_TOPICS,
  decodeResponseHeader,
  DELETE_GROUPS,
  DELETE_RECORDS,
  DESCRIBE_CONFIGS,
  DESCRIBE_GROUPS,
  DESCRIBE_LOG_DIRS,
  FETCH,
  FIND_COORDINATOR,
  INIT_PRODUCER_ID,
  JOIN_GROUP,
  LEAVE_GROUP,
  LIST_GROUPS,
  LIST_OFFSETS,
  METADATA,
  OFFSET_COMMIT,
  OFFSET_DELETE,
  OFFSET_FETCH,
  PRODUCE,
} from "../../../src/protocols/kafka/messages/index.ts";
import { WireReader } from "../../../src/protocols/kafka/wire.ts";
import type { Interview } from "./interview.ts";
import {
  append,
  batchOf,
  createTopic,
  produceTo,
  topicIdOf,
  UNKNOWN_TOPIC_ID,
} from "./prepared.ts";

/** Requests as bytes: the header after the API and the version, and the body. */
export async function askWithOddBytes(interview: Interview): Promise<void> {
  const ask = (title: string, api: Api, apiVersion: number, digits: string) =>
    interview.keep(`${api.name} ${title}`, async (client) => {
      const rest = Buffer.from(digits.replaceAll(" ", ""), "hex");
      const request = Buffer.concat([Buffer.of(0, api.key, 0, apiVersion), rest]);
      const reader = new WireReader(await client.askBare(request));
      decodeResponseHeader(reader, { apiKey: api.key, apiVersion });
      return api.decodeResponse(reader, apiVersion);
    });
  const header = "00000001 0001 74";
  await ask("with bytes after its end", METADATA, 12, `${header} 00  01 00 00 00  01 00 ff`);
  await ask("with bytes after its end (version 1)", METADATA, 1, `${header}  00000000  ff`);
  await ask(
    "with unknown tags",
    METADATA,
    12,
    `${header} 01 09 02 abcd  01 00 00 02 07 00 08 01 ff`,
  );
  await ask("with a repeated tag", METADATA, 12, `${header} 00  01 00 00 02 07 00 07 00`);
  await ask("with a tag beyond the end", METADATA, 12, `${header} 00  01 00 00 01 07 09`);
  await ask("without the id of the client", METADATA, 1, "00000001 ffff  00000000");
  await ask("with a length of -2 for the id", METADATA, 1, "00000001 fffe  00000000");
  await ask("with 2 for true", METADATA, 4, `${header}  00000000 02`);
  await ask("with a long form of a length", METADATA, 12, `${header} 00  8100 00 00 00`);
  // No partitions, no session, and a null for the tagged id of the cluster.
  const nothing = `${header} 00  ffffffff 00000000 00000000 00000001 00 00000000 ffffffff 01 01 01`;
  await ask("with a tagged field that is too long", FETCH, 12, `${nothing} 01 00 03 00 abcd`);
  await ask("with a tagged field of size 0", FETCH, 12, `${nothing} 01 00 00 00`);
}

export async function askAboutOddRecords(interview: Interview): Promise<void> {
  const topic = "odd";
  await createTopic(interview, topic, 2);
  await append(interview, topic, batchOf(2), batchOf(1));
  const from = { partition: 0, fetchOffset: 0, partitionMaxBytes: 1_000_000 };
  const fetch = (title: string, rest: object, ...partitions: readonly object[]) =>
    interview.ask(`Fetch ${title}`, FETCH, 12, {
      maxWaitMs: 0,
      minBytes: 1,
      topics: [{ topic, partitions: partitions.length === 0 ? [from] : partitions }],
      ...rest,
    });
  for (const field of ["maxWaitMs", "minBytes", "maxBytes"]) {
    for (const value of [0, -1]) await fetch(`with ${field} ${value}`, { [field]: value });
  }
  for (const partitionMaxBytes of [0, -1]) {
    await fetch(`${partitionMaxBytes} bytes of a partition`, {}, { ...from, partitionMaxBytes });
  }
  await fetch("one partition twice", {}, from, { ...from, fetchOffset: 2 });
  await fetch("a negative partition", {}, { ...from, partition: -1 });
  await fetch("no partition of a topic", { topics: [{ topic, partitions: [] }] });
  await fetch("as a debugging consumer", { replicaId: -2 });
  await fetch("from a rack", { rackId: "a" });
  await fetch("that closes an unknown session", { sessionId: 77, sessionEpoch: -1 });
  await fetch("with a session epoch of -2", { sessionId: 77, sessionEpoch: -2 });
  await fetch("that forgets a topic", { forgottenTopicsData: [{ topic, partitions: [1] }] });

  const end = { partitionIndex: 0, timestamp: -1 };
  const list = (title: string, partitions: readonly object[]) =>
    interview.ask(`ListOffsets ${title}`, LIST_OFFSETS, 6, {
      topics: [{ name: topic, partitions }],
    });
  await list("of one partition twice", [end, end]);
  await list("of no partition", []);

  const produce = (title: string, rest: object) =>
    interview.ask(`Produce ${title}`, PRODUCE, 9, produceTo(topic, batchOf(1), rest));
  await produce("to no partition", { topicData: [{ name: topic, partitionData: [] }] });
  for (const timeoutMs of [0, -1]) {
    await produce(`with a timeout of ${timeoutMs}`, { timeoutMs });
  }
  await produce("with an empty name of a transaction", { transactionalId: "" });
  for (const transactionTimeoutMs of [0, -1]) {
    const title = `InitProducerId with a timeout of ${transactionTimeoutMs}`;
    await interview.ask(title, INIT_PRODUCER_ID, 5, {
      transactionalId: null,
      transactionTimeoutMs,
    });
  }
}

export async function askAboutOddTopics(interview: Interview): Promise<void> {
  const name = "strange";
  await createTopic(interview, name, 2);
  await append(interview, name, batchOf(5));
  const topicId = await topicIdOf(interview, name);
  const describe = (title: string, ...topics: readonly object[]) =>
    interview.ask(`Metadata ${title}`, METADATA, 13, {
      topics,
      allowAutoTopicCreation: false,
      includeTopicAuthorizedOperations: true,
    });
  await describe("of an id with an empty name", { topicId, name: "" });
  await describe("of an id with another name", { topicId, name: "seen" });
  await describe("of an id twice", { topicId, name: null }, { topicId, name: null });
  await describe("of an unknown id with a name", { topicId: UNKNOWN_TOPIC_ID, name });
  await describe("with permissions of an unknown topic", { name: "unknown" });

  const create = (title: string, topics: readonly object[]) =>
    interview.ask(`CreateTopics ${title}`, CREATE_TOPICS, 7, {
      topics: topics.map((each) => ({ numPartitions: -1, replicationFactor: -1, ...each })),
    });
  await create("without a topic", []);
  await create("with the defaults of the server", [{ name: "defaults" }]);
  await create("with a name that begins with __", [{ name: "__own" }]);
  const configs = ["1000", "2000"].map((value) => ({ name: "retention.ms", value }));
  await create("with one setting twice", [{ name: "set-twice", configs }]);
  await interview.ask("CreatePartitions without a topic", CREATE_PARTITIONS, 3, {
    topics: [],
    timeoutMs: 10_000,
    validateOnly: false,
  });
  const partitions = [3, 1].map((offset) => ({ partitionIndex: 0, offset }));
  await interview.ask("DeleteRecords of one partition twice", DELETE_RECORDS, 2, {
    topics: [{ name, partitions }],
    timeoutMs: 10_000,
  });
  const sizes = (title: string, ...lists: readonly (readonly number[])[]) =>
    interview.ask(`DescribeLogDirs ${title}`, DESCRIBE_LOG_DIRS, 3, {
      topics: lists.map((indexes) => ({ topic: name, partitions: indexes })),
    });
  await sizes("of one topic twice", [0], [1]);
  await sizes("of no partition", []);
  await sizes("of an unknown partition", [7]);

  const configurationKeys = ["cleanup.policy"];
  const show = (title: string, ...resources: readonly (readonly [number, string])[]) =>
    interview.ask(`DescribeConfigs ${title}`, DESCRIBE_CONFIGS, 4, {
      resources: resources.map(([resourceType, resourceName]) => {
        return { resourceType, resourceName, configurationKeys };
      }),
    });
  await show("of nothing");
  await show("of one topic twice", [2, name], [2, name]);
  await show("of all brokers", [4, ""]);
  await show("of a group", [32, "single"]);
  await show("of the metrics of clients", [16, "metrics"]);
}

export async function askAboutOddGroups(interview: Interview): Promise<void> {
  const name = "committed";
  await createTopic(interview, name, 2);
  const topicId = await topicIdOf(interview, name);
  const at = (committedOffset: number, rest = {}): object => ({
    partitionIndex: 0,
    committedOffset,
    committedMetadata: "text",
    ...rest,
  });
  const commit = (title: string, groupId: string, partitions: readonly object[], rest = {}) =>
    interview.ask(`OffsetCommit ${title}`, OFFSET_COMMIT, 10, {
      groupId,
      topics: [{ topicId, partitions }],
      ...rest,
    });
  const read = (title: string, ...groups: readonly object[]) =>
    interview.ask(`OffsetFetch ${title}`, OFFSET_FETCH, 10, { groups });
  const all = { groupId: "odd", topics: null };
  const some = (partitionIndexes: readonly number[], id = topicId): object => ({
    groupId: "odd",
    topics: [{ topicId: id, partitionIndexes }],
  });
  for (const offset of [-2, -77]) {
    await commit(`of ${offset}`, "odd", [at(offset, { committedLeaderEpoch: offset })]);
    await read(`after a commit of ${offset}`, all);
  }
  await commit("of one partition twice", "odd", [at(9), at(3)]);
  await commit("of no partition", "odd", []);
  await commit("of a negative partition", "odd", [at(1, { partitionIndex: -1 })]);
  await commit("with a member id and no generation", "odd", [at(3)], { memberId: "nobody" });
  await commit("with a generation of -2", "odd", [at(3)], { generationIdOrMemberEpoch: -2 });
  const unknown = { topics: [{ topicId: UNKNOWN_TOPIC_ID, partitions: [at(1)] }] };
  await commit("to an unknown topic id", "odd", [], unknown);
  await read("of an unknown topic id", some([0], UNKNOWN_TOPIC_ID));
  await read("of one partition twice", some([0, 0]));
  await read("of a negative partition", some([-1]));
  await read("of no partition", some([]));
  await read("of no topic", { ...all, topics: [] });
  await read("of one group twice", some([0]), some([1]));
  await read("of no group");
  await read("with a member id", { ...all, memberId: "nobody", memberEpoch: 7 });

  const describe = (title: string, ...groups: readonly string[]) =>
    interview.ask(`DescribeGroups ${title}`, DESCRIBE_GROUPS, 6, {
      groups,
      includeAuthorizedOperations: true,
    });
  await describe("with one name twice", "odd", "odd");
  await describe("without a group");
  await describe("with permissions of an unknown group", "unknown");
  const list = (title: string, request: object) =>
    interview.ask(`ListGroups ${title}`, LIST_GROUPS, 5, { statesFilter: [" empty "], ...request });
  for (const type of ["Classic", "consumer", "other", " classic"]) {
    await list(`of the type "${type}"`, { typesFilter: [type] });
  }
  const twice = { coordinatorKeys: ["odd", "odd"] };
  await interview.ask("FindCoordinator of one group twice", FIND_COORDINATOR, 6, twice);
  await interview.ask("LeaveGroup of no member", LEAVE_GROUP, 5, { groupId: "odd", members: [] });
  await interview.ask("OffsetDelete of no topic", OFFSET_DELETE, 0, { groupId: "odd", topics: [] });
  const remove = (title: string, ...groupsNames: readonly string[]) =>
    interview.ask(`DeleteGroups ${title}`, DELETE_GROUPS, 3, { groupsNames });
  await remove("with one name twice", "odd", "odd");

  await commit("to a group without a name", "", [at(1)]);
  await read("from a group without a name", { ...all, groupId: "" });
  await describe("without a name", "");
  await interview.ask("OffsetDelete without a name of the group", OFFSET_DELETE, 0, {
    groupId: "",
    topics: [{ name, partitions: [{ partitionIndex: 1 }] }],
  });
  await remove("without a name", "");
  await commit("to a group with a name of 9,000 characters", "x".repeat(9_000), [at(1)]);

  const protocol = { name: "range", metadata: Buffer.alloc(0) };
  const joins: Readonly<Record<string, object>> = {
    "with a protocol without a name": { protocols: [{ ...protocol, name: "" }] },
    "with an empty instance id": { groupInstanceId: "" },
  };
  for (const [title, rest] of Object.entries(joins)) {
    await interview.ask(`JoinGroup ${title}`, JOIN_GROUP, 9, {
      groupId: title,
      memberId: "",
      groupInstanceId: "one",
      sessionTimeoutMs: 30_000,
      rebalanceTimeoutMs: 30_000,
      protocolType: "own",
      protocols: [protocol],
      ...rest,
    });
  }
}
