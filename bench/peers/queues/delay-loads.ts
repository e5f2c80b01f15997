/** The loads of delayed jobs. They run in the process of the client. */
import { callsPerSecond } from "../../support/latencies.ts";
import { paced } from "../../support/pace.ts";
import { rateOf } from "../../support/statistics.ts";
import { CONCURRENCY, KEYS, Milestone } from "./loads.ts";
import type { DelayedJob, Queue } from "./queue.ts";

export interface Wave {
  readonly records: number;
  /** Above 1: each is one of so many jobs, of which the others stay pending, and their order is random. */
  readonly among: number;
}

const DAY_MS = 86_400_000;
const PADDING = "x".repeat(37);
const FILL_JOBS = 1_000;
/** The jobs of a wave are due within this time, which is less than any system needs for them. */
const WAVE_MS = 100;
/** A wave is due after this multiple of the expected time for its appends, and a second. */
const FILL_MARGIN = 2;
const DELIVERY_MS_MAX = 120_000;

export class DelayLoads {
  readonly #queue: Queue;
  #published = 0;
  #scheduledPerSecond = NaN;
  #parkedPerSecond = NaN;

  constructor(queue: Queue) {
    this.#queue = queue;
  }

  /** Calls per second. */
  async schedule({ loops, calls }: { loops: number; calls: number }): Promise<number> {
    this.#scheduledPerSecond = await callsPerSecond(loops, calls, () =>
      this.#publish(this.#jobAt(farAway())),
    );
    return this.#scheduledPerSecond;
  }

  /** Adds jobs that stay pending. */
  async park(records: number): Promise<void> {
    this.#parkedPerSecond = await rateOf(records, () => this.#fill(records, farAway));
  }

  /** Jobs per second, from the first due time to the last handler. Call `schedule` and `park` before. */
  async release({ records, among }: Wave): Promise<number> {
    const fillMs =
      1_000 * records * (1 / this.#scheduledPerSecond + (among - 1) / this.#parkedPerSecond);
    const dueMs = Math.ceil(Date.now() + FILL_MARGIN * fillMs + 1_000);
    const timeOf = (n: number): number => {
      const place = among === 1 ? n / records : Math.random();
      return n % among === 0 ? dueMs + Math.floor(place * WAVE_MS) : farAway();
    };
    const perSecond = await rateOf(records, () => this.#fill(records * among, timeOf));
    if (among === 1) this.#scheduledPerSecond = perSecond;
    const { endMs } = await this.#handle(records, () => {
      if (Date.now() > dueMs) {
        throw new Error("jobs were due before all were appended: use an idle machine");
      }
      return Promise.resolve();
    });
    return (1_000 * records) / (endMs - dueMs);
  }

  /** For each job, the milliseconds from its due time to its handler. */
  async lateness({
    perSecond,
    seconds,
  }: {
    perSecond: number;
    seconds: number;
  }): Promise<number[]> {
    const { times } = await this.#handle(perSecond * seconds, async () => {
      const calls: Promise<unknown>[] = [];
      await paced(perSecond, seconds, () =>
        calls.push(this.#publish(this.#jobAt(Date.now() + 1_000))),
      );
      await Promise.all(calls);
    });
    return times;
  }

  async #handle(
    records: number,
    publish: () => Promise<void>,
  ): Promise<{ times: number[]; endMs: number }> {
    const times: number[] = [];
    const ended = new Milestone();
    const stop = await this.#queue.work(
      (job) => {
        if (times.push(Date.now() - (job as DelayedJob).atMs) === records) ended.reach();
      },
      { concurrency: CONCURRENCY },
    );
    await publish();
    if (!(await ended.within(DELIVERY_MS_MAX))) {
      throw new Error(`only ${times.length} of ${records} jobs have reached the handler`);
    }
    const endMs = Date.now();
    await stop();
    return { times, endMs };
  }

  /** The client prepares the next jobs while the server stores the former ones. */
  async #fill(records: number, timeOf: (n: number) => number): Promise<void> {
    let former: Promise<unknown> | undefined;
    for (let from = 0; from < records; from += FILL_JOBS) {
      const length = Math.min(FILL_JOBS, records - from);
      const jobs = Array.from({ length }, (_, at) => this.#jobAt(timeOf(from + at)));
      const stored =
        this.#queue.fillDelayed?.(jobs) ?? Promise.all(jobs.map((job) => this.#publish(job)));
      // A failure is thrown where it is awaited.
      stored.catch(() => undefined);
      await former;
      former = stored;
    }
    await former;
  }

  #publish(job: DelayedJob): Promise<unknown> {
    return (
      this.#queue.publishDelayed?.(job) ?? Promise.reject(new Error("the queue has no delays"))
    );
  }

  #jobAt(atMs: number): DelayedJob {
    return {
      key: `key-${Math.floor(Math.random() * KEYS)}`,
      number: this.#published++,
      padding: PADDING,
      atMs,
    };
  }
}

function farAway(): number {
  return Date.now() + Math.floor(DAY_MS * (1 + Math.random()));
}
