/**
 * Jobs that the release has left in every state keep their states and ids. One queue stays untouched until the
 * load has ended. In another, this version changes jobs right after their migration.
 */
import assert from "node:assert/strict";
import type { Client, JobReference } from "../../../../src/clients/node/index.ts";
import { until } from "../../kafka/tools/until.ts";
import { retryOnRelease } from "../upgrade.ts";
import type { Part, Scene } from "./feature.ts";

const GROUP = "couriers";
const HOUR_MS = 3_600_000;
const WORKER = {
  backoff: { delayMsMin: HOUR_MS, delayMsMax: HOUR_MS },
  onError: () => undefined,
};
/** The ids of the jobs, and their states as the release leaves them. */
const LEFT = {
  finished: "finished",
  retrying: "retrying",
  postponed: "waiting",
  dead: "dead",
  "dead too": "dead",
  "dead last": "dead",
  redriven: "waiting",
  waiting: "waiting",
  delayed: "waiting",
};
const COUNTS = { waiting: 2, delayed: 2, active: 0, retrying: 1, dead: 3 };

type JobId = keyof typeof LEFT;

const IDS = Object.keys(LEFT) as JobId[];

/** A topic with one job for each id, and the states that they must have. */
class Queue {
  readonly states: Record<JobId, string> = { ...LEFT };
  /** The jobs whose next attempt is in the future. */
  readonly asleep = new Set<JobId>(["retrying", "postponed", "delayed"]);
  readonly topic: ReturnType<Client["topic"]>;
  readonly #scene: Scene;
  readonly #results = new Map<JobId, JobReference>();

  constructor(scene: Scene, name: string) {
    this.#scene = scene;
    this.topic = scene.client.topic(name, { create: true });
  }

  async fill(): Promise<void> {
    const { topic } = this;
    const add = async (jobId: JobId, options = {}): Promise<void> => {
      // The leader may not know the versions of all servers yet.
      const result = await until("a jobId is accepted", () =>
        topic.produce({ key: jobId, value: jobId }, { jobId, ...options }),
      );
      this.#results.set(jobId, result);
    };
    for (const jobId of IDS.slice(0, -2)) await add(jobId);
    const consumer = topic.consumer(GROUP, WORKER);
    const running = consumer.run((job) => {
      if (job.jobId === "retrying") throw new Error("it has failed");
      if (job.jobId === "postponed") job.postpone(HOUR_MS);
      else if (job.jobId !== "finished") job.reject("it is bad");
    });
    await topic.waitForJob(GROUP, { jobId: "redriven" }, { timeoutMs: 60_000 });
    await consumer.close();
    await running;
    for (const jobId of IDS.filter((each) => LEFT[each] === "dead")) {
      await topic.waitForJob(GROUP, { jobId }, { timeoutMs: 60_000 });
    }
    assert.ok(await topic.retryJob(GROUP, { jobId: "redriven" }));
    await add("waiting");
    await add("delayed", { delayMs: 24 * HOUR_MS });
  }

  /** Looks each job up by its id and by its receipt. */
  async assertStates(client: Client): Promise<void> {
    const topic = client.topic(this.topic.name);
    for (const [jobId, result] of this.#results) {
      for (const job of [{ jobId }, result]) {
        const status = await retryOnRelease(this.#scene.cluster, () => topic.jobState(GROUP, job));
        const { state, nextAttemptAt } = status;
        const what = `${jobId} of ${this.topic.name}`;
        assert.equal(state, this.states[jobId], what);
        if (state !== "cancelled") assert.equal(status.jobId, jobId, what);
        assert.equal(nextAttemptAt !== undefined, this.asleep.has(jobId), what);
      }
    }
  }

  /** Each unfinished job holds its id. */
  async assertHeld(): Promise<void> {
    for (const [jobId, { receipt }] of this.#results) {
      if (!["waiting", "retrying"].includes(this.states[jobId])) continue;
      const again = await retryOnRelease(this.#scene.cluster, () =>
        this.topic.produce({ value: "again" }, { jobId }),
      );
      assert.deepEqual([again.duplicate, again.receipt], [true, receipt], jobId);
    }
  }

  /** The counts, records and pages show the jobs as the release has left them. */
  async assertReadable(): Promise<void> {
    const { topic } = this;
    assert.deepEqual(await topic.jobCounts(GROUP), COUNTS);
    for (const jobId of IDS) {
      const { record } = await topic.jobState(GROUP, { jobId }, { record: true });
      assert.equal(record?.text(), jobId);
    }
    const { value: finished } = await topic.jobs(GROUP, { state: "finished" }).next();
    assert.equal(finished?.jobId, "finished");
  }

  /** Runs a worker until these jobs have finished. Resolves with the ids of all that it has handled. */
  async finish(ids: readonly JobId[]): Promise<string[]> {
    const handled: string[] = [];
    const consumer = this.topic.consumer(GROUP, WORKER);
    const running = consumer.run((job) => void handled.push(job.text()), { concurrency: 1 });
    for (const jobId of ids) {
      await this.topic.waitForJob(GROUP, { jobId }, { timeoutMs: 60_000 });
      this.states[jobId] = "finished";
      this.asleep.delete(jobId);
    }
    await consumer.close();
    await running;
    return handled;
  }
}

export async function jobLives(scene: Scene): Promise<Part> {
  const { client } = scene;
  const kept = new Queue(scene, "parcels-kept");
  const changed = new Queue(scene, "parcels-changed");
  const compare = async (own: Client): Promise<void> => {
    for (const queue of [kept, changed]) await queue.assertStates(own);
  };
  const check = async (): Promise<void> => {
    await compare(client);
    for (const queue of [kept, changed]) await queue.assertHeld();
  };
  for (const queue of [kept, changed]) await queue.fill();
  await check();
  return {
    async afterUpgrade(_, rest) {
      await check();
      if (rest.length > 0) return;
      await kept.assertReadable();
      await changeJobs(client, changed);
      await check();
    },
    afterReturn: check,
    async atEnd() {
      const redriven = ["dead", "dead too", "postponed"] as const;
      assert.deepEqual((await changed.finish(redriven)).sort(), redriven);
      await check();
      await kept.assertReadable();
      for (const jobId of ["dead", "retrying", "postponed"]) {
        assert.ok(await kept.topic.retryJob(GROUP, { jobId }), jobId);
      }
      assert.ok(await kept.topic.reschedule({ jobId: "delayed" }, { delayMs: 0 }));
      const ids = ["dead", "delayed", "postponed", "redriven", "retrying", "waiting"] as const;
      assert.deepEqual((await kept.finish(ids)).sort(), ids);
    },
    compare,
  };
}

/** Leaves two separate redrives and a job that is due, and stops all other jobs. */
async function changeJobs(client: Client, queue: Queue): Promise<void> {
  const { topic, states } = queue;
  assert.equal(await topic.cancelJobs(GROUP, { state: "waiting" }), 2);
  assert.equal(await topic.cancelJobs(GROUP, { state: "retrying" }), 1);
  assert.ok(await topic.retryJob(GROUP, { jobId: "dead too" }));
  assert.ok(await topic.reschedule({ jobId: "delayed" }, { delayMs: HOUR_MS }));
  await topic.produce({ value: "withdrawn" }, { jobId: "withdrawn", delayMs: HOUR_MS });
  assert.ok(await topic.tryCancel({ jobId: "withdrawn" }));
  const { letterOffset: from = 0 } = await topic.jobState(GROUP, { jobId: "dead" });
  await client.changeGroup(GROUP, { topic: topic.name, redrive: [{ from, to: from + 1 }] });
  assert.equal(await topic.cancelJobs(GROUP, { state: "dead" }), 1);
  assert.ok(await topic.retryJob(GROUP, { jobId: "postponed" }));
  assert.equal(await topic.cancelJobs(GROUP, { state: "delayed" }), 1);
  for (const jobId of ["waiting", "redriven", "retrying", "delayed"] as const) {
    states[jobId] = "cancelled";
  }
  queue.asleep.clear();
  states.dead = states["dead too"] = "waiting";
}
