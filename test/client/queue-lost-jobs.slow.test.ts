import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestServer } from "../../src/clients/test-server/index.ts";

test("a dead job without a letter can be neither discarded nor retried, and changes no other job", async () => {
  await using server = await startTestServer();
  const client = server.client();
  const queue = await client.queue("mail");
  await using _worker = queue.work((job) => job.reject(job.id), { onError() {} });
  await queue.wait(await queue.add(1, { id: "first", priority: "high" }));
  await client.deleteTopic("mail.mail-workers.dead");
  const check = async (): Promise<void> => {
    const { state, error } = await queue.wait("first");
    assert.deepEqual([state, error], ["dead", undefined]);
    assert.deepEqual([await queue.cancel("first"), await queue.retry("first")], [false, false]);
  };
  await check();

  // This job and its letter have the same offsets as the first job and its letter.
  await queue.wait(await queue.add(2, { id: "second" }));
  await check();
  assert.equal((await queue.counts()).dead, 1);
});

test("a job whose record was deleted is cancelled with a reason", async () => {
  await using server = await startTestServer();
  const client = server.client();
  const queue = await client.queue("mail");
  await queue.add(1, { id: "job" });
  await client.truncateTopic("mail");
  for (const job of [await queue.get("job"), await queue.wait("job")]) {
    assert.equal(job?.state, "cancelled");
    assert.match(job.error ?? "", /deleted/);
  }
  assert.deepEqual([await queue.cancel("job"), await queue.retry("job")], [false, false]);
});

test("a queue's group announces no expiry of its dead letters, because deleting it keeps them", async () => {
  await using server = await startTestServer();
  const client = server.client();
  const queue = await client.queue("mail");
  await using _worker = queue.work((job) => job.reject(), { onError() {} });
  await queue.wait(await queue.add(1));
  const { topics } = await client.describeGroup(queue.group);
  assert.deepEqual(
    topics.map(({ deadKeptMs }) => deadKeptMs),
    [undefined],
  );
});
