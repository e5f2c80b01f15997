/** What Kafka's tools rely on when they create and change topics, over raw connections. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import {
  ALTER_CONFIGS,
  CREATE_PARTITIONS,
  CREATE_TOPICS,
  DELETE_RECORDS,
  DELETE_TOPICS,
  DESCRIBE_CONFIGS,
  INCREMENTAL_ALTER_CONFIGS,
} from "../../src/protocols/kafka/messages/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import type { TestServer } from "../../src/clients/test-server/index.ts";
import { KafkaClient } from "../support/kafka-client.ts";

const TOPIC = 2;
const SET = 0;
const DELETE = 1;
const GROUPS = "__proglog_groups";

interface NewTopic {
  readonly partitions?: number;
  readonly factor?: number;
  readonly settings?: Readonly<Record<string, string | null>>;
}

describe("topics of Kafka's tools", () => {
  let server: TestServer;
  let client: KafkaClient;

  before(async () => {
    server = await startTestServer();
    client = await KafkaClient.open(server.kafka);
  });
  after(async () => {
    client[Symbol.dispose]();
    await server.close();
  });

  const create = async (name: string, more: NewTopic = {}): Promise<number> => {
    const { partitions: numPartitions = 1, factor: replicationFactor = 1, settings = {} } = more;
    const configs = Object.entries(settings).map(([key, value]) => ({ name: key, value }));
    const request = { topics: [{ name, numPartitions, replicationFactor, configs }] };
    const { topics } = await client.ask(CREATE_TOPICS, 5, request);
    return topics[0]?.errorCode ?? assert.fail("there is an answer");
  };

  const alter = async (name: string, settings: Record<string, string | null>): Promise<number> => {
    const configs = Object.entries(settings).map(([key, value]) => ({
      name: key,
      value,
      configOperation: value === null ? DELETE : SET,
    }));
    const resources = [{ resourceType: TOPIC, resourceName: name, configs }];
    const request = { resources, validateOnly: false };
    const { responses } = await client.ask(INCREMENTAL_ALTER_CONFIGS, 1, request);
    return responses[0]?.errorCode ?? assert.fail("there is an answer");
  };

  const describeSetting = async (topic: string, name: string, includeSynonyms = true) => {
    const resource = { resourceType: TOPIC, resourceName: topic, configurationKeys: [name] };
    const request = { resources: [resource], includeSynonyms };
    const { results } = await client.ask(DESCRIBE_CONFIGS, 4, request);
    return results[0]?.configs[0] ?? assert.fail(`${topic} has the setting ${name}`);
  };

  test("an existing topic is reported as such, whatever else is wrong with the request", async () => {
    // A program that creates its topics at each start ignores this error, and no other.
    assert.equal(await create("existing"), 0);
    assert.equal(await create("existing", { factor: 3 }), 36);
    assert.equal(await create("existing", { partitions: 0 }), 36);
    assert.equal(await create("existing", { settings: { unknown: "1" } }), 36);
    assert.equal(await create("default"), 36);
  });

  test("each wrong part of a new topic has Kafka's error", async () => {
    assert.equal(await create("a b"), 17);
    assert.equal(await create("wrong", { partitions: 0 }), 37);
    for (const factor of [0, 2, -2]) assert.equal(await create("wrong", { factor }), 38);
    const settings = [
      ...[{ "no.such.setting": "1" }, { "retention.ms": "7d" }, { "segment.ms": "7d" }],
      ...[{ "segment.bytes": "3000000000" }, { preallocate: "1" }, { "cleanup.policy": "none" }],
      ...[{ "errors.deadletterqueue.group.enable": "true" }, { "min.insync.replicas": "2" }],
      ...[{ "delete.retention.ms": "-1" }, { "min.cleanable.dirty.ratio": "2" }],
      { "min.compaction.lag.ms": "2", "max.compaction.lag.ms": "1" },
    ];
    for (const each of settings) {
      assert.equal(await create("wrong", { settings: each }), 40, JSON.stringify(each));
      assert.equal(await alter("existing", each), 40, JSON.stringify(each));
    }
    assert.equal(await create("right", { partitions: -1, factor: -1 }), 0);
  });

  test("a setting is shown with its default, before and after it is removed", async () => {
    assert.equal(await create("shown", { settings: { "segment.ms": "1000" } }), 0);
    const own = await describeSetting("shown", "segment.ms");
    assert.deepEqual([own.value, own.configSource], ["1000", 1]);
    const values = own.synonyms.map(({ value, source }) => [value, source]);
    assert.deepEqual(values, [
      ["1000", 1],
      ["604800000", 5],
    ]);
    assert.deepEqual((await describeSetting("shown", "segment.ms", false)).synonyms, []);
    assert.equal((await describeSetting("shown", "preallocate")).configSource, 5);
    assert.equal(await alter("shown", { "segment.ms": null }), 0);
    const removed = await describeSetting("shown", "segment.ms");
    assert.deepEqual([removed.value, removed.configSource], ["604800000", 5]);
  });

  test("tools do not see whether compaction is enabled, and their settings do not change it", async () => {
    const resource = { resourceType: TOPIC, resourceName: "state" };
    const stateAfterReplacing = async (): Promise<unknown> => {
      const shown = await client.ask(DESCRIBE_CONFIGS, 4, {
        resources: [{ ...resource, configurationKeys: null }],
      });
      const own = shown.results[0]?.configs.filter(({ configSource }) => configSource === 1) ?? [];
      const configs = own.map(({ name, value }) => ({ name, value }));
      assert.deepEqual(configs, [{ name: "cleanup.policy", value: "compact" }]);
      const request = { resources: [{ ...resource, configs }], validateOnly: false };
      assert.equal((await client.ask(ALTER_CONFIGS, 2, request)).responses[0]?.errorCode, 0);
      return (await server.client().describeTopic("state")).compaction;
    };
    assert.equal(await create("state", { settings: { "cleanup.policy": "compact" } }), 0);
    assert.equal(await stateAfterReplacing(), "enabled");
    for (const [value, state] of [
      [null, "disabled"],
      ["false", "disabled"],
      ["true", "enabled"],
    ] as const) {
      assert.equal(await alter("state", { "compaction.enabled": value }), 0);
      assert.equal(await stateAfterReplacing(), state);
    }
  });

  test("records of a compacted topic cannot be deleted", async () => {
    assert.equal(await create("compacted", { settings: { "cleanup.policy": "compact" } }), 0);
    assert.equal(await create("deleted"), 0);
    for (const topic of ["compacted", "deleted"]) {
      await server.client().topic(topic).produce({ value: "a" });
    }
    const deleteBefore = async (name: string, offset: number): Promise<number> => {
      const request = { topics: [{ name, partitions: [{ partitionIndex: 0, offset }] }] };
      const { topics } = await client.ask(DELETE_RECORDS, 2, { ...request, timeoutMs: 1_000 });
      return topics[0]?.partitions[0]?.errorCode ?? assert.fail("there is an answer");
    };
    assert.equal(await deleteBefore("compacted", -1), 44);
    assert.equal(await deleteBefore("deleted", 2), 1);
    assert.equal(await deleteBefore("deleted", -2), 1);
    assert.equal(await deleteBefore("deleted", -1), 0);
    assert.equal((await server.client().topic("compacted").offsets()).lowest, 0);
    assert.equal((await server.client().topic("deleted").offsets()).lowest, 1);
  });

  test("clients cannot change the topic of consumer groups", async () => {
    assert.equal(await create(GROUPS), 17);
    assert.equal(await alter(GROUPS, { "retention.ms": "1" }), 17);
    const replaced = { resourceType: TOPIC, resourceName: GROUPS, configs: [] };
    const request = { resources: [replaced], validateOnly: false };
    assert.equal((await client.ask(ALTER_CONFIGS, 2, request)).responses[0]?.errorCode, 17);
    const more = { topics: [{ name: GROUPS, count: 2 }], timeoutMs: 1_000, validateOnly: false };
    assert.equal((await client.ask(CREATE_PARTITIONS, 3, more)).results[0]?.errorCode, 17);
    const deleted = { topicNames: [GROUPS], timeoutMs: 1_000 };
    assert.equal((await client.ask(DELETE_TOPICS, 4, deleted)).responses[0]?.errorCode, 17);
  });
});
