/** A worker without `follow` ends only after it has handled the records that its own handlers have added. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestServer } from "../../src/clients/test-server/index.ts";

for (const concurrency of [1, 10]) {
  test(`with concurrency ${concurrency}, a worker without follow runs a chain of jobs to its end`, async () => {
    await using server = await startTestServer();
    const queue = await server.client().queue<number>("chain");
    await queue.add(1);
    const seen: number[] = [];
    await queue.work(
      (job) => {
        seen.push(job.data);
        if (job.data < 5) job.add(queue, job.data + 1);
      },
      { follow: false, concurrency },
    ).done;
    assert.deepEqual(seen, [1, 2, 3, 4, 5]);
  });
}
