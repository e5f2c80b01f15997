import * as kafka from "../../../src/protocols/kafka/messages/index.ts";
import type { Interview } from "./interview.ts";
import { createTopic } from "./prepared.ts";

export async function askForPages(interview: Interview): Promise<void> {
  await createTopic(interview, "page-a", 3);
  await createTopic(interview, "page-b", 2);
  const topics = [{ name: "page-b" }, { name: "page-a" }, { name: "page-b" }];
  const at = (topicName: string, partitionIndex: number) => ({
    cursor: { topicName, partitionIndex },
  });
  for (const [title, fields] of Object.entries({
    "in one page": {},
    "up to the middle of a topic": { responsePartitionLimit: 2 },
    "up to the end of a topic": { responsePartitionLimit: 3 },
    "up to the end of the last topic": { responsePartitionLimit: 5 },
    "with a limit of 0": { responsePartitionLimit: 0 },
    "from a cursor": { responsePartitionLimit: 2, ...at("page-a", 2) },
    "from the second topic": at("page-b", 0),
    "from beyond a topic": at("page-a", 9),
    "from a negative partition": at("page-a", -1),
    "from another topic": at("other", 0),
    "of all topics": { topics: [], responsePartitionLimit: 3, ...at("page-a", 1) },
    "of unknown topics": { topics: [{ name: "unknown" }, { name: "a b" }] },
  })) {
    await interview.ask(`DescribeTopicPartitions ${title}`, kafka.DESCRIBE_TOPIC_PARTITIONS, 0, {
      topics,
      ...fields,
    });
  }
}

export async function askAsOperator(interview: Interview): Promise<void> {
  await createTopic(interview, "led", 1);
  const quorum = (topicName: string) => ({
    topics: [{ topicName, partitions: [{ partitionIndex: 0 }] }],
  });
  await interview.askInAll("DescribeQuorum of a topic", kafka.DESCRIBE_QUORUM, quorum("led"));
  await interview.keep("DescribeQuorum", async (client) => {
    const { topics, nodes } = await client.ask(
      kafka.DESCRIBE_QUORUM,
      2,
      quorum("__cluster_metadata"),
    );
    const { errorCode, leaderId, currentVoters, observers } = topics[0]?.partitions[0] ?? {};
    const areLeaders = currentVoters?.map(({ replicaId }) => replicaId === leaderId);
    return {
      errorCode,
      areLeaders,
      observers,
      hosts: nodes.map(({ listeners }) => listeners[0]?.host),
    };
  });

  const topicPartitions = [
    { topic: "led", partitions: [0, 1] },
    { topic: "unknown", partitions: [0] },
  ];
  await interview.askInAll("ElectLeaders", kafka.ELECT_LEADERS, { topicPartitions });
  const dirs = [{ path: "/absent", topics: [{ name: "led", partitions: [0] }] }];
  await interview.askInAll("AlterReplicaLogDirs", kafka.ALTER_REPLICA_LOG_DIRS, { dirs });

  for (const type of [16, 99]) {
    await interview.askInAll(`ListConfigResources of type ${type}`, kafka.LIST_CONFIG_RESOURCES, {
      resourceTypes: [type],
    });
  }

  const some = [{ name: "ann" }, { name: "bob" }, { name: "bob" }];
  for (const [title, users] of Object.entries({ all: null, some })) {
    await interview.ask(
      `DescribeUserScramCredentials of ${title}`,
      kafka.DESCRIBE_USER_SCRAM_CREDENTIALS,
      0,
      { users },
    );
  }
  const keys = {
    mechanism: 1,
    iterations: 4_096,
    salt: Buffer.alloc(16),
    saltedPassword: Buffer.alloc(32),
  };
  await interview.ask("AlterUserScramCredentials", kafka.ALTER_USER_SCRAM_CREDENTIALS, 0, {
    upsertions: [{ name: "ann", ...keys }],
  });
}
