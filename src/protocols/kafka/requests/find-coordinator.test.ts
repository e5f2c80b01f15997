import assert from "node:assert/strict";
import { test } from "node:test";
import { brokerId } from "../brokers.ts";
import { KafkaCall } from "../call.ts";
import { findCoordinator } from "./groups.ts";

for (const first of ["dead", "unknown"]) {
  test(`FindCoordinator waits for the election while the leader is ${first}`, async () => {
    let leader = first;
    const servers = () => ["dead", "next"].map((id) => ({ id, isLeader: id === leader }));
    const services = {
      topics: { servers: () => ({ servers: servers() }) },
      addressOf: (host: string) => ({ host, port: 1 }),
      isDown: (name: string) => name === "dead",
    };
    const request = { version: 3, ending: new AbortController().signal };
    const call = new KafkaCall(services as never, {} as never, request as never);
    const answer = findCoordinator({ key: "g", keyType: 0, coordinatorKeys: [] }, call);
    setImmediate(() => (leader = "next"));
    assert.equal((await answer).nodeId, brokerId("next"));
  });
}
