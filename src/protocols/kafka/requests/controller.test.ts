import assert from "node:assert/strict";
import { test } from "node:test";
import { brokerId } from "../brokers.ts";
import { KafkaCall } from "../call.ts";
import { KnownClients } from "../known-clients.ts";
import { describeCluster } from "./cluster.ts";
import { afterElection } from "./controller.ts";
import { findCoordinator } from "./groups.ts";
import { metadata } from "./metadata.ts";

/** A request to the server `own`, whose wait has no end. */
function callWith(cluster: { leader: string }, arrivedAtMs = Infinity): KafkaCall {
  const names = ["dead", "next", "own"];
  const servers = () => names.map((id) => ({ id, isLeader: id === cluster.leader }));
  const isAlive = (name: string): boolean => name !== "dead";
  const services = {
    name: "own",
    topics: { servers: () => ({ servers: servers() }) },
    addressOf: (host: string) => ({ host, port: 1 }),
    availability: { isConnected: isAlive, isAvailable: isAlive, refresh: () => Promise.resolve() },
  };
  const ending = new AbortController().signal;
  const connection = { knownClients: new KnownClients() };
  const request = { version: 3, ending, memory: { arrivedAtMs }, connection };
  return new KafkaCall(services as never, {} as never, request as never);
}

async function controllersOf(call: KafkaCall): Promise<unknown[]> {
  const listed = await metadata({ topics: [] } as never, call);
  const described = await describeCluster({ endpointType: 1 } as never, call);
  return [listed.controllerId, described.controllerId];
}

for (const first of ["dead", "unknown"]) {
  test(`FindCoordinator and changes wait for the election while the leader is ${first}`, async () => {
    const cluster = { leader: first };
    const call = callWith(cluster);
    const found = findCoordinator({ key: "g", keyType: 0, coordinatorKeys: [] }, call);
    const changed = afterElection(() => Promise.resolve(cluster.leader))({ timeoutMs: 0 }, call);
    setImmediate(() => (cluster.leader = "next"));
    assert.deepEqual([(await found).nodeId, await changed], [brokerId("next"), "next"]);
  });

  test(`a server names itself as the controller while the leader is ${first}`, async () => {
    const cluster = { leader: first };
    assert.deepEqual(await controllersOf(callWith(cluster)), ["own", "own"].map(brokerId));
    cluster.leader = "next";
    assert.deepEqual(await controllersOf(callWith(cluster)), ["next", "next"].map(brokerId));
  });
}

test("a change waits no longer than its timeout", async () => {
  const cluster = { leader: "dead" };
  const change = afterElection(() => Promise.resolve(cluster.leader));
  const changed = change({ timeoutMs: 100 }, callWith(cluster, performance.now() - 101));
  setImmediate(() => (cluster.leader = "next"));
  assert.equal(await changed, "dead");
});
