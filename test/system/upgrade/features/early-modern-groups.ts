import assert from "node:assert/strict";
import { GROUP_ERROR } from "../../../../src/groups/kafka/core/index.ts";
import { CONSUMER_GROUP_HEARTBEAT } from "../../../../src/protocols/kafka/messages/index.ts";
import { KafkaClient } from "../../../support/kafka-client.ts";
import type { ClusterProcesses } from "../../support/cluster.ts";
import type { Part, Scene } from "./feature.ts";

export function earlyModernGroups({ cluster }: Scene): Part {
  return {
    async afterUpgrade(_, rest) {
      if (rest.length > 0) await assertModernGroupsRefused(cluster);
    },
  };
}

/** While a server has 0.3.0, none accepts a member with `group.protocol=consumer`. */
async function assertModernGroupsRefused(cluster: ClusterProcesses): Promise<void> {
  const member = { groupId: "modern", memberId: "a", memberEpoch: 0, rebalanceTimeoutMs: 1_000 };
  const request = { ...member, subscribedTopicNames: [], topicPartitions: [] };
  for (const address of cluster.kafkaAddresses.split(",")) {
    using kafka = await KafkaClient.open(address);
    // 0.3.0 closes the connection.
    const answer = await kafka.ask(CONSUMER_GROUP_HEARTBEAT, 1, request).catch(() => undefined);
    assert.notEqual(answer?.errorCode, GROUP_ERROR.none);
  }
}
