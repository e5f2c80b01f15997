/** A random history of one topic's jobs, and the calls that look at its result on a server of either version. */
import assert from "node:assert/strict";
import { below, CONSUMER_ORDERS, hasCode, seededRandom } from "../../../../src/base/index.ts";
import type { ConsumerOrder, GroupRange, Random } from "../../../../src/base/index.ts";
import { ClusterClient, connect } from "../../../../src/clients/node/index.ts";
import type { Client, JobReference } from "../../../../src/clients/node/index.ts";
import { until } from "../../../support/until.ts";
import { postWork } from "../../../support/work-calls.ts";
import type { JsonLease } from "../../../support/work-calls.ts";

const STEPS = 110;
const HOUR_MS = 3_600_000;
/** By partition. */
const PRIORITIES = ["normal", "high", "low"] as const;
const SETTINGS = { lease_ms: HOUR_MS, attempts: 3, delay_ms_min: HOUR_MS, delay_ms_max: HOUR_MS };

export class Server implements AsyncDisposable {
  readonly address: string;
  readonly client: Client;
  readonly operator: ClusterClient;

  constructor(address: string) {
    this.address = address;
    this.client = connect(address);
    this.operator = new ClusterClient(address);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.client.close();
    await this.operator[Symbol.asyncDispose]();
  }
}

export interface Job {
  /** Its index in `History.jobs`, which is also its record's value. */
  readonly number: number;
  readonly partition: number;
  readonly key: string | undefined;
  readonly jobId: string | undefined;
  readonly result: JobReference;
  readonly isDelayed: boolean;
}

export interface Group {
  readonly name: string;
  readonly order: ConsumerOrder;
  /** The leases that a worker holds. */
  readonly leases: JsonLease[];
  /** The numbers of the jobs that have failed, were postponed or have lost their lease. */
  readonly interrupted: Set<number>;
  /** Those that were leased from their dead letters. */
  readonly restarted: Set<number>;
  /** Those whose success the server has accepted. */
  readonly succeeded: Set<number>;
  /** In the order of the calls. */
  readonly redrives: Redrive[];
  /** The dead letters below this offset were deleted. */
  lowestLetter: number;
}

interface Redrive {
  /** The offsets of the dead letters. An earlier call may have had some of them. */
  readonly letters: readonly GroupRange[];
  /** The end of each partition at that time. */
  readonly ends: readonly number[];
}

export function numberOf(record: JsonLease["records"][number] | undefined): number {
  return Number(record?.["value"]);
}

export class History {
  readonly topic: string;
  readonly partitions: number;
  readonly hasPriorities: boolean;
  readonly jobs: Job[] = [];
  readonly groups: Group[];
  /** The numbers of the jobs whose records were erased, by `partition:offset`. */
  readonly erased = new Map<string, number>();
  /** The steps so far, for error messages. */
  readonly trace: string[] = [];
  readonly #random: Random;
  /** Whether it resets groups, and deletes or erases records. These make the release forget many outcomes. */
  readonly #isDestructive: boolean;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
    this.topic = `seed-${seed}`;
    this.#isDestructive = seed % 2 === 1;
    this.hasPriorities = seed % 5 < 2;
    this.partitions = this.hasPriorities ? PRIORITIES.length : 1 + this.#below(2);
    this.groups = ["workers", "auditors"].slice(0, seed % 4 < 2 ? 2 : 1).map((name, at) => ({
      name: `${this.topic}-${name}`,
      order: CONSUMER_ORDERS[(seed + at) % CONSUMER_ORDERS.length] ?? assert.fail(),
      leases: [],
      restarted: new Set(),
      interrupted: new Set(),
      succeeded: new Set(),
      redrives: [],
      lowestLetter: 0,
    }));
  }

  async run(server: Server): Promise<void> {
    const { hasPriorities, partitions } = this;
    await server.client.createTopic(
      this.topic,
      hasPriorities ? { priorities: true } : { partitions },
    );
    for (const group of this.groups) {
      await this.work(server, group, { settings: { order: group.order } });
    }
    const steps: [weight: number, (group: Group) => Promise<unknown>][] = [
      [26, () => this.#add(server)],
      [8, (group) => this.#lease(server, group)],
      [6, (group) => this.#report(server, group)],
      [36, (group) => this.#lease(server, group).then(() => this.#report(server, group))],
      [6, (group) => this.#retry(server, group)],
      [4, (group) => this.#cancel(server, group)],
      [7, (group) => this.#settleLetters(server, group)],
      [2, () => this.#releaseOne(server)],
      [1, (group) => this.#cancelAll(server, group)],
      [2, (group) => server.client.changeGroup(group.name, { retryAll: true })],
      [this.#isDestructive ? 4 : 0, (group) => this.#destroy(server, group)],
    ];
    const drawn = steps.flatMap(([weight, step]) => new Array<typeof step>(weight).fill(step));
    for (let left = STEPS; left > 0; left--) await this.#pick(drawn)(this.#pick(this.groups));
    if (this.#below(3) === 0) await this.#abandon(server, this.#pick(this.groups));
  }

  async work(
    server: Server,
    { name, restarted }: Group,
    body: object,
  ): ReturnType<typeof postWork> {
    const response = await postWork(server.address, body, `topic=${this.topic}&group=${name}`);
    assert.equal(response.error, undefined, this.topic);
    for (const lease of response.leases) {
      if (!("topic" in lease) || lease.topic === this.topic) continue;
      for (const record of lease.records) restarted.add(numberOf(record));
    }
    return response;
  }

  async #add({ client }: Server): Promise<void> {
    const number = this.jobs.length;
    const partition = this.#below(this.partitions);
    const key = this.#pick([undefined, undefined, "a", "b", "c"]);
    const jobId = this.#pick([undefined, `id-${number}`, `id-${number}`, `reused-${number % 3}`]);
    const isDelayed = this.#below(7) === 0;
    const topic = client.topic(this.topic, { partition: this.hasPriorities ? "all" : partition });
    const result = await topic.produce(
      { value: `${number}`, ...(key && { key }) },
      {
        ...(jobId && { jobId }),
        ...(isDelayed && { delayMs: HOUR_MS }),
        ...(this.hasPriorities && { priority: PRIORITIES[partition] }),
      },
    );
    if ("duplicate" in result && result.duplicate) return;
    const job = { number, partition, key, jobId, isDelayed };
    this.#note("add", { ...job, offset: (result as { offset?: number }).offset });
    this.jobs.push({ ...job, result: isDelayed ? result : { ...result, partition } });
  }

  async #lease(server: Server, group: Group): Promise<void> {
    const run = group.order === "none" ? 1 : this.#pick([1, 1, 3]);
    const body = { max_leases: 1, run_records: run, settings: SETTINGS };
    const { leases } = await this.work(server, group, body);
    for (const { records } of leases) this.#note("lease", group.name, records.map(numberOf));
    group.leases.push(...leases);
  }

  async #report(server: Server, group: Group): Promise<void> {
    const [held] = group.leases.splice(this.#below(group.leases.length || 1), 1);
    if (held === undefined) return;
    const { lease, records } = held;
    const outcome = this.#pick(["done", "done", "reject", "reject", "reject", "fail", "release"]);
    const at = outcome === "done" ? records.length - 1 : this.#below(records.length);
    const number = numberOf(records[at]);
    const waits = outcome === "fail" || outcome === "release";
    const result = {
      lease,
      offset: records[at]?.offset,
      outcome,
      ...(waits && { delay_ms: this.#pick([0, HOUR_MS]) }),
      ...((outcome === "fail" || outcome === "reject") && { error: `error of job ${number}` }),
    };
    const { refused } = await this.work(server, group, { results: [result] });
    this.#note(outcome, group.name, number, result.delay_ms, refused.length);
    if (refused.length > 0) return;
    if (waits) group.interrupted.add(number);
    for (const record of outcome === "done" ? records : records.slice(0, at)) {
      group.succeeded.add(numberOf(record));
    }
    // The job is active until its dead letter is written. `#redrive` would take a late letter for a copy.
    const topic = server.client.topic(this.topic, { partition: "all" });
    const job = this.jobs[number];
    if (job === undefined || outcome === "done" || outcome === "release") return;
    await until(async () => (await topic.jobState(group.name, job.result)).state !== "active");
  }

  /** A worker crashes while it holds leases. */
  async #abandon(server: Server, group: Group): Promise<void> {
    const active = async (): Promise<number> =>
      (await server.client.topic(this.topic).jobCounts(group.name)).active;
    const before = await active();
    const run = group.order === "none" ? 1 : 3;
    const body = { max_leases: 2, run_records: run, settings: { ...SETTINGS, lease_ms: 1_000 } };
    const { leases } = await this.work(server, group, body);
    for (const { records } of leases) this.#note("abandon", group.name, records.map(numberOf));
    for (const record of leases.flatMap(({ records }) => records)) {
      group.interrupted.add(numberOf(record));
    }
    await until(async () => (await active()) <= before);
  }

  async #retry(server: Server, group: Group): Promise<void> {
    if (this.jobs.length === 0) return;
    const { number, result } = this.#pick(this.jobs);
    const topic = server.client.topic(this.topic);
    const { letterOffset: from } = await topic.jobState(group.name, result);
    await this.#redrive(
      server,
      group,
      from === undefined ? [] : [{ from, to: from + 1 }],
      async () => {
        if (await topic.retryJob(group.name, result)) this.#note("retryJob", group.name, number);
      },
    );
  }

  async #cancel({ client }: Server, group: Group): Promise<void> {
    if (this.jobs.length === 0) return;
    const { number, result } = this.#pick(this.jobs);
    if (await client.topic(this.topic).cancelJob(group.name, result)) {
      this.#note("cancelJob", group.name, number);
    }
  }

  /** Makes a call that redrives `ranges`, and notes where their jobs join the queue. */
  async #redrive(
    server: Server,
    group: Group,
    ranges: readonly GroupRange[],
    call: () => Promise<unknown>,
  ): Promise<void> {
    const from = await endOf(server, this.#lettersOf(group), 0);
    await call();
    if (ranges.length === 0) return;
    // The release may have copied the letters.
    const copies = { from, to: await endOf(server, this.#lettersOf(group), 0) };
    const letters = ranges.map((range) => ({ from: range.from, to: Math.min(range.to, from) }));
    const ends = Array.from({ length: this.partitions }, (_, at) => endOf(server, this.topic, at));
    group.redrives.push({ letters: [...letters, copies], ends: await Promise.all(ends) });
  }

  /** Makes a delayed job due, and waits until it is appended. Resolves with false if it is not delayed. */
  async release({ client }: Server, { result }: Job): Promise<boolean> {
    const topic = client.topic(this.topic, { partition: "all" });
    const ends = async (): Promise<number> => {
      let sum = 0;
      for (let partition = 0; partition < this.partitions; partition++) {
        sum += (await client.topic(this.topic, { partition }).offsets()).next;
      }
      return sum;
    };
    const before = await ends();
    if (!(await topic.reschedule(result, { delayMs: 0 }))) return false;
    await until(async () => (await ends()) > before);
    return true;
  }

  async #releaseOne(server: Server): Promise<void> {
    const delayed = this.jobs.filter(({ isDelayed }) => isDelayed);
    if (delayed.length === 0) return;
    const job = this.#pick(delayed);
    if (await this.release(server, job)) this.#note("due", job.number);
  }

  async #cancelAll({ client }: Server, group: Group): Promise<void> {
    const state = this.#pick(["waiting", "retrying", "delayed", "dead"] as const);
    const count = await client.topic(this.topic).cancelJobs(group.name, { state });
    this.#note("cancelJobs", group.name, state, count);
  }

  async #settleLetters(server: Server, group: Group): Promise<void> {
    const end = await endOf(server, this.#lettersOf(group), 0);
    if (end === 0) return;
    const from = this.#below(end);
    const ranges = [{ from, to: this.#pick([from + 1, from + 1, from + 2, end]) }];
    const change = this.#below(4) === 0 ? { discard: ranges } : { redrive: ranges };
    await this.#redrive(server, group, change.redrive ?? [], () =>
      server.client.changeGroup(group.name, change),
    );
    this.#note("letters", group.name, change);
  }

  async #destroy(server: Server, group: Group): Promise<void> {
    const { operator } = server;
    const kind = this.#pick(["reset", "erase", "erase", "delete", "delete"]);
    const isLetters = kind !== "reset" && this.#below(2) === 0;
    const log = isLetters ? this.#lettersOf(group) : this.topic;
    const partition = isLetters ? 0 : this.#below(this.partitions);
    const end = await endOf(server, log, partition);
    if (end === 0) return;
    const { lowest } = await server.client.topic(log, { partition }).offsets();
    if (lowest === end) return;
    const offset = lowest + this.#below(end - lowest);
    this.#note(kind, group.name, log, partition, offset);
    if (kind === "erase") {
      const record = await server.client.topic(log, { partition }).read(offset);
      if (!isLetters && record.value !== null) {
        this.erased.set(`${partition}:${offset}`, Number(record.text()));
      }
      await operator.ask("EraseRecords", { log, partition, from: offset });
    } else if (kind === "delete") {
      await operator.ask("DeleteBefore", { log, partition, offset });
      if (isLetters) group.lowestLetter = offset;
    } else {
      while (group.leases.length > 0) await this.#report(server, group);
      await operator.ask("ResetGroup", { group: group.name, partition, to: offset });
    }
  }

  #lettersOf({ name }: Group): string {
    return `${this.topic}.${name}.dead`;
  }

  #note(...words: unknown[]): void {
    this.trace.push(words.map((word) => JSON.stringify(word)).join(" "));
  }

  #below(end: number): number {
    return below(this.#random, end);
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#below(choices.length)] as T;
  }
}

/** 0 if the topic does not exist. */
export async function endOf({ client }: Server, name: string, partition: number): Promise<number> {
  try {
    return (await client.topic(name, { partition }).offsets()).next;
  } catch (error) {
    if (hasCode(error, "UNKNOWN_LOG")) return 0;
    throw error;
  }
}
