import assert from "node:assert/strict";
import { test } from "node:test";
import { linkTestServer, type LinkedServer } from "#base";
import { adminPorts } from "./administration.ts";
import { Endpoint } from "./endpoint.ts";
import { prioritiesOf } from "./priorities.ts";

const ADDRESS = "http://127.0.0.1:1";

/** A client that has looked up the topic `jobs`. */
async function informedClient() {
  const topic = { settings: {}, partitions: [] };
  const endpoint = new Endpoint(ADDRESS, { fetch: () => Promise.resolve(Response.json(topic)) });
  const topics = prioritiesOf(endpoint);
  await topics.withPartition({ topic: "jobs" }, { priority: "normal" }, () => undefined);
  const isKnown = (): boolean => topics.known("jobs", "high") !== undefined;
  assert.ok(isKnown());
  return { endpoint, isKnown };
}

for (const method of ["CreateTopic", "DeleteTopic"] as const) {
  test(`${method} makes the client look up the topic's priorities again`, async () => {
    const { endpoint, isKnown } = await informedClient();
    await adminPorts(endpoint).call(method, { name: "jobs" }, undefined);
    assert.equal(isKnown(), false);
  });
}

test("a test server's reset clears the priorities, even if another cache has noticed it first", async (t) => {
  const server = { resets: 0 };
  t.after(linkTestServer(server as LinkedServer, [ADDRESS]));
  const { endpoint, isKnown } = await informedClient();
  endpoint.acknowledged({ topic: "jobs", partition: 0 }, { next: 1, topicEpoch: 0 });
  server.resets += 1;
  assert.deepEqual([endpoint.hasAppendedTo("jobs"), isKnown()], [false, false]);
});
