import {
  ALTER_CONFIGS,
  CREATE_ACLS,
  CREATE_PARTITIONS,
  CREATE_TOPICS,
  DELETE_ACLS,
  DELETE_RECORDS,
  DELETE_TOPICS,
  DESCRIBE_ACLS,
  DESCRIBE_CONFIGS,
  DESCRIBE_LOG_DIRS,
  INCREMENTAL_ALTER_CONFIGS,
  METADATA,
} from "../../../src/protocols/kafka/messages/index.ts";
import { deletion } from "./ask-records.ts";
import type { Interview } from "./interview.ts";
import { append, batchOf, createTopic, topicIdOf, UNKNOWN_TOPIC_ID } from "./prepared.ts";

const TOPIC = 2;
const BROKER = 4;
const UNKNOWN_RESOURCE = 99;
const UNKNOWN_BROKER = 77;

export async function askToCreateTopics(interview: Interview): Promise<void> {
  await createTopic(interview, "existing");
  const usual = { numPartitions: 1, replicationFactor: 1, assignments: [], configs: [] };
  const request = (topics: readonly object[], validateOnly = false): object => ({
    topics: topics.map((topic) => ({ ...usual, ...topic })),
    timeoutMs: 10_000,
    validateOnly,
  });
  const ask = (title: string, topic: object, validateOnly = false) =>
    interview.ask(`CreateTopics ${title}`, CREATE_TOPICS, 5, request([topic], validateOnly));
  await interview.askInAll(
    "CreateTopics that exist",
    CREATE_TOPICS,
    request([{ name: "existing" }]),
  );
  await ask("with an invalid name", { name: "a b" });
  await ask("without a name", { name: "" });
  await ask("with the name ..", { name: ".." });
  await ask("with a name of 250 characters", { name: "x".repeat(250) });
  await createTopic(interview, "with.dot");
  await ask("whose name differs only in . and _", { name: "with_dot" });
  const twice = request([{ name: "twice" }, { name: "twice" }]);
  await interview.ask("CreateTopics with one name twice", CREATE_TOPICS, 5, twice);
  for (const numPartitions of [-1, -2, 0]) {
    await ask(`with ${numPartitions} partitions`, { name: `parts${numPartitions}`, numPartitions });
  }
  for (const replicationFactor of [-1, -2, 0, 3]) {
    const name = `replicas${replicationFactor}`;
    await ask(`with ${replicationFactor} replicas`, { name, replicationFactor });
  }
  const valid = { name: "validated", numPartitions: 3 };
  await ask("only to validate", valid, true);
  await ask("only to validate an existing one", { name: "existing" }, true);
  await interview.ask("Metadata of a topic that was only validated", METADATA, 9, {
    topics: [{ name: "validated" }],
    allowAutoTopicCreation: false,
  });

  const settings: Readonly<Record<string, readonly [string, string | null]>> = {
    "an unknown setting": ["foo.bar", "1"],
    "a setting without a value": ["retention.ms", null],
    "a text for a number": ["retention.ms", "soon"],
    "a number below the lowest": ["retention.ms", "-2"],
    "an unknown policy": ["cleanup.policy", "keep"],
    "an unknown codec": ["compression.type", "rar"],
    "a text for a boolean": ["preallocate", "maybe"],
    "a setting that it stores": ["segment.ms", "3600000"],
  };
  for (const [at, [title, [name, value]]] of Object.entries(settings).entries()) {
    await ask(`with ${title}`, { name: `settings${at}`, configs: [{ name, value }] });
  }

  const byHand = { numPartitions: -1, replicationFactor: -1 };
  const replicas = (partitionIndex: number, ...brokerIds: readonly number[]): object => ({
    partitionIndex,
    brokerIds,
  });
  const assigned = (title: string, assignments: readonly object[], rest = {}) =>
    ask(`with ${title}`, { name: title.replaceAll(" ", "-"), ...byHand, assignments, ...rest });
  await assigned("an unknown broker", [replicas(0, UNKNOWN_BROKER)]);
  await assigned("no replica of a partition", [replicas(0)]);
  await assigned("partition 1 only", [replicas(1, await brokerOf(interview))]);
  await assigned("a replica on its broker", [replicas(0, await brokerOf(interview))]);
  const both = { numPartitions: 1, replicationFactor: 1 };
  await assigned("replicas and their number", [replicas(0, await brokerOf(interview))], both);
}

async function brokerOf(interview: Interview): Promise<number> {
  const { brokers } = await interview.prepare(METADATA, 9, { topics: [] });
  return brokers[0]?.nodeId ?? -1;
}

export async function askToChangeTopics(interview: Interview): Promise<void> {
  await createTopic(interview, "changing", 2);
  const more = (name: string, count: number, rest = {}): object => ({
    topics: [{ name, count, assignments: null }],
    timeoutMs: 10_000,
    validateOnly: false,
    ...rest,
  });
  const grow = (title: string, request: object) =>
    interview.ask(`CreatePartitions ${title}`, CREATE_PARTITIONS, 3, request);
  await interview.askInAll("CreatePartitions as now", CREATE_PARTITIONS, more("changing", 2));
  await grow("fewer than now", more("changing", 1));
  await grow("0", more("changing", 0));
  await grow("-1", more("changing", -1));
  await grow("of an unknown topic", more("unknown", 3));
  await grow("only to validate", more("changing", 3, { validateOnly: true }));
  await grow("one more", more("changing", 3));
  const twice = { name: "changing", count: 4, assignments: null };
  await grow("of one topic twice", more("changing", 4, { topics: [twice, twice] }));
  const on = (brokerIds: readonly number[]): object => {
    const topic = { name: "changing", count: 4, assignments: [{ brokerIds }] };
    return more("changing", 4, { topics: [topic] });
  };
  await grow("on an unknown broker", on([UNKNOWN_BROKER]));

  await createTopic(interview, "shortened");
  await append(interview, "shortened", batchOf(5));
  const shorten = (title: string, request: object) =>
    interview.ask(`DeleteRecords ${title}`, DELETE_RECORDS, 2, request);
  await interview.askInAll("DeleteRecords before 2", DELETE_RECORDS, deletion("shortened", 2));
  await shorten("before 1, which are deleted", deletion("shortened", 1));
  await shorten("beyond the end", deletion("shortened", 6));
  await shorten("before a negative offset", deletion("shortened", -2));
  await shorten("of an unknown topic", deletion("unknown", 0));
  await shorten("of an unknown partition", deletion("shortened", 0, 7));
  await shorten("up to the end", deletion("shortened", -1));

  const remove = (...topicNames: string[]): object => ({
    topicNames,
    topics: topicNames.map((name) => ({ name })),
    timeoutMs: 10_000,
  });
  await interview.askInAll("DeleteTopics that do not exist", DELETE_TOPICS, remove("unknown"));
  const askToRemove = (title: string, ...names: string[]) =>
    interview.ask(`DeleteTopics ${title}`, DELETE_TOPICS, 4, remove(...names));
  await askToRemove("with an invalid name", "a b");
  await createTopic(interview, "removed");
  await createTopic(interview, "removed-twice");
  await askToRemove("one", "removed");
  await askToRemove("one topic twice", "removed-twice", "removed-twice");

  const byId = (title: string, ...topics: readonly object[]) =>
    interview.ask(`DeleteTopics ${title}`, DELETE_TOPICS, 6, { topics, timeoutMs: 10_000 });
  const name = "removed-twice";
  const topicId = await topicIdOf(interview, name);
  await byId("without a topic");
  await byId("with an unknown id", { topicId: UNKNOWN_TOPIC_ID });
  await byId("with neither a name nor an id", {});
  await byId("with a name and an id", { name, topicId });
  await byId("one id twice", { topicId }, { topicId });
  await byId("one topic by its name and by its id", { name }, { topicId });
  await byId("by id", { topicId });
  await createTopic(interview, name);
  await byId("by the id of an earlier topic with its name", { topicId });
  await byId("by name", { name });
}

export async function askAboutSettings(interview: Interview): Promise<void> {
  const configs = [{ name: "retention.ms", value: "5000000" }];
  await createTopic(interview, "set", 1, configs);
  const configurationKeys = ["retention.ms", "cleanup.policy", "compression.type", "foo.bar"];
  const described = (resourceType: number, resourceName: string, rest = {}): object => ({
    resources: [{ resourceType, resourceName, configurationKeys, ...rest }],
  });
  const describe = (title: string, request: object) =>
    interview.ask(`DescribeConfigs ${title}`, DESCRIBE_CONFIGS, 4, request);
  await interview.askInAll("DescribeConfigs of a topic", DESCRIBE_CONFIGS, described(TOPIC, "set"));
  await describe("of an unknown topic", described(TOPIC, "unknown"));
  await describe("of a topic with an invalid name", described(TOPIC, "a b"));
  await describe("of an unknown kind", described(UNKNOWN_RESOURCE, "set"));
  await describe("of an unknown broker", described(BROKER, `${UNKNOWN_BROKER}`));
  await describe("of a broker whose name is no number", described(BROKER, "first"));
  await describe("without a setting", described(TOPIC, "set", { configurationKeys: [] }));

  const change = (
    resourceType: number,
    resourceName: string,
    settings: readonly object[],
    validateOnly = false,
  ): object => ({ resources: [{ resourceType, resourceName, configs: settings }], validateOnly });
  const set = { name: "retention.ms", value: "6000000", configOperation: 0 };
  const api = INCREMENTAL_ALTER_CONFIGS;
  const alter = (title: string, request: object) =>
    interview.ask(`IncrementalAlterConfigs ${title}`, api, 1, request);
  await interview.askInAll("IncrementalAlterConfigs", api, change(TOPIC, "set", [set]));
  await alter("of an unknown topic", change(TOPIC, "unknown", [set]));
  await alter("of an unknown kind", change(UNKNOWN_RESOURCE, "set", [set]));
  await alter("to an invalid value", change(TOPIC, "set", [{ ...set, value: "soon" }]));
  await alter("of an unknown setting", change(TOPIC, "set", [{ ...set, name: "foo.bar" }]));
  await alter("to null", change(TOPIC, "set", [{ ...set, value: null }]));
  await alter("of one setting twice", change(TOPIC, "set", [set, set]));
  const policy = { name: "cleanup.policy", value: "compact" };
  const [added, removed] = [2, 3].map((configOperation) => ({ ...policy, configOperation }));
  await alter("that adds to a list", change(TOPIC, "set", [{ ...added }]));
  await alter("that removes from a list", change(TOPIC, "set", [{ ...removed }]));
  await alter("that adds to a number", change(TOPIC, "set", [{ ...set, configOperation: 2 }]));
  await alter("with an unknown operation", change(TOPIC, "set", [{ ...set, configOperation: 9 }]));
  await alter("that deletes", change(TOPIC, "set", [{ ...set, value: null, configOperation: 1 }]));
  await alter("that only validates", change(TOPIC, "set", [set], true));

  const replacing = change(TOPIC, "set", [policy]);
  await interview.askInAll("AlterConfigs", ALTER_CONFIGS, replacing);
  const replace = (title: string, request: object) =>
    interview.ask(`AlterConfigs ${title}`, ALTER_CONFIGS, 2, request);
  await replace("of an unknown topic", change(TOPIC, "unknown", [policy]));
  await replace("to an invalid value", change(TOPIC, "set", [{ ...policy, value: "keep" }]));
}

/** Values in the forms that Kafka's types allow, and what a topic shows afterwards. */
export async function askAboutSpellings(interview: Interview): Promise<void> {
  const spellings: readonly (readonly [name: string, value: string])[] = [
    ["retention.ms", "9223372036854775807"],
    ["retention.ms", "9223372036854775808"],
    ["retention.ms", " +007 "],
    ["retention.ms", ""],
    ["retention.bytes", "-5"],
    ["max.message.bytes", "2147483647"],
    ["cleanup.policy", " compact , delete"],
    ["cleanup.policy", ""],
    ["message.timestamp.type", "LogAppendTime"],
    ["min.insync.replicas", "2"],
    ["preallocate", "TRUE"],
  ];
  for (const [at, [setting, value]] of spellings.entries()) {
    const configs = [{ name: setting, value }];
    const topics = [{ name: `spelled${at}`, numPartitions: 1, replicationFactor: 1, configs }];
    await interview.keep(`CreateTopics with ${setting}="${value}"`, async (client) => {
      const [topic] = (await client.ask(CREATE_TOPICS, 7, { topics })).topics;
      const shown = topic?.configs?.find(({ name }) => name === setting)?.value ?? null;
      return { errorCode: topic?.errorCode, shown };
    });
  }

  await createTopic(interview, "listed");
  const resource = { resourceType: TOPIC, resourceName: "listed" };
  const changes: readonly (readonly [operation: number, value: string, result: string])[] = [
    [2, "compact,delete", "delete,compact"],
    [3, "compact,delete", ""],
    [2, "compact", "compact"],
  ];
  for (const [configOperation, value, result] of changes) {
    const configs = [{ name: "cleanup.policy", value, configOperation }];
    const request = { resources: [{ ...resource, configs }], validateOnly: false };
    const title = `IncrementalAlterConfigs to the list "${result}"`;
    const answer = await interview.ask(title, INCREMENTAL_ALTER_CONFIGS, 1, request);
    if (answer?.responses[0]?.errorCode !== 0) continue;
    // Kafka's broker learns of the change some time after the answer.
    const shown = { resources: [{ ...resource, configurationKeys: ["cleanup.policy"] }] };
    await interview.until(DESCRIBE_CONFIGS, 4, shown, ({ results }) => {
      return results[0]?.configs[0]?.value === result;
    });
  }
}

export async function askAboutTools(interview: Interview): Promise<void> {
  await createTopic(interview, "sized", 2);
  const topics = [{ topic: "sized", partitions: [0, 1] }];
  await interview.askInAll("DescribeLogDirs", DESCRIBE_LOG_DIRS, { topics });
  const unknown = { topics: [{ topic: "unknown", partitions: [0] }] };
  await interview.ask("DescribeLogDirs of an unknown topic", DESCRIBE_LOG_DIRS, 4, unknown);

  const any = { resourceNameFilter: null, principalFilter: null, hostFilter: null };
  const filter = { resourceTypeFilter: 1, ...any, operation: 1, permissionType: 1 };
  await interview.askInAll("DescribeAcls", DESCRIBE_ACLS, filter);
  const rule = { resourceType: 2, resourceName: "a", principal: "User:a", host: "*" };
  const creations = [{ ...rule, operation: 3, permissionType: 3 }];
  await interview.askInAll("CreateAcls", CREATE_ACLS, { creations });
  await interview.askInAll("DeleteAcls", DELETE_ACLS, { filters: [filter] });
}
