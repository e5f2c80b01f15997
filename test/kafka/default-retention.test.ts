/** The server's default retention, as Kafka's tools see and reset it. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import * as kafka from "../../src/protocols/kafka/messages/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import type { TestServer } from "../../src/clients/test-server/index.ts";
import { KafkaClient } from "../support/kafka-client.ts";

type Settings = Readonly<Record<string, string>>;

const MS = "retention.ms";
const BYTES = "retention.bytes";
const POLICY = "cleanup.policy";
const DEFAULTS = { [MS]: "60000", [BYTES]: "4096" };
const TOPIC = 2;
const OF_TOPIC = 1;
const DELETE = 1;

const configsOf = (settings: Settings) =>
  Object.entries(settings).map(([name, value]) => ({ name, value }));

describe("the default retention", () => {
  let server: TestServer;
  let client: KafkaClient;
  let count = 0;

  before(async () => {
    const settings = { kafkaTopicRetentionMs: 60_000, kafkaTopicRetentionBytes: 4_096 };
    server = await startTestServer({ settings });
    client = await KafkaClient.open(server.kafka);
  });
  after(async () => {
    client[Symbol.dispose]();
    await server.close();
  });

  const create = async (settings: Settings): Promise<string> => {
    const name = `topic-${count++}`;
    const topic = { name, numPartitions: 1, replicationFactor: 1, configs: configsOf(settings) };
    await client.ask(kafka.CREATE_TOPICS, 7, { topics: [topic] });
    return name;
  };
  const replace = async (resourceName: string, settings: Settings): Promise<void> => {
    const resources = [{ resourceType: TOPIC, resourceName, configs: configsOf(settings) }];
    await client.ask(kafka.ALTER_CONFIGS, 2, { resources, validateOnly: false });
  };
  const reset = async (resourceName: string, ...names: string[]): Promise<void> => {
    const configs = names.map((name) => ({ name, value: null, configOperation: DELETE }));
    const resources = [{ resourceType: TOPIC, resourceName, configs }];
    await client.ask(kafka.INCREMENTAL_ALTER_CONFIGS, 1, { resources, validateOnly: false });
  };
  /** What a tool compares with its file. */
  const stated = async (resourceName: string): Promise<Settings> => {
    const resources = [{ resourceType: TOPIC, resourceName, configurationKeys: null }];
    const { results } = await client.ask(kafka.DESCRIBE_CONFIGS, 4, { resources });
    const own = results[0]?.configs.filter(({ configSource }) => configSource === OF_TOPIC);
    return Object.fromEntries((own ?? assert.fail()).map(({ name, value }) => [name, value ?? ""]));
  };
  const inForce = async (name: string): Promise<Settings> =>
    (await server.client().describeTopic(name)).settings;

  test("is not shown as a setting of the topic, unless a client states the same value", async () => {
    const name = await create({ [MS]: "60000" });
    assert.deepEqual([await stated(name), await inForce(name)], [{ [MS]: "60000" }, DEFAULTS]);
    await replace(name, { [BYTES]: "4096" });
    assert.deepEqual([await stated(name), await inForce(name)], [{ [BYTES]: "4096" }, DEFAULTS]);
    await client.ask(kafka.METADATA, 12, { topics: [{ name: "used" }] });
    assert.deepEqual([await stated("used"), await inForce("used")], [{}, DEFAULTS]);
    await server.client().changeTopic("used", { settings: { [MS]: "5" } });
    assert.deepEqual(await stated("used"), { [MS]: "5" });
  });

  test("is replaced by unlimited, which tools read back as -1", async () => {
    const name = await create({ [MS]: "unlimited" });
    assert.deepEqual(await stated(name), { [MS]: "-1" });
    await replace(name, { [MS]: "unlimited", [BYTES]: "unlimited" });
    assert.deepEqual(await inForce(name), { [MS]: "-1", [BYTES]: "-1" });
  });

  for (const [how, run] of Object.entries({
    AlterConfigs: (name: string) => replace(name, {}),
    IncrementalAlterConfigs: (name: string) => reset(name, MS, BYTES, POLICY),
  })) {
    test(`applies after a reset by ${how} only if it deletes no more`, async () => {
      const cases: readonly (readonly [before: Settings, after: Settings])[] = [
        [{}, DEFAULTS],
        [{ [MS]: "0", [BYTES]: "4095" }, DEFAULTS],
        [
          { [MS]: "60001", [BYTES]: "1" },
          { ...DEFAULTS, [MS]: "60001" },
        ],
        [{ [MS]: "-1", [BYTES]: "4097" }, { [BYTES]: "4097" }],
        [{ [BYTES]: "-2" }, { [MS]: "60000" }],
        [{ [POLICY]: "compact,delete", [MS]: "1" }, DEFAULTS],
        [{ [POLICY]: "compact", [MS]: "1" }, {}],
      ];
      for (const [settings, expected] of cases) {
        const name = await create(settings);
        // MirrorMaker repeats its resets.
        for (let round = 0; round < 2; round++) {
          await run(name);
          const found = [await inForce(name), await stated(name)];
          assert.deepEqual(found, [expected, {}], JSON.stringify(settings));
        }
      }
    });
  }

  test("does not begin to delete from a compacted topic whose policy is reset", async () => {
    const name = await create({ [POLICY]: "compact" });
    await replace(name, { [POLICY]: "compact" });
    assert.deepEqual(await inForce(name), { ...DEFAULTS, [POLICY]: "compact" });
    await reset(name, POLICY);
    assert.deepEqual(await inForce(name), {});

    const other = await create({ [POLICY]: "compact" });
    await replace(other, { [POLICY]: "compact,delete" });
    assert.deepEqual(await inForce(other), { [POLICY]: "compact,delete" });
  });
});
