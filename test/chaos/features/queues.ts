/**
 * Each round opens a new `client.queue()`. In one kind of round, jobs fail, wait for a delay, die and are redriven. In
 * the other, `cancelAll` stops them.
 *
 * - queue-outcome: a job ends as its handler decides, and a redriven one succeeds.
 * - queue-data: the handler gets the job's id, data and priority.
 * - queue-counts: `counts` and `cancelAll` return the number of jobs.
 * - bulk-cancel: after `cancelAll`, the jobs are cancelled, and never run.
 * - redrive-rejected: a redrive is never rejected with `GROUP_IN_USE`.
 */
import { isDeepStrictEqual } from "node:util";
import { hasCode, PRIORITIES } from "../../../src/base/index.ts";
import type { JobCounts, Queue } from "../../../src/clients/node/index.ts";
import { perMinute } from "../minimums.ts";
import type { Part, Scene } from "./feature.ts";
import { endsOf, inNewQueues, watchExpiry, whileWorking, WORKER } from "./queue-rounds.ts";
import { persist } from "./rounds.ts";

const KINDS = ["plain", "flaky", "dying", "delayed"] as const;
const JOBS_PER_ROUND = 12;
const SHORT_DELAY_MS = 500;
/** Longer than any jump of a clock. */
const LONG_DELAY_MS = 7 * 24 * 3_600_000;
const NONE: JobCounts = { waiting: 0, delayed: 0, active: 0, retrying: 0, dead: 0 };
const FINISHED = "finished jobs of a queue";
const REDRIVEN = "redriven jobs of a queue";
const CANCELLED = "jobs cancelled in bulk";

export interface JobHistory {
  readonly kind: (typeof KINDS)[number];
  /** Its states before and after the redrive. */
  readonly ends: readonly string[];
  readonly isIntact: boolean;
  readonly hasSucceeded: boolean;
  readonly mayBeForgotten?: boolean;
}

/** The jobs in one state. */
export interface BulkHistory {
  /** The result of the last call of `cancelAll`. The earlier ones have failed. */
  readonly returned: number;
  readonly calls: number;
  readonly states: readonly (string | undefined)[];
  readonly hasRun: boolean;
  readonly mayBeForgotten?: boolean;
}

export function queues(scene: Scene): Part {
  const modest = (rate: number) => perMinute(rate, { atLeast: 0 });
  return {
    needs: { [FINISHED]: modest(3), [REDRIVEN]: modest(0.5), [CANCELLED]: modest(2) },
    async run() {
      await Promise.all([
        inNewQueues(scene, { prefix: "mails" }, runJobs),
        inNewQueues(scene, { prefix: "campaigns" }, cancelJobs),
      ]);
    },
  };
}

/** The dying jobs share a key, and half of the rounds redrive them one by one, latest first. */
async function runJobs(scene: Scene, queue: Queue<number>): Promise<void> {
  const { journal } = scene;
  const mayBeForgotten = watchExpiry(scene);
  const kindOf = (number: number) => KINDS[number % KINDS.length] ?? "plain";
  const jobs = newJobs().map((job) => ({
    ...job,
    key: kindOf(job.data) === "dying" ? "shared" : undefined,
    delayMs: kindOf(job.data) === "delayed" ? SHORT_DELAY_MS : undefined,
  }));
  const succeeded = new Set<number>();
  const damaged = new Set<string>();
  let isRepaired = false;
  await persist(scene, () => queue.addAll(jobs));
  const worker = queue.work(({ id, data, priority, attempt, reject }) => {
    if (jobs[data]?.id !== id || jobs[data].priority !== priority) damaged.add(id);
    if (kindOf(data) === "dying" && !isRepaired) reject();
    else if (kindOf(data) !== "plain" && attempt === 1) throw new Error("the first attempt fails");
    else succeeded.add(data);
  }, WORKER);
  const ends = await whileWorking(worker, async () => {
    const before = await endsOf(scene, queue, jobs);
    isRepaired = true;
    const dead = jobs.filter((_, at) => before[at] === "dead").reverse();
    if (journal.countOf(FINISHED) % (2 * JOBS_PER_ROUND) === 0) {
      for (const job of dead) await redrive(scene, () => queue.retry(job));
    } else {
      await redrive(scene, () => queue.retryAll());
    }
    journal.count(REDRIVEN, dead.length);
    return [before, await endsOf(scene, queue, jobs)];
  });
  for (const { id, data } of jobs) {
    const history: JobHistory = {
      ...{ kind: kindOf(data), ends: ends.map((states) => states[data] ?? "") },
      ...{ isIntact: !damaged.has(id), hasSucceeded: succeeded.has(data) },
      mayBeForgotten: mayBeForgotten(),
    };
    for (const rule of brokenJobRules(history)) {
      journal.violate(rule, `${queue.name}, ${id}: ${JSON.stringify(history)}`);
    }
  }
  journal.count(FINISHED, jobs.length);
  await checkCounts(scene, queue, NONE);
}

/** No worker runs before the cancellation, so the jobs cannot change their states. */
async function cancelJobs(scene: Scene, queue: Queue<number>): Promise<void> {
  const { journal } = scene;
  const mayBeForgotten = watchExpiry(scene);
  const jobs = newJobs().map((job) => ({
    ...job,
    delayMs: job.data % 4 === 0 ? LONG_DELAY_MS : undefined,
  }));
  const waiting = jobs.filter(({ delayMs }) => delayMs === undefined);
  const delayed = jobs.filter(({ delayMs }) => delayMs !== undefined);
  await persist(scene, () => queue.addAll(jobs));
  await checkCounts(scene, queue, { ...NONE, waiting: waiting.length, delayed: delayed.length });
  const cancel = async (state: "waiting" | "delayed", own: typeof jobs) => {
    let calls = 0;
    const returned = await persist(scene, () => {
      calls += 1;
      return queue.cancelAll({ state });
    });
    const found = await Promise.all(own.map((job) => persist(scene, () => queue.get(job))));
    return { own, returned, calls, states: found.map((job) => job?.state) };
  };
  const results = [await cancel("waiting", waiting), await cancel("delayed", delayed)];

  // This job comes after all others. It dies, unless a late attempt of `cancelAll` stops it.
  const last = { id: "last", data: jobs.length, priority: "low" } as const;
  const handled = new Set<number>();
  await persist(scene, () => queue.addAll([last]));
  const worker = queue.work(({ data, reject }) => {
    handled.add(data);
    reject();
  }, WORKER);
  await whileWorking(worker, () => endsOf(scene, queue, [last]));
  await persist(scene, () => queue.cancelAll({ state: "dead" }));
  await checkCounts(scene, queue, NONE);

  for (const { own, ...result } of results) {
    const history: BulkHistory = {
      ...result,
      hasRun: own.some(({ data }) => handled.has(data)),
      mayBeForgotten: mayBeForgotten(),
    };
    for (const rule of brokenBulkRules(history)) {
      journal.violate(rule, `${queue.name}: ${JSON.stringify(history)}`);
    }
  }
  journal.count(CANCELLED, jobs.length);
}

function newJobs() {
  return Array.from({ length: JOBS_PER_ROUND }, (_, data) => {
    return { id: `job-${data}`, data, priority: PRIORITIES[data % PRIORITIES.length] };
  });
}

function redrive(scene: Scene, call: () => Promise<unknown>): Promise<unknown> {
  return persist(scene, () => {
    return call().catch((error: unknown) => {
      if (hasCode(error, "GROUP_IN_USE")) {
        scene.journal.violate("redrive-rejected", error.message);
      }
      throw error;
    });
  });
}

async function checkCounts(scene: Scene, queue: Queue<number>, expected: JobCounts): Promise<void> {
  const counts = await persist(scene, () => queue.counts());
  if (isDeepStrictEqual({ ...counts }, expected)) return;
  const message = `${queue.name} has ${JSON.stringify(counts)}, not ${JSON.stringify(expected)}`;
  scene.journal.violate("queue-counts", message);
}

export function* brokenJobRules(history: JobHistory): Generator<string> {
  const { kind, isIntact, hasSucceeded, mayBeForgotten } = history;
  const ends = history.ends.map((end) => (mayBeForgotten && end === "unknown" ? "finished" : end));
  const expected = [kind === "dying" ? "dead" : "finished", "finished"];
  if (!hasSucceeded || !isDeepStrictEqual(ends, expected)) yield "queue-outcome";
  if (!isIntact) yield "queue-data";
}

export function* brokenBulkRules(history: BulkHistory): Generator<string> {
  const { returned, calls, hasRun, mayBeForgotten } = history;
  const states = history.states.map((state) => state ?? (mayBeForgotten && "cancelled"));
  if (hasRun || states.some((state) => state !== "cancelled")) yield "bulk-cancel";
  if (calls === 1 ? returned !== states.length : returned > states.length) yield "queue-counts";
}
