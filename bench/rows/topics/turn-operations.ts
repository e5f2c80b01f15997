/** The operations of `topics-turns.ts`. Each runs once, so its code is not optimized yet. */
import { setTimeout as sleep } from "node:timers/promises";
import { retentionIntervalMs, segmentBytesMax } from "../../../src/base/limits.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import * as apis from "../../../src/protocols/kafka/messages/index.ts";
import { Child } from "../../processes/child.ts";
import { Crowd } from "../../support/crowd.ts";
import type { KafkaSocket } from "../../support/kafka-socket.ts";
import { metricAt } from "../../support/servers.ts";
import type { AgentServer } from "../../support/servers.ts";
import { createTopics, topicName } from "../../support/topics.ts";

export const TOPICS = 99_000;
/** The number of new topics, and of group members. */
const BURST = 1_000;
const TOPIC_RESOURCE = 2;
const FILLER = Buffer.alloc(512 * 1024);

interface Lab {
  readonly leader: AgentServer;
  readonly client: Client;
  /** A connection to the leader. */
  readonly kafka: KafkaSocket;
  /** Runs the part of the operation that is measured. */
  readonly timed: (work: () => Promise<unknown>) => Promise<void>;
}

export interface Operation {
  readonly name: string;
  readonly note: string;
  run(lab: Lab): Promise<void>;
}

const ALL = Array.from({ length: TOPICS }, (_, n) => topicName(n));
const NEW = Array.from({ length: BURST }, (_, n) => `new-${n}`);

export const OPERATIONS: readonly Operation[] = [
  {
    name: "creating all topics by appends",
    note: "one client.producer() sends a record to each",
    run: ({ leader, timed }) => timed(() => createTopics(leader.address, TOPICS)),
  },
  {
    name: "segment roll",
    note: "the segment has a batch of each topic, and a change of settings",
    async run({ leader, client, timed }) {
      await client.changeTopic(topicName(0), { retention: { ms: 86_400_000 } });
      const segments = await metricAt(leader.address, "log_segments");
      await timed(async () => {
        for (let bytes = 0; bytes < segmentBytesMax; bytes += FILLER.length) {
          await client.topic(topicName(0)).produce({ value: FILLER });
        }
      });
      if ((await metricAt(leader.address, "log_segments")) === segments) throw new Error("no roll");
    },
  },
  {
    name: `CreateTopics for ${BURST} topics`,
    note: "one Kafka request",
    async run({ kafka, timed }) {
      await timed(() => createByKafka(kafka));
      await deleteByKafka(kafka);
    },
  },
  {
    name: `${BURST} calls of createTopic()`,
    note: "concurrent calls of one client",
    async run({ client, kafka, timed }) {
      await timed(() => Promise.all(NEW.map((name) => client.createTopic(name))));
      await deleteByKafka(kafka);
    },
  },
  {
    name: "ListOffsets for all topics",
    note: "one request for the ends, and one for the starts",
    run: ({ kafka, timed }) =>
      timed(async () => {
        for (const timestamp of [-1, -2]) {
          const partitions = [{ partitionIndex: 0, timestamp }];
          const request = { topics: ALL.map((name) => ({ name, partitions })) };
          const { topics } = await kafka.ask(apis.LIST_OFFSETS, 7, request);
          checkAll(
            TOPICS,
            topics.flatMap((topic) => topic.partitions),
          );
        }
      }),
  },
  {
    name: "Metadata for all topics",
    note: "without names, and with all names",
    run: ({ kafka, timed }) =>
      timed(async () => {
        await kafka.ask(apis.METADATA, 12, { topics: null });
        const { topics } = await kafka.ask(apis.METADATA, 12, {
          topics: ALL.map((name) => ({ name })),
          allowAutoTopicCreation: false,
        });
        checkAll(TOPICS, topics);
      }),
  },
  {
    name: "Kafka's tools",
    note: `DescribeLogDirs, DescribeTopicPartitions, ListConfigResources and OffsetFetch for all topics, and DescribeConfigs for ${BURST}`,
    run: ({ kafka, timed }) =>
      timed(async () => {
        await kafka.ask(apis.DESCRIBE_LOG_DIRS, 4, { topics: null });
        await kafka.ask(apis.DESCRIBE_TOPIC_PARTITIONS, 0, { topics: [] });
        await kafka.ask(apis.LIST_CONFIG_RESOURCES, 1, { resourceTypes: [] });
        const topics = ALL.map((name) => ({ name, partitionIndexes: [0] }));
        await kafka.ask(apis.OFFSET_FETCH, 8, { groups: [{ groupId: "absent", topics }] });
        const resources = ALL.slice(0, BURST).map((resourceName) => ({
          resourceType: TOPIC_RESOURCE,
          resourceName,
          configurationKeys: null,
        }));
        checkAll(BURST, (await kafka.ask(apis.DESCRIBE_CONFIGS, 4, { resources })).results);
      }),
  },
  {
    name: "monitoring",
    note: "metrics, status, groups, and the first page of topics by name and by size",
    run: ({ leader, timed }) =>
      timed(async () => {
        const lists = ["groups", "topics", "topics/totals", "topics/totals?sort=size"];
        for (const path of ["metrics", "v1/status", ...lists.map((list) => `v1/${list}`)]) {
          const response = await fetch(`http://${leader.address}/${path}`);
          const text = await response.text();
          if (!response.ok) throw new Error(`${path}: ${text}`);
        }
      }),
  },
  {
    name: `DeleteTopics for ${BURST} topics`,
    note: "one Kafka request",
    async run({ kafka, timed }) {
      await createByKafka(kafka);
      await timed(() => deleteByKafka(kafka));
    },
  },
  {
    name: "retention",
    note: `two passes, which remove the records of ${BURST} topics`,
    async run({ client, kafka, timed }) {
      await createByKafka(kafka, [{ name: "retention.ms", value: "1000" }]);
      await Promise.all(NEW.map((name) => client.topic(name).produce({ value: "expires" })));
      await timed(() => sleep(2 * retentionIntervalMs));
      await deleteByKafka(kafka);
    },
  },
  // The last operation, because the groups' internal topic leaves no room for the new topics of the others.
  {
    name: `commits of ${BURST} members`,
    note: "one group; all members commit at once on their own connections, five times",
    async run({ leader, timed }) {
      await using members = await Child.start("group-members-process");
      const address = await leader.kafkaAddress();
      const crowd = await Crowd.open(members, "large", { address, members: BURST, groups: 1 });
      await crowd.createTopic(BURST);
      await crowd.join();
      await timed(async () => {
        for (let round = 0; round < 5; round++) await crowd.flood("commit", BURST);
      });
    },
  },
];

async function createByKafka(
  kafka: KafkaSocket,
  configs: readonly { name: string; value: string }[] = [],
): Promise<void> {
  const topics = NEW.map((name) => ({ name, numPartitions: 1, replicationFactor: -1, configs }));
  checkAll(BURST, (await kafka.ask(apis.CREATE_TOPICS, 7, { topics })).topics);
}

async function deleteByKafka(kafka: KafkaSocket): Promise<void> {
  checkAll(
    BURST,
    (await kafka.ask(apis.DELETE_TOPICS, 5, { topicNames: NEW, timeoutMs: 60_000 })).responses,
  );
}

function checkAll(count: number, results: readonly { readonly errorCode: number }[]): void {
  const failed = results.find(({ errorCode }) => errorCode !== 0);
  if (failed !== undefined) throw new Error(`a request failed: ${JSON.stringify(failed)}`);
  if (results.length !== count) throw new Error(`${results.length} results instead of ${count}`);
}
