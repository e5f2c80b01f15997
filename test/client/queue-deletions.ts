/** Deletes queues while their jobs die, retry and are scheduled. The server must keep serving another queue. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { Deferred } from "../../src/base/index.ts";
import type { Client } from "../../src/clients/node/index.ts";

const QUEUES_AT_ONCE = 40;
/** The leader sweeps once a second, and the deletions of a round are spread over more than that. */
const STAGGER_MS = 30;

/** Each round recreates the queues that the previous one has deleted. Resolves with the number of deletions. */
export async function deleteBusyQueues(client: Client, count: number): Promise<number> {
  const busy = await client.queue("busy");
  await busy.addAll(Array.from({ length: 20 }, (_, data) => ({ data })));
  const errors: unknown[] = [];
  // Its constant commits make the leader's background work wait.
  await using worker = busy.work((job) => job.postpone(0), {
    onError: (error) => errors.push(error),
  });
  let deletions = 0;
  while (deletions < count) {
    const length = Math.min(QUEUES_AT_ONCE, count - deletions);
    await Promise.all(Array.from({ length }, (_, at) => runAndDelete(client, at)));
    deletions += length;
  }
  await worker.close();
  assert.deepEqual(errors, []);
  const { waiting, delayed, active, retrying } = await busy.counts();
  assert.equal(waiting + delayed + active + retrying, 20);
  return deletions;
}

async function runAndDelete(client: Client, at: number): Promise<void> {
  const queue = await client.queue<string>(`import-${at}`);
  await queue.schedule("tick", "scheduled", { cron: "* * * * *", overlap: "skip" });
  await queue.add("delayed", { delayMs: at * STAGGER_MS });
  await queue.addAll([{ data: "retrying" }, { data: "dying" }]);
  await sleep(at * STAGGER_MS);
  const left = new Set(["retrying", "dying"]);
  const handled = new Deferred<void>();
  const worker = queue.work(
    (job) => {
      if (left.delete(job.data) && left.size === 0) handled.resolve();
      if (job.data === "retrying") throw new Error("the database is down");
      if (job.data === "dying") job.reject("the row is invalid");
    },
    { onError: () => undefined },
  );
  await handled.promise;
  await worker.close();
  await sleep((at % 4) * 20);
  await client.deleteTopic(queue.name);
}
