/** Erased records, as the clients of a server see them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import type { Topic } from "../../src/clients/node/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { runCli } from "../support/server.ts";

const NOTHING = { key: null, value: null, headers: [] };

/** The first records of a stream that waits for more, and the function that ends it. */
async function follow(topic: Topic, count: number): Promise<string[]> {
  const texts: string[] = [];
  for await (const { value } of topic.records({ from: 0, follow: true })) {
    texts.push(value === null ? "nothing" : Buffer.from(value).toString());
    if (texts.length === count) break;
  }
  return texts;
}

for (const name of ["default", "people"]) {
  test(`no reader gets the content of an erased record of ${name}`, async () => {
    await using server = await startTestServer();
    await using client = connect(server.address);
    const topic = name === "default" ? client : client.topic(name);
    if (name !== "default") {
      await using cluster = new ClusterClient(server.address);
      await cluster.ask("CreateTopic", { name, partitions: 1, settings: {} });
    }
    await using operator = new ClusterClient(server.address, { log: name });
    const headers = [{ key: "h", value: "1" }];
    for (const value of ["a", "secret", "c"]) await topic.produce({ key: "k", value, headers });
    const { timestampMs } = await topic.read(1);
    // A second stream that continues keeps the encoded records for others.
    const waiting = follow(topic, 4);
    waiting.catch(() => undefined);
    assert.deepEqual(await follow(topic, 3), ["a", "secret", "c"]);

    // A wrong field could mean another topic.
    const misnamed = { from: 1, topic: name };
    assert.throws(() => operator.ask("EraseRecords", misnamed), /"topic"/);
    await operator.ask("EraseRecords", { from: 1 });
    const { key, value, headers: left, timestampMs: time } = await topic.read(1);
    assert.deepEqual({ key, value, headers: left }, NOTHING);
    assert.equal(time, timestampMs);
    assert.deepEqual(await follow(topic, 3), ["a", "nothing", "c"]);
    for await (const batches of topic.batches()) {
      assert.ok(batches.every((batch) => !Buffer.from(batch).includes("secret")));
    }
    const path = `/v1/records?offset=1&limit=1&topic=${name}`;
    const answer = await fetch(`http://${server.address}${path}`);
    assert.match(await answer.text(), /"value":null/);

    await topic.produce({ value: "d" });
    assert.deepEqual(await waiting, ["a", "secret", "c", "d"]);
    assert.equal((await topic.offsets()).next, 4);

    // A range can begin with deleted records.
    await operator.ask("DeleteBefore", { offset: 2 });
    await operator.ask("EraseRecords", { from: 0, to: 3 });
    assert.equal((await topic.read(2)).value, null);
  });
}

test("only records that exist can be erased", async () => {
  await using server = await startTestServer();
  const erase = async (...words: string[]): Promise<string> =>
    (await runCli(["cluster", "erase", ...words, "--address", server.address])).stderr;
  assert.match(await erase("0"), /outside of the log/);
  assert.match(await erase("5", "5"), /no records from offset 5 up to but not including 5/);
  assert.match(await erase("0", "--topic", "people"), /no topic "people"/);
});
