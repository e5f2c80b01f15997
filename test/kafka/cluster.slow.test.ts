/** Kafka's clients in a cluster, where the leader coordinates all groups. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIST_GROUPS } from "../../src/protocols/kafka/messages/index.ts";
import { startCluster, until } from "../support/cluster.ts";
import { commitOffsets } from "../support/consumer-groups.ts";
import { KafkaClient } from "../support/kafka-client.ts";

test("tools can ask each server for its groups, and only the leader has some", async (t) => {
  const servers = await startCluster(t, 2, { settings: { kafkaPort: "auto" } });
  const leader = await servers.untilLed();
  const follower = servers.agents.find((agent) => agent !== leader) ?? assert.fail();
  await commitOffsets(leader.kafkaAddress ?? "", "readers", { topic: "default", committed: [0] });
  const ask = async ({ kafkaAddress = "" }: typeof leader): Promise<[number, string[]]> => {
    using client = await KafkaClient.open(kafkaAddress);
    const { errorCode, groups } = await client.ask(LIST_GROUPS, 4, { statesFilter: [] });
    return [errorCode, groups.map(({ groupId }) => groupId)];
  };
  assert.deepEqual(await ask(leader), [0, ["readers"]]);
  assert.deepEqual(await ask(follower), [0, []]);

  // Without a leader, an empty list would be wrong.
  await leader.close();
  await until(async () => (await ask(follower))[0] === 15, "the follower still has a leader");
});
