/** What a server reports about a history's jobs, how it runs the rest, and how the versions may differ. */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import type { JobReference } from "../../../../src/clients/node/index.ts";
import { endOf, numberOf } from "./history.ts";
import type { Group, History, Job, Server } from "./history.ts";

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
    const report = { state, partition, offset, attempts, error, letterOffset, dueAtMs };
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
      // An erased job loses its row.
      const isErased = history.erased.has(`${before.partition}:${before.offset}`);
      if (isErased && after.state === "unknown") continue;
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
    compare("counts", { ...counts, ...moved }, view.counts);
  }
  return found;
}

/** The jobs of a lane run one at a time, and in order. Undefined if the job is in no such order. */
function laneOf({ order }: Group, { partition, key }: Job): string | undefined {
  if (order === "partition") return `${partition}`;
  return order === "key" && key !== undefined ? `${partition} ${key}` : undefined;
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

interface Run {
  readonly number: number;
  readonly attempt: number;
}

/** The attempts that a worker has got in each phase of `drain`. */
export type Runs = readonly (readonly Run[])[];

/**
 * Finishes the held leases, the ready jobs, the sleeping ones and the dead ones, in that order and one at a time.
 * Returns the runs of each group. A phase waits for as many runs as `expected` has, or else ends after a pause.
 */
export async function drain(
  server: Server,
  history: History,
  expected?: readonly Runs[],
): Promise<Runs[]> {
  const { client } = server;
  const topic = client.topic(history.topic, { partition: "all" });
  const finish = async (group: Group, { lease, records }: Group["leases"][number]) => {
    const results = [{ lease, offset: records.at(-1)?.offset, outcome: "done" }];
    return (await history.work(server, group, { results })).refused;
  };
  const runReady = async (group: Group, count?: number): Promise<Run[]> => {
    const runs: Run[] = [];
    while (runs.length < RUNS_MAX) {
      const waitMs = count === undefined ? PAUSE_MS : runs.length < count ? PATIENCE_MS : 0;
      const { leases } = await history.work(server, group, { max_leases: 1, wait_ms: waitMs });
      const [lease] = leases;
      if (lease === undefined) break;
      runs.push({ number: numberOf(lease.records[0]), attempt: lease.attempt });
      assert.deepEqual(await finish(group, lease), []);
    }
    return runs;
  };
  const all = history.groups.map((): Run[][] => []);
  const phase = async (prepare: (group: Group) => Promise<unknown>): Promise<void> => {
    const phases = history.groups.map(async (group, at) => {
      const earlier = all[at] ?? assert.fail();
      await prepare(group);
      earlier.push(await runReady(group, expected?.[at]?.[earlier.length]?.length));
    });
    await Promise.all(phases);
  };
  await phase(async (group) => {
    for (const lease of group.leases) await finish(group, lease);
  });
  for (const { isDelayed, result } of history.jobs) {
    if (isDelayed) await topic.reschedule(result, { delayMs: 0 });
  }
  await phase(({ name }) => client.changeGroup(name, { retryAll: true }));
  await phase(({ name }) => client.redriveGroup(name));
  return all;
}

/**
 * Lists the groups for which the versions have run other attempts, or have run a lane's jobs in another order. A
 * redriven job is compared only with other redriven jobs: the release can run it late, or hold it up behind a
 * redriven job of another partition.
 */
export function orderDifferences(
  history: History,
  old: readonly Runs[],
  present: readonly Runs[],
): string[] {
  return history.groups.flatMap((group, at) =>
    differencesIn(history, group, old[at] ?? [], present[at] ?? []),
  );
}

function differencesIn(history: History, group: Group, old: Runs, present: Runs): string[] {
  const erased = new Set(history.erased.values());
  const summaryOf = (phases: Runs): unknown => {
    const sequences = new Map<string, string[]>();
    for (const { number, attempt } of phases.flat()) {
      if (erased.has(number)) continue;
      const job = history.jobs[number] ?? assert.fail();
      const isRedriven = group.restarted.has(number);
      const isAlone = isRedriven || group.interrupted.has(number);
      const lane = laneOf(group, job) ?? (isAlone ? `job ${number}` : `${job.partition}`);
      const name = `${lane} ${isRedriven}`;
      sequences.set(name, [...(sequences.get(name) ?? []), `${number}#${attempt}`]);
    }
    // Without an order, nothing holds up an urgent job.
    const hasFixedTurns = history.hasPriorities && group.order === "none";
    const priorities = phases.map((runs) =>
      runs
        .filter(({ number }) => hasFixedTurns && !group.restarted.has(number))
        .map(({ number }) => history.jobs[number]?.partition),
    );
    return { sequences, priorities };
  };
  if (isDeepStrictEqual(summaryOf(old), summaryOf(present))) return [];
  const textOf = (phases: Runs): string =>
    phases.map((runs) => runs.map((run) => `${run.number}#${run.attempt}`).join(" ")).join(" | ");
  return [`${group.name} (${group.order}): ${textOf(old)} -> ${textOf(present)}`];
}
