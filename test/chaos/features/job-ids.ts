/**
 * Two clients race to add each job, and repeat their calls until they are acknowledged. Some jobs are cancelled, a
 * worker finishes the others, and then each id is used again.
 *
 * - job-id-duplicate: while a job is unfinished, its id adds no other, and all calls return its position.
 * - job-id-blocked: the id of a job that has ended adds a new one.
 * - job-outcome: a cancelled job never runs, any other does, and `waitForJob` reports that.
 */
import { below, chance } from "../../../src/base/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { perMinute } from "../minimums.ts";
import { waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";
import { inNewTopics, persist } from "./rounds.ts";

const JOBS_PER_TOPIC = 12;
const SPREAD_MS = 3_000;
const WAIT_MS = 5_000;
/** Longer than an outage, because a call that was given up could add a job after the first one has ended. */
const CALL_MS = 120_000;
/** A call that took this long may have left an attempt behind, on a paused server. */
const SLOW_MS = 1_000;
/** The job must outlast that attempt, or the attempt would add a new job. This is longer than any pause. */
const STRAGGLER_MS = 8_000;
const WHOLE = { partition: "all" } as const;
const FINISHED = "finished jobs with an id";
const CANCELLED = "cancelled jobs with an id";

/** What the clients saw of one id. */
export interface JobHistory {
  /** The positions that the racing calls returned. */
  readonly raced: readonly string[];
  readonly isCancelled: boolean;
  readonly hasRun: boolean;
  readonly state: string;
  /** The position that the call after the job's end returned. */
  readonly reused: string;
  /** The positions of the records with the id. */
  readonly stored: readonly string[];
}

export function jobIds(scene: Scene): Part {
  return {
    needs: { [FINISHED]: perMinute(3, { atLeast: 0 }), [CANCELLED]: perMinute(1, { atLeast: 0 }) },
    async run() {
      await using first = scene.lab.client(CALL_MS, Infinity);
      await using second = scene.lab.client(CALL_MS, Infinity);
      await inNewTopics(scene, { prefix: "exports", partitions: 2 }, (_, name) =>
        checkTopic(scene, [first, second], name),
      );
    },
  };
}

async function checkTopic(
  scene: Scene,
  clients: readonly [Client, Client],
  name: string,
): Promise<void> {
  const { journal, signal } = scene;
  const random = scene.random();
  const [client] = clients;
  const topic = client.topic(name, WHOLE);
  const group = `${name}-workers`;
  const ids = Array.from({ length: JOBS_PER_TOPIC }, (_, at) => `job-${at}`);
  const add = async (by: Client, jobId: string) => {
    const beganMs = performance.now();
    const own = by.topic(name, WHOLE);
    const job = await persist(scene, () => own.produce({ value: jobId }, { jobId }));
    if (performance.now() - beganMs > SLOW_MS) await waitUnless(STRAGGLER_MS, signal);
    return job;
  };
  await persist(scene, () => client.createGroup(group, { topic: name }));

  const jobs = await Promise.all(
    ids.map(async (jobId) => {
      await waitUnless(below(random, SPREAD_MS), signal);
      const [job, same] = await Promise.all([add(clients[0], jobId), add(clients[1], jobId)]);
      await waitUnless(below(random, SPREAD_MS), signal);
      const raced = [job, same, await add(client, jobId)].map(positionOf);
      const isCancelled = chance(random, 0.3);
      if (isCancelled) await persist(scene, () => topic.cancelJob(group, job));
      return { jobId, job, raced, isCancelled };
    }),
  );

  const handled = new Set<string | undefined>();
  const consumer = topic.consumer(group, { onError: () => undefined });
  const states = await Promise.race([
    Promise.all(
      jobs.map(({ job }) =>
        persist(scene, () => topic.waitForJob(group, job, { timeoutMs: WAIT_MS })),
      ),
    ),
    consumer.run(({ jobId }) => void handled.add(jobId)).then(() => []),
  ]);
  await consumer.close({ timeoutMs: 0 }).catch(() => undefined);

  const reused = await Promise.all(ids.map((jobId) => add(client, jobId)));
  const stored = await persist(scene, async () => {
    const records = topic.records({ consistency: "linearizable" });
    const found = [];
    for await (const record of records) found.push(record);
    return found;
  });
  for (const [at, { jobId, raced, isCancelled }] of jobs.entries()) {
    const history: JobHistory = {
      ...{ raced, isCancelled, hasRun: handled.has(jobId), state: states[at]?.state ?? "" },
      reused: positionOf(reused[at]),
      stored: stored.filter((record) => record.text() === jobId).map(positionOf),
    };
    for (const rule of brokenRules(history)) {
      journal.violate(rule, `${name}, ${jobId}: ${JSON.stringify(history)}`);
    }
    journal.count(isCancelled ? CANCELLED : FINISHED);
  }
}

function positionOf(job?: {
  readonly partition?: number | undefined;
  readonly offset?: number | undefined;
}): string {
  return `${job?.partition}/${job?.offset}`;
}

export function* brokenRules(history: JobHistory): Generator<string> {
  const { raced, isCancelled, hasRun, state, reused, stored } = history;
  const returned = new Set([...raced, reused]);
  if (new Set(raced).size > 1 || stored.some((each) => !returned.has(each))) {
    yield "job-id-duplicate";
  }
  if ([...returned].some((each) => !stored.includes(each))) yield "S1";
  if (raced.includes(reused)) yield "job-id-blocked";
  if (hasRun === isCancelled || state !== (isCancelled ? "cancelled" : "finished")) {
    yield "job-outcome";
  }
}
