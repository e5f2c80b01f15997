/** The loads for a queue. They run in the process of its client, and their handlers do nothing. */
import { setTimeout as sleep } from "node:timers/promises";
import { callsPerSecond } from "../../support/latencies.ts";
import { paced } from "../../support/pace.ts";
import type { Job, Queue, WorkOptions } from "./queue.ts";

export const KEYS = 10_000;
export const CONCURRENCY = 64;

export interface Backlog {
  readonly records: number;
  readonly keys: number;
}

export interface Enqueue {
  readonly records: number;
  /** The most calls at once. */
  readonly loops: number;
  readonly jobsPerCall: number;
}

export interface Drain extends WorkOptions {
  /** The worker stops after this time, or at the end of the backlog. */
  readonly seconds: number;
}

export interface Drained {
  readonly records: number;
  /** From the first handler to the acknowledgement of the last result. */
  readonly perSecond: number;
  /** The jobs that came after a later one of their key, or twice. */
  readonly misordered: number;
}

export interface Stream {
  readonly perSecond: number;
  readonly seconds: number;
}

const PADDING = "x".repeat(58);
const FILL_JOBS = 1_000;
/** For a new worker to connect. */
const WORKER_START_MS = 200;
const DELIVERY_MS_MAX = 20_000;

export class Loads {
  readonly #queue: Queue;
  readonly #latest = new Map<string, number>();
  #published = 0;
  #finished = 0;

  constructor(queue: Queue) {
    this.#queue = queue;
  }

  /** Replaces the jobs that were finished, so that each round begins with the same backlog. */
  async fill({ records, keys }: Backlog): Promise<void> {
    for (let missing = records + this.#finished - this.#published; missing > 0;) {
      const length = Math.min(missing, FILL_JOBS);
      await this.#queue.fill(
        Array.from({ length }, () => this.#nextJob(`key-${this.#published % keys}`)),
      );
      missing -= length;
    }
    await this.#queue.filled?.();
  }

  /** Jobs per second. */
  async enqueueWithIds({ records, loops, jobsPerCall }: Enqueue): Promise<number> {
    const publish = this.#queue.publishWithIds?.bind(this.#queue);
    if (publish === undefined) throw new Error("this queue has no job ids");
    const nextJob = (): Job => this.#nextJob(`key-${this.#published % KEYS}`);
    const call = (): Promise<unknown> => publish(Array.from({ length: jobsPerCall }, nextJob));
    return jobsPerCall * (await callsPerSecond(loops, records / jobsPerCall, call));
  }

  async drain(options: Drain): Promise<Drained> {
    let records = 0;
    let misordered = 0;
    let startMs = NaN;
    const begun = new Milestone();
    const ended = new Milestone();
    const stop = await this.#queue.work(({ key, number }) => {
      if (records++ === 0) {
        startMs = performance.now();
        begun.reach();
      }
      if (number <= (this.#latest.get(key) ?? -1)) misordered += 1;
      else this.#latest.set(key, number);
      if (++this.#finished === this.#published) ended.reach();
    }, options);
    if (!(await begun.within(DELIVERY_MS_MAX))) throw new Error("the worker gets no jobs");
    await ended.within(options.seconds * 1000);
    const endMs = await stop();
    return { records, misordered, perSecond: (records * 1000) / (endMs - startMs) };
  }

  /** Publishes one job after the other, so that client and server have compiled their code. */
  async warmUp(seconds: number): Promise<void> {
    await this.#timed(async (publish) => {
      const endMs = performance.now() + seconds * 1000;
      while (performance.now() < endMs) await publish(`key-${this.#published % KEYS}`);
    });
  }

  /** For each job, the milliseconds from the call that publishes it to the start of its handler. */
  stream({ perSecond, seconds }: Stream): Promise<number[]> {
    return this.#timed(async (publish) => {
      const calls: Promise<unknown>[] = [];
      await paced(perSecond, seconds, () => {
        calls.push(publish(`key-${this.#published % KEYS}`));
      });
      await Promise.all(calls);
    });
  }

  async #timed(
    publishAll: (publish: (key: string) => Promise<unknown>) => Promise<void>,
  ): Promise<number[]> {
    const sentAtMs = new Map<number, number>();
    const times: number[] = [];
    const delivered = new Milestone();
    let isPublished = false;
    const handle = ({ number }: Job): void => {
      const atMs = sentAtMs.get(number);
      if (atMs === undefined) return;
      times.push(performance.now() - atMs);
      sentAtMs.delete(number);
      if (isPublished && sentAtMs.size === 0) delivered.reach();
    };
    const stop = await this.#queue.work(handle, { concurrency: CONCURRENCY });
    await sleep(WORKER_START_MS);
    await publishAll((key) => {
      const job = this.#nextJob(key);
      sentAtMs.set(job.number, performance.now());
      return this.#queue.publish(job);
    });
    isPublished = true;
    if (sentAtMs.size > 0 && !(await delivered.within(DELIVERY_MS_MAX))) {
      throw new Error(`${sentAtMs.size} jobs have not reached the handler`);
    }
    await stop();
    return times;
  }

  #nextJob(key: string): Job {
    return { key, number: this.#published++, padding: PADDING };
  }
}

export class Milestone {
  reach!: () => void;
  readonly #reached = new Promise<boolean>((resolve) => (this.reach = () => resolve(true)));

  /** Resolves with whether it is reached in this time. */
  within(ms: number): Promise<boolean> {
    return Promise.race([this.#reached, sleep(ms, false)]);
  }
}
