/** The type checker runs these tests. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { HttpLog } from "../../src/clients/browser/index.ts";
import type {
  JobPosition,
  JobState,
  JobStatus,
  Topic,
  WholeTopic,
} from "../../src/clients/node/index.ts";

const JOB = { value: "job" };

interface Row extends JobStatus {
  readonly position: JobPosition;
}

async function uses(
  topic: Topic,
  whole: WholeTopic,
  web: HttpLog,
  state: JobState,
  jobId?: string,
): Promise<void> {
  const row: Row = { state, position: await topic.produce(JOB, { jobId }) };
  row.position.offset satisfies number;
  (await whole.produce(JOB, { jobId: 7, priority: "high" })).partition satisfies number;
  (await whole.typed<number>().produce(1, { jobId: 7, key: "k" })).partition satisfies number;
  (await web.produce(JOB, { jobId: "a" })).duplicate satisfies boolean;
  const { partition } = await topic.produce(JOB, { jobId });
  partition satisfies number | undefined;
  const delayed = await topic.produce(JOB, { jobId, delayMs: 1 });
  // @ts-expect-error A delayed job has no offset yet.
  delayed.offset satisfies number;

  const status = await topic.waitForJob("g", delayed);
  status satisfies JobStatus;
  status.error satisfies string | undefined;
  // @ts-expect-error Only a dead job has a letter.
  status.letterOffset satisfies number;
  if (status.state === "dead") status.letterOffset satisfies number;
  if (status.state === "retrying") status.nextAttemptAt satisfies Date;
  if (status.state === "active") status.attempts satisfies number;

  for await (const job of topic.typed<number>().jobs("g", { state: "dead" })) {
    job.letterOffset satisfies number;
    if (job.record.isValid) job.record.value satisfies number;
    await web.retryJob("g", job);
  }
  for await (const job of web.jobs("g", { state: "finished" })) job.offset satisfies number;
  // @ts-expect-error Cancelled jobs cannot be listed.
  web.jobs("g", { state: "cancelled" });
  const { record, priority } = await topic.typed<number>().jobState("g", delayed, { record: true });
  if (record?.isValid === true) record.value satisfies number;
  priority satisfies "high" | "normal" | "low" | undefined;
  await whole.reschedule({ jobId }, { delayMs: 0 });
  await web.cancel(delayed);
  const found = await whole.jobState("g", { offset: 0 }, { record: jobId === undefined });
  found.record?.text() satisfies string | undefined;
  const dead = await web.jobState("g", { jobId }, { record: true });
  if (dead.state === "dead") [dead.letterOffset, dead.record?.key] satisfies [number, unknown];
  // @ts-expect-error An id must be passed as { jobId }.
  await topic.cancelJob("g", "a");
}

test("checking a job's state narrows its type", () => assert.ok(uses));
