/** Kafka's clients in a cluster, where the leader coordinates all groups. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { API_VERSIONS, LIST_GROUPS, METADATA } from "../../src/protocols/kafka/messages/index.ts";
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

test("Metadata leaves out a server that is down, unless there is no leader", async (t) => {
  const servers = await startCluster(t, 3, { settings: { kafkaPort: "auto" } });
  const leader = await servers.untilLed();
  const [second, third] = servers.agents.filter((agent) => agent !== leader);
  assert.ok(second !== undefined && third !== undefined);
  const all = [leader, second, third].map(({ kafkaAddress = "" }) => kafkaAddress);
  const untilListed = (
    expected: readonly string[],
    version = 13,
    { software = "", asksForOperations = false, correlationId = 1 } = {},
  ): Promise<void> =>
    until(async () => {
      using client = await KafkaClient.open(third.kafkaAddress ?? "");
      client.correlationId = correlationId;
      const [clientSoftwareName = "", clientSoftwareVersion = ""] = software.split(" ");
      const named = { clientSoftwareName, clientSoftwareVersion };
      if (software !== "") await client.ask(API_VERSIONS, 3, named).catch(() => undefined);
      const request = { topics: [], includeTopicAuthorizedOperations: asksForOperations };
      // A new leader closes its connections.
      const answer = await client.ask(METADATA, version, request).catch(() => undefined);
      const listed = answer?.brokers.map(({ host, port }) => `${host}:${port}`);
      return listed?.toSorted().join() === expected.toSorted().join();
    }, `the brokers are not ${expected.join()}`);
  await untilListed(all);
  await leader.close();
  await untilListed(all.slice(1));
  await untilListed(all.slice(1), 6);
  await untilListed(all.slice(1), 12, { software: "kgo 1.18.1" });
  await untilListed(all.slice(1), 12);
  // Platformatic 1.x crashes if its former coordinator is not listed. It names itself only on its first connection.
  const asksForOperations = true;
  await untilListed(all, 12, { asksForOperations });
  // So does franz-go 1.18, whose correlation ids begin at 0.
  await untilListed(all.slice(1), 12, { asksForOperations, correlationId: 0 });
  await untilListed(all.slice(1), 12, { asksForOperations, software: "platformatic-kafka 2.2.3" });
  await untilListed(all.slice(1), 12, { asksForOperations });
  await untilListed(all, 12, { asksForOperations, software: "platformatic-kafka 1.35.0" });
  await untilListed(all, 12, { asksForOperations });
  await second.close();
  await untilListed(all);

  // kafkajs would never try its next bootstrap server.
  using kafkajs = await KafkaClient.open(third.kafkaAddress ?? "");
  await assert.rejects(kafkajs.ask(API_VERSIONS, 2, {}));
  // The other servers might have a leader, and clients try them only if this one closes the connection.
  await until(async () => {
    using client = await KafkaClient.open(third.kafkaAddress ?? "");
    return (await client.ask(METADATA, 6, { topics: [] }).catch(() => undefined)) === undefined;
  }, "a server without a leader keeps its clients");

  // kafkajs sends no request when it reconnects to its bootstrap server, so only a closed port makes it try another.
  const isOpen = async (): Promise<boolean> => {
    using client = await KafkaClient.open(third.kafkaAddress ?? "").catch(() => undefined);
    return client !== undefined;
  };
  await until(async () => !(await isOpen()), "the port stays open without a leader");
  await servers.start(servers.agents.indexOf(second));
  await until(isOpen, "the port stays closed with a leader");
});
