/** The loads of one job at a time. They run in the process of the client, and their handlers do nothing. */
import { setTimeout as sleep } from "node:timers/promises";
import { seededRandom } from "../../../src/base/index.ts";
import { callsPerSecond } from "../../support/latencies.ts";
import { Milestone } from "./loads.ts";
import { type Job, PARKED_MS, type Queue, WAIT_MS_MAX } from "./queue.ts";

export interface Arrivals {
  readonly jobs: number;
  readonly perSecond: number;
  /** The same seed gives the same times. */
  readonly seed: number;
}

export interface Handling {
  readonly jobs: number;
  readonly concurrency: number;
}

/** The concurrency of the worker that waits for jobs. */
export const WORKER_CONCURRENCY = 10;
const PADDING = "x".repeat(64);
const FILL_JOBS = 500;

export class LoneLoads {
  readonly #queue: Queue;
  #published = 0;
  #onJob: (job: Job) => void = () => undefined;

  constructor(queue: Queue) {
    this.#queue = queue;
  }

  /** Starts the worker for `enqueueAndWait` and `arrive`, which runs until the process exits. */
  async startWorker(concurrency: number): Promise<void> {
    await this.#queue.work((job) => this.#onJob(job), { concurrency });
  }

  /** Jobs per second. */
  enqueue(jobs: number): Promise<number> {
    return callsPerSecond(1, jobs, () => this.#publish([this.#nextJob()]));
  }

  /** Jobs per second. They have no ids, and stay pending. */
  enqueueDelayed(jobs: number): Promise<number> {
    return callsPerSecond(1, jobs, () =>
      supported(this.#queue.publishDelayed?.({ ...this.#nextJob(), atMs: Date.now() + PARKED_MS })),
    );
  }

  /** Jobs per second. */
  enqueueAndWait(jobs: number): Promise<number> {
    return callsPerSecond(1, jobs, () => supported(this.#queue.publishAndWait?.(this.#nextJob())));
  }

  /** Adds the backlog for `handle`. */
  async fill(jobs: number): Promise<void> {
    for (let left = jobs; left > 0; left -= FILL_JOBS) {
      await this.#publish(Array.from({ length: Math.min(left, FILL_JOBS) }, () => this.#nextJob()));
    }
  }

  /** Jobs per second, from the first handler to the acknowledgement of the last result. */
  async handle({ jobs, concurrency }: Handling): Promise<number> {
    const ended = new Milestone();
    let handled = 0;
    let startMs = NaN;
    const onJob = (): void => {
      if (handled === 0) startMs = performance.now();
      if (++handled === jobs) ended.reach();
    };
    const stop = await this.#queue.work(onJob, { concurrency });
    if (!(await ended.within(WAIT_MS_MAX))) {
      throw new Error(`only ${handled} of ${jobs} jobs were handled`);
    }
    return (jobs * 1000) / ((await stop()) - startMs);
  }

  /**
   * For each job, the milliseconds from the call that enqueues it to the start of its handler. The times are random,
   * because evenly spaced jobs would either always or never meet a server's idle work.
   */
  async arrive({ jobs, perSecond, seed }: Arrivals): Promise<number[]> {
    const random = seededRandom(seed);
    const durationMs = (jobs * 1000) / perSecond;
    const offsetsMs = Float64Array.from(
      { length: jobs },
      () => (random.u32() / 2 ** 32) * durationMs,
    ).sort();
    const sentAtMs = new Map<number, number>();
    const times: number[] = [];
    const delivered = new Milestone();
    this.#onJob = ({ number }) => {
      const atMs = sentAtMs.get(number);
      if (atMs !== undefined && times.push(performance.now() - atMs) === jobs) delivered.reach();
      sentAtMs.delete(number);
    };
    const startMs = performance.now();
    const sleepUntil = (offsetMs: number): Promise<void> =>
      sleep(Math.max(0, startMs + offsetMs - performance.now()));
    await Promise.all(
      Array.from(offsetsMs, async (offsetMs) => {
        await sleepUntil(offsetMs);
        const job = this.#nextJob();
        sentAtMs.set(job.number, performance.now());
        await this.#publish([job]);
      }),
    );
    if (!(await delivered.within(WAIT_MS_MAX))) {
      throw new Error(`${sentAtMs.size} jobs have not reached the handler`);
    }
    await sleepUntil(durationMs);
    return times;
  }

  #publish(jobs: readonly Job[]): Promise<unknown> {
    return supported(this.#queue.publishWithIds?.(jobs));
  }

  #nextJob(): Job {
    return { key: "", number: this.#published++, padding: PADDING };
  }
}

function supported(call: Promise<unknown> | undefined): Promise<unknown> {
  return call ?? Promise.reject(new Error("the queue does not support this load"));
}
