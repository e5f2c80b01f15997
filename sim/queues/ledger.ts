/**
 * Follows each job through the committed entries. It ignores the stored progress of the groups, which is wrong if a
 * worker acknowledges a job that never ran.
 *
 * - U4: every acknowledged job runs, or has a dead letter, or is removed by an explicit command. An order has
 *   run when its output is committed, which happens at most once. Until then, its record or a copy in `HELD_TOPIC` stays.
 * - U5: the last dead letter of a job that never ran is deleted only after a discard, or by its topic's own limit.
 */
import { decodeBatch, HELD_TOPIC } from "../../src/base/index.ts";
import type { Partition } from "../../src/storage/log/index.ts";
import type { Report } from "../checkers/index.ts";
import { DEAD_ORDERS, idOf, JOB_TOPICS, jobName, ORDERS, PARCELS } from "./jobs.ts";
import type { ClientHistory } from "./jobs.ts";

/** The largest difference between the clocks of two machines. */
export const CLOCK_SKEW_MS = 200;

interface Job {
  readonly name: string;
  hasOutput?: boolean;
  isDeleted?: boolean;
  lastLetter?: Copy;
  /** The number of its records that exist, including those in `HELD_TOPIC`. */
  records: number;
}

/** A job's record, its copy in `HELD_TOPIC`, or one of its dead letters. */
interface Copy {
  readonly job: Job;
  readonly offset: number;
  readonly appendedAt: number;
}

export class JobLedger {
  readonly #history: ClientHistory;
  readonly #report: Report;
  readonly #count: (event: string) => void;
  readonly #jobs = new Map<string, Job>();
  /** By the key that a job's copy has. */
  readonly #byPosition = new Map<string, Job>();
  readonly #live = new Map<string, Copy[]>();

  constructor(history: ClientHistory, report: Report, count: (event: string) => void) {
    this.#history = history;
    this.#report = report;
    this.#count = count;
  }

  /** The names of the jobs that must still run. */
  get open(): string[] {
    const missing = this.#history.acknowledged
      .map(({ topic, id }) => jobName(topic, id))
      .filter((name) => !this.#jobs.has(name));
    const waiting = [...this.#jobs.values()].filter((job) => !this.#isSettled(job));
    return [...missing, ...waiting.map(({ name }) => name)];
  }

  has(topic: string, id: number): boolean {
    return this.#jobs.has(jobName(topic, id));
  }

  hasLetter(id: number): boolean {
    return this.#jobs.get(jobName(ORDERS, id))?.lastLetter !== undefined;
  }

  appended(to: Partition, batch: Uint8Array, appendedAt: number): void {
    const { topic } = to;
    if (topic.name === HELD_TOPIC) this.#copied(to, batch, appendedAt);
    const isLetter = topic.name === DEAD_ORDERS;
    if (!isLetter && !JOB_TOPICS.some((name) => name === topic.name)) return;
    for (const { offset, value } of decodeBatch(batch)) {
      // A letter without a value is not a copy of its job.
      if (value === null) continue;
      const id = idOf(value);
      const name = jobName(isLetter ? ORDERS : topic.name, id);
      const job = this.#jobs.get(name) ?? { name, records: 0 };
      const copy: Copy = { job, offset, appendedAt };
      this.#jobs.set(name, job);
      this.#liveIn(to).push(copy);
      if (isLetter) {
        job.lastLetter = copy;
        this.#count("deadLetters");
      } else {
        job.records += 1;
        this.#byPosition.set(`${to.topicId}/${to.partition}/${offset}`, job);
      }
      const order = topic.name === PARCELS ? this.#jobs.get(jobName(ORDERS, id)) : undefined;
      if (order?.hasOutput === true) this.#report("U4", `${order.name} has a second output`);
      if (order !== undefined) order.hasOutput = true;
    }
  }

  removed(from: Partition, toOffset: number, nowMs: number): void {
    const live = this.#liveIn(from);
    while (live[0] !== undefined && live[0].offset < toOffset) {
      const copy = live.shift() as Copy;
      if (from.topic.name === DEAD_ORDERS) this.#letterRemoved(from, copy, nowMs);
      else this.#recordRemoved(from, copy);
    }
  }

  #copied(to: Partition, batch: Uint8Array, appendedAt: number): void {
    for (const { offset, key, headers } of decodeBatch(batch)) {
      const job = this.#byPosition.get(Buffer.from(key ?? []).toString());
      // An error has the same key, but no headers.
      if (job === undefined || headers.length === 0) continue;
      job.records += 1;
      this.#liveIn(to).push({ job, offset, appendedAt });
    }
  }

  #recordRemoved({ topic, partition }: Partition, { job, offset }: Copy): void {
    job.records -= 1;
    if (this.#isSettled(job)) return;
    if (topic.name === ORDERS && offset < (this.#history.deletedBefore.get(partition) ?? 0)) {
      job.isDeleted = true;
      this.#count("deletedJobs");
      return;
    }
    if (job.records > 0) {
      this.#count("jobsInCopies");
      return;
    }
    const what = `${job.name} is deleted from offset ${offset} of ${topic.name}/${partition}`;
    this.#report("U4", `${what}, but it never ran and has no dead letter`);
  }

  #letterRemoved({ topic }: Partition, letter: Copy, nowMs: number): void {
    const { job, offset, appendedAt } = letter;
    if (job.hasOutput === true || job.lastLetter !== letter) return;
    const retentionMs = Number(topic.settings["retention.ms"] ?? -1);
    if (retentionMs >= 0 && nowMs + CLOCK_SKEW_MS >= appendedAt + retentionMs) {
      this.#count("expiredLetters");
    } else if (this.#history.discarded.has(offset)) {
      this.#count("discardedLetters");
    } else {
      this.#report("U5", `dead letter ${offset} is deleted, but ${job.name} never ran`);
    }
  }

  #isSettled({ name, hasOutput = false, isDeleted = false, lastLetter }: Job): boolean {
    return hasOutput || isDeleted || lastLetter !== undefined || this.#history.handled.has(name);
  }

  #liveIn({ topicId, partition }: Partition): Copy[] {
    const key = `${topicId}/${partition}`;
    const live = this.#live.get(key) ?? [];
    this.#live.set(key, live);
    return live;
  }
}
