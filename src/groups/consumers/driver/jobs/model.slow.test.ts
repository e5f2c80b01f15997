/** Compares the state of every job with a model, after each step of a random history. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { below, CONSUMER_ORDERS, seededRandom } from "#base";
import type { ConsumerOrder, JobReport, JobState, Lease, Random } from "#base";
import { LANE_LIMITS } from "#groups/consumers/core";
import { CALLER, listAll } from "../testing/jobs.ts";
import { bytes, DEAD_TOPIC, KEY, resultOf, textOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";

const SEEDS = Number(process.env["JOB_SEEDS"] ?? 12);
const STEPS = 120;
const LETTERS = { topic: DEAD_TOPIC, partition: 0 };

interface Job {
  readonly partition: number;
  readonly offset: number;
  state: JobState;
  /** Its record was removed, or a reset has passed it. Unless the job has a row, its state is then unknown. */
  mayBeUnknown: boolean;
  /** It was unfinished when it lost its record or letter. */
  isLost?: boolean;
  /** The offset of the letter from which it was last redriven. */
  letter?: number | undefined;
}

class History {
  readonly seen = new Set<JobState>();
  readonly #rig: Rig;
  readonly #random: Random;
  readonly #order: ConsumerOrder;
  readonly #jobs: Job[] = [];
  readonly #leases: Lease[] = [];
  /** By offset. Undefined once it is redriven, discarded or deleted. */
  #letters: (Job | undefined)[] = [];

  constructor(rig: Rig, seed: number) {
    this.#rig = rig;
    this.#random = seededRandom(seed);
    this.#order = CONSUMER_ORDERS[seed % CONSUMER_ORDERS.length] ?? "key";
  }

  async run(deletesEvidence: boolean): Promise<void> {
    await this.#failOver();
    await this.#rig.work({ settings: { order: this.#order } });
    for (let step = 0; step < STEPS; step++) {
      await this.#rig.consumers.ensureDeadTopic(DEAD_TOPIC);
      const drawn = this.#below(deletesEvidence ? 27 : 25) - 5;
      if (drawn < -3) await this.#retry();
      else if (drawn < 0) await this.#cancel();
      else if (drawn < 3) await this.#produce();
      else if (drawn < 8) await this.#lease();
      else if (drawn < 15) await this.#report();
      else if (drawn < 18) await this.#settleLetter();
      else if (drawn < 19) await this.#failOver();
      else if (drawn < 20) await this.#deleteFinished();
      else await this.#deleteEvidence();
      await this.#compare(step);
    }
  }

  async #compare(step: number): Promise<void> {
    const jobs = await this.#rig.consumers.jobs();
    const reports: JobReport[] = [];
    for (const job of this.#jobs) {
      const report = await jobs.stateOf(KEY, job, CALLER);
      const { state } = report;
      reports.push(report);
      this.seen.add(state);
      if (state === "unknown" && job.mayBeUnknown) continue;
      assert.equal(state, job.state, `step ${step}: ${state} for ${JSON.stringify(job)}`);
    }
    const sorted = (all: JobReport[]) =>
      all.sort((a, b) => a.partition - b.partition || a.offset - b.offset);
    if (this.#jobs.some(({ mayBeUnknown, isLost }) => mayBeUnknown || isLost)) return;
    for (const state of ["waiting", "active", "retrying", "dead", "finished"] as const) {
      const jobs = await listAll(this.#rig, state, { limit: 3 });
      const listed = jobs.map(({ status }) => ({ ...status, addedAtMs: 0 }));
      const isDiscarded = ({ letterOffset = -1 }: JobReport) =>
        state === "dead" && !this.#letters[letterOffset];
      const isDeleted = ({ partition, offset }: JobReport) =>
        state === "finished" &&
        offset < (this.#rig.topics.partition({ topic: KEY.topic, partition })?.lowestOffset ?? 0);
      const expected = reports.filter(
        (each) => each.state === state && !isDiscarded(each) && !isDeleted(each),
      );
      assert.deepEqual(sorted(listed), sorted(expected.map((each) => ({ ...each, addedAtMs: 0 }))));
    }
    const { lagRecords, skippedRecords } = this.#rig.summary;
    const open = reports.filter(({ state }) => ["waiting", "active", "retrying"].includes(state));
    assert.deepEqual([lagRecords, skippedRecords], [open.length, 0], `step ${step}`);
  }

  async #cancel(): Promise<void> {
    const job = this.#jobs[this.#below(this.#jobs.length || 1)];
    // `cancelled-jobs.test.ts` and the simulator cancel running jobs.
    if (job === undefined || job.state === "active") return;
    const changed = await (await this.#rig.consumers.jobs()).cancel(KEY, job, CALLER);
    if (changed || !job.mayBeUnknown) {
      assert.equal(changed, ["waiting", "retrying"].includes(job.state));
    }
    if (changed) job.state = "cancelled";
  }

  /** Sometimes starts the newest letter, and then redrives earlier ones behind it. */
  async #retry(): Promise<void> {
    const drawn = this.#below(4);
    if (drawn > 0) await this.#retryJob(this.#letters.findLast(Boolean));
    const isStarted = (): boolean => this.#leases.some(({ topic }) => topic === DEAD_TOPIC);
    for (let left = drawn > 1 ? 20 : 0; left > 0 && !isStarted(); left--) {
      await this.#report();
      await this.#lease();
    }
    if (drawn === 3) await this.#settleLetter();
    else if (drawn !== 1) await this.#retryJob(this.#letters.find(Boolean));
  }

  async #retryJob(job: Job | undefined): Promise<void> {
    if (job === undefined) return;
    const jobs = await this.#rig.consumers.jobs();
    const changed = await jobs.retry(KEY, job, CALLER);
    assert.ok(changed || job.mayBeUnknown);
    if (!changed) return;
    job.state = "waiting";
    job.letter = this.#letters.indexOf(job);
    this.#letters[job.letter] = undefined;
  }

  async #produce(): Promise<void> {
    const partition = this.#below(2);
    for (let left = 1 + this.#below(3); left > 0; left--) {
      const offset = this.#jobsIn(partition).length;
      const number =
        this.#jobs.push({ partition, offset, state: "waiting", mayBeUnknown: false }) - 1;
      const key = this.#below(5) === 0 ? null : bytes(`${partition}.${this.#below(3)}`);
      await this.#rig.produce([{ key, value: bytes(String(number)) }], partition);
    }
  }

  async #lease(): Promise<void> {
    const runRecords = this.#order === "none" ? 1 : 1 + this.#below(4);
    for (const lease of await this.#rig.lease({
      maxLeases: 3,
      runRecords,
      settings: { attempts: 100 },
    })) {
      this.#leases.push(lease);
      for (const job of this.#jobsOf(lease)) {
        assert.notEqual(job.state, "cancelled");
        job.state = "active";
      }
    }
  }

  /** Reports the first record of a lease. */
  async #report(): Promise<void> {
    const rig = this.#rig;
    const [run] = this.#leases.splice(this.#below(this.#leases.length || 1), 1);
    if (run === undefined) return;
    const lease = { ...run, records: run.records.slice(0, 1) };
    const [job = assert.fail(), ...rest] = this.#jobsOf(run);
    job.state =
      (["finished", "finished", "dead", "dead", "retrying"] as const)[this.#below(5)] ?? "dead";
    if (job.state !== "finished") for (const each of rest) each.state = "waiting";
    if (job.state === "finished") {
      if (rest.length > 0) this.#leases.push({ ...run, records: run.records.slice(1) });
      await rig.report(resultOf(lease));
    } else if (job.state === "retrying") {
      await rig.report(resultOf(lease, "fail", { delayMs: 0 }));
    } else {
      await rig.report(resultOf(lease, "reject"));
      const end = this.#letters.push(job);
      await rig.until(() => rig.topics.partition(LETTERS)?.highWatermark === end);
    }
  }

  /** Redrives all letters, or redrives or discards one. */
  async #settleLetter(): Promise<void> {
    const table = await this.#rig.consumers.loaded();
    const kind = (["all", "redrive", "discard"] as const)[this.#below(3)] ?? "all";
    const from = kind === "all" ? 0 : this.#below(this.#letters.length || 1);
    const to = kind === "all" ? this.#letters.length : from + 1;
    await (kind === "all" ? table.redrive(KEY) : table.change({ ...KEY, [kind]: [{ from, to }] }));
    for (const [at, job] of this.#letters.slice(from, to).entries()) {
      if (job && kind !== "discard") Object.assign(job, { state: "waiting", letter: from + at });
    }
    this.#letters.fill(undefined, from, to);
  }

  /** Few offsets per lane make the next leader search for the others. */
  #failOver(): Promise<void> {
    return this.#rig.failOver({ laneLimits: { ...LANE_LIMITS, laneOffsetsMax: 2 } });
  }

  async #deleteFinished(): Promise<void> {
    const { consumers, replica } = this.#rig;
    await consumers.rewrite();
    for (const { topic, partition, committed } of consumers.table?.describe(KEY, 0)?.partitions ??
      []) {
      await replica.retention.removeBefore({ topic, partition }, committed);
    }
  }

  async #deleteEvidence(): Promise<void> {
    const rig = this.#rig;
    while (this.#leases.length > 0) await this.#report();
    const kind = this.#below(6);
    const of = kind < 3 ? LETTERS : { topic: KEY.topic, partition: this.#below(2) };
    const { lowestOffset, highWatermark } = rig.topics.partition(of) ?? assert.fail();
    if (lowestOffset === highWatermark) return;
    const from = lowestOffset + this.#below(highWatermark - lowestOffset);
    if (kind % 3 === 0) {
      await rig.replica.retention.removeBefore(of, from + 1);
      this.#lose(of, 0, from + 1);
    } else if (kind % 3 === 1) {
      await rig.replica.eraser.eraseRecords(of, { from, to: from + 1 });
      this.#lose(of, from, from + 1, true);
      // The eraser would erase the job's letters too. Without that, only the sweep ends a redriven job.
      if (of !== LETTERS) await rig.consumers.settle();
    } else if (of === LETTERS) {
      await rig.deleteTopic(DEAD_TOPIC);
      this.#lose(of, 0, Infinity);
      this.#letters = [];
    } else {
      await this.#reset(of.partition, from);
    }
  }

  #lose(of: typeof LETTERS, from: number, to: number, isErased = false): void {
    if (of === LETTERS) this.#letters.fill(undefined, from, to);
    for (const job of of === LETTERS ? this.#jobs : this.#jobsIn(of.partition)) {
      const offset = (of === LETTERS ? job.letter : job.offset) ?? -1;
      if (offset < from || offset >= to) continue;
      job.mayBeUnknown ||= of !== LETTERS;
      const isNeeded = of === LETTERS || job.letter === undefined || isErased;
      if (isNeeded && ["waiting", "retrying"].includes(job.state)) {
        Object.assign(job, { state: "cancelled", isLost: true });
      }
    }
  }

  /** A redrive of earlier letters would run a job twice at the same time, which the model does not have. */
  async #reset(partition: number, offset: number): Promise<void> {
    const table = await this.#rig.consumers.loaded();
    const [redriving] = table.progressIn(this.#rig.topics.named(DEAD_TOPIC) ?? assert.fail(), 0);
    if (redriving?.offset !== Infinity) return;
    await table.change({ ...KEY, discard: [{ from: 0, to: this.#letters.length }] });
    this.#letters.fill(undefined);
    await table.reset({ ...KEY, offsets: [{ partition, offset }] });
    for (const job of this.#jobsIn(partition)) {
      if (job.offset >= offset) Object.assign(job, { state: "waiting", letter: undefined });
      else if (!["finished", "dead"].includes(job.state)) job.state = "cancelled";
      job.mayBeUnknown ||= job.offset < offset;
    }
  }

  #jobsIn(partition: number): Job[] {
    return this.#jobs.filter((job) => job.partition === partition);
  }

  #jobsOf({ records }: Lease): Job[] {
    return records.map(({ value }) => this.#jobs[Number(textOf(value))] ?? assert.fail());
  }

  #below(end: number): number {
    return below(this.#random, end);
  }
}

for (let seed = 1; seed <= SEEDS; seed++) {
  const deletesEvidence = seed % 2 === 0;
  test(`seed ${seed}: job states match the model ${deletesEvidence ? "or are unknown" : "exactly"}`, () =>
    withRig(async (rig) => {
      const history = new History(rig, seed);
      await history.run(deletesEvidence);
      assert.ok(history.seen.has("finished") && history.seen.has("dead"));
    }, 2));
}
