/** What a server reports about a history's jobs, how the versions may differ in that, and how it runs the rest. */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import type { JobReference } from "../../../../src/clients/node/index.ts";
import { endOf, numberOf } from "./history.ts";
import type { Group, History, Job, Server } from "./history.ts";
import { dueBy, laneOf, nameOf } from "./order.ts";
import type { Run, Runs } from "./order.ts";

const PAUSE_MS = 1_500;
const PATIENCE_MS = 20_000;
const RUNS_MAX = 1_000;

interface Report {
  readonly state: string;
  readonly partition?: number;
  readonly offset?: number;
  readonly attempts?: number;
  readonly error?: string;
  readonly letterOffset?: number;
  /** When it is due, unless that has passed. */
  readonly dueAtMs?: number;
}

/** One group's view. The keys of `jobs` say how each job was looked up. */
export interface View {
  readonly counts: Readonly<Record<string, number>>;
  readonly jobs: ReadonlyMap<string, Report>;
}

export async function viewOf(server: Server, history: History, group: Group): Promise<View> {
  const topic = server.client.topic(history.topic, { partition: "all" });
  const references = new Map<string, JobReference>();
  for (const { number, jobId, result } of history.jobs) {
    references.set(`receipt ${number}`, result);
    if (jobId !== undefined) references.set(`id ${jobId}`, { jobId });
  }
  for (let partition = 0; partition < history.partitions; partition++) {
    const end = await endOf(server, history.topic, partition);
    for (let offset = 0; offset < end; offset++) {
      references.set(`position ${partition}:${offset}`, { partition, offset });
    }
  }
  const lookups = [...references].map(async ([name, reference]): Promise<[string, Report]> => {
    const info = await topic.jobState(group.name, reference);
    const { state, partition, offset, attempts, error, letterOffset } = info as Report;
    const atMs = info.nextAttemptAt?.getTime() ?? 0;
    const dueAtMs = atMs > Date.now() + 60_000 ? atMs : undefined;
    // The release forgets the attempts of these jobs. `drain` compares the attempt of each run.
    const isOver = state === "finished" || state === "cancelled";
    const report = {
      state,
      partition,
      offset,
      attempts: isOver ? undefined : attempts,
      error,
      letterOffset,
      dueAtMs,
    };
    return [name, JSON.parse(JSON.stringify(report)) as Report];
  });
  const jobs = new Map(await Promise.all(lookups));
  return { counts: { ...(await topic.jobCounts(group.name)) }, jobs };
}

/** Lists the differences between the release's views of a history's groups and this version's, except for the intended ones. */
export function differences(
  history: History,
  old: readonly View[],
  present: readonly View[],
): string[] {
  const found: string[] = [];
  for (const [at, group] of history.groups.entries()) {
    const compare = (name: string, before: unknown, after: unknown): void => {
      if (isDeepStrictEqual(before, after)) return;
      found.push(`${group.name}, ${name}: ${JSON.stringify(before)} -> ${JSON.stringify(after)}`);
    };
    const { jobs, counts } = old[at] ?? assert.fail();
    const view = present[at] ?? assert.fail();
    const behind = new Set<string>();
    for (const [name, before] of jobs) {
      const after = view.jobs.get(name) ?? assert.fail(name);
      // An unknown outcome in the first group frees the row that all groups need to find an id or a delayed job.
      const hasNoRow = old[0]?.jobs.get(name)?.state === "unknown" && after.offset === undefined;
      if (hasNoRow && after.state === "unknown") continue;
      // An id means the job that holds it. The release can miss a redriven one, and find a newer job that has ended.
      const position = `position ${after.partition}:${after.offset}`;
      const isHeld = (lookup: string, by = old[0]): boolean =>
        ["waiting", "active", "retrying"].includes(by?.jobs.get(lookup)?.state ?? "");
      if (name.startsWith("id ") && !isHeld(name) && isHeld(position)) {
        compare(name, view.jobs.get(position), after);
        continue;
      }
      // Only the first group holds ids now, so a job that only another group has yet to run gives way to the newest.
      const newest = history.jobs.findLast(({ jobId }) => name === `id ${jobId}`);
      const isOtherJob = before.partition !== after.partition || before.offset !== after.offset;
      if (
        newest !== undefined &&
        isOtherJob &&
        !isHeld(name) &&
        old.some((by) => isHeld(name, by))
      ) {
        compare(name, view.jobs.get(`receipt ${newest.number}`), after);
        continue;
      }
      // An erased job loses its row.
      const erased = history.erased.get(`${before.partition}:${before.offset}`);
      if (erased !== undefined && after.state === "unknown") continue;
      // Behind a retry, the release needs a record's key to tell that its job has finished.
      const hasSucceeded = erased !== undefined && group.succeeded.has(erased);
      if (hasSucceeded && before.state === "unknown" && after.state === "finished") continue;
      // The release forgets earlier outcomes when it passes a missing record, and this version does not.
      const isDrained = Object.values(counts).every((count) => count === 0);
      if (isDrained && before.state === "unknown" && after.state === "finished") continue;
      // A postponed job is not due before a redriven job of its key has ended.
      const { dueAtMs, ...withoutTime } = before;
      const isBehind =
        dueAtMs !== undefined &&
        before.state === "waiting" &&
        isDeepStrictEqual(withoutTime, after);
      const job = history.jobs.find(({ number }) => name === `receipt ${number}`);
      if (isBehind && job !== undefined && hasRedrivenPeer(history, group, job)) behind.add(name);
      else if (!isBehind || job !== undefined) compare(name, before, after);
    }
    const { waiting = 0, delayed = 0 } = counts;
    const moved = { waiting: waiting + behind.size, delayed: delayed - behind.size };
    const expected: View["counts"] = { ...counts, ...moved };
    const distance = ["waiting", "delayed", "retrying"].reduce(
      (sum, state) => sum + Math.abs((expected[state] ?? 0) - (view.counts[state] ?? 0)),
      0,
    );
    // Both versions count an erased job until the leader has checked it. The release even runs it if it was redriven.
    const doubtful = [...history.erased.values()].filter(
      (number) => group.restarted.has(number) || group.interrupted.has(number),
    );
    const { active = 0, dead } = view.counts;
    const moreActive = active - (counts["active"] ?? 0);
    const isExplained =
      distance <= doubtful.length &&
      [0, uncountedLeases(history, group)].includes(moreActive) &&
      dead === counts["dead"];
    if (!isExplained) compare("counts", expected, view.counts);
  }
  return found;
}

/** With the order `partition`, the release does not count a running job whose letter was deleted. */
function uncountedLeases({ topic }: History, { order, leases, lowestLetter }: Group): number {
  const isUncounted = (lease: Group["leases"][number]): boolean =>
    "topic" in lease && lease.topic !== topic && (lease.records[0]?.offset ?? 0) < lowestLetter;
  return order === "partition" ? leases.filter(isUncounted).length : 0;
}

/** Whether another job of this job's lane has run from its dead letter. */
function hasRedrivenPeer(history: History, group: Group, job: Job): boolean {
  const lane = laneOf(group, job);
  const isPeer = (other: Job): boolean => other !== job && laneOf(group, other) === lane;
  return (
    lane !== undefined &&
    history.jobs.some((other) => isPeer(other) && group.restarted.has(other.number))
  );
}

/**
 * Finishes the held leases, the ready jobs, the sleeping ones and the dead ones, in that order and one at a time.
 * Returns the runs of each group. A phase waits for the runs that `expected` makes due, or else ends after a pause.
 */
export async function drain(
  server: Server,
  history: History,
  expected?: readonly Runs[],
): Promise<Runs[]> {
  const { client } = server;
  const finish = async (group: Group, { lease, records }: Group["leases"][number]) => {
    const results = [{ lease, offset: records.at(-1)?.offset, outcome: "done" }];
    return (await history.work(server, group, { results })).refused;
  };
  const runReady = async (group: Group, awaited?: Set<string>): Promise<Run[]> => {
    const runs: Run[] = [];
    while (runs.length < RUNS_MAX) {
      const waitMs = awaited === undefined ? PAUSE_MS : awaited.size > 0 ? PATIENCE_MS : 0;
      const { leases } = await history.work(server, group, { max_leases: 1, wait_ms: waitMs });
      const [lease] = leases;
      if (lease === undefined) break;
      const [record = assert.fail()] = lease.records;
      const isRedriven = "topic" in lease && lease.topic !== history.topic;
      const run = {
        number: numberOf(record),
        attempt: lease.attempt,
        offset: record.offset,
        isRedriven,
      };
      runs.push(run);
      awaited?.delete(nameOf(run));
      assert.deepEqual(await finish(group, lease), []);
    }
    return runs;
  };
  const all = history.groups.map((): Run[][] => []);
  const phase = async (prepare: (group: Group) => Promise<unknown>): Promise<void> => {
    const phases = history.groups.map(async (group, at) => {
      const earlier = all[at] ?? assert.fail();
      await prepare(group);
      const old = expected?.[at];
      const awaited = old && new Set(dueBy(history, group, old, earlier.length).map(nameOf));
      for (const run of earlier.flat()) awaited?.delete(nameOf(run));
      earlier.push(await runReady(group, awaited));
    });
    await Promise.all(phases);
  };
  await phase(async (group) => {
    for (const lease of group.leases) await finish(group, lease);
  });
  for (const job of history.jobs) if (job.isDelayed) await history.release(server, job);
  await phase(({ name }) => client.changeGroup(name, { retryAll: true }));
  await phase(({ name }) => client.redriveGroup(name));
  return all;
}
