import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client, Queue } from "../../../src/clients/node/index.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { ClusterProcesses } from "../support/cluster.ts";

const WEEK_MS = 7 * 86_400_000;
const CALLS_AT_ONCE = 1_000;
const WAIT_MS_MAX = 900_000;
const WORKER = {
  concurrency: 1_000,
  backoff: { delayMsMin: WEEK_MS, delayMsMax: WEEK_MS },
  onError: () => undefined,
};

/** What the handler does with a job. */
type Kind = "finish" | "fail" | "reject" | "postpone" | "wait";
type Jobs = Queue<{ kind: Kind; padding?: string }>;

interface Stage {
  readonly cluster: ClusterProcesses;
  readonly client: Client;
}

const FAILURE = new Error("status 503");

function work(jobs: Jobs) {
  return jobs.work((job) => {
    if (job.data.kind === "fail") throw FAILURE;
    if (job.data.kind === "reject") job.reject("status 410");
    if (job.data.kind === "postpone") job.postpone(WEEK_MS);
  }, WORKER);
}

async function add(jobs: Jobs, from: number, to: number, kindAt: (at: number) => Kind) {
  for (let start = from; start < to; start += 10_000) {
    const length = Math.min(10_000, to - start);
    await jobs.addAll(
      Array.from({ length }, (_, at) => ({
        id: `job-${start + at}`,
        data: { kind: kindAt(start + at) },
      })),
    );
  }
}

async function drain(jobs: Jobs, waitingMax = 0): Promise<void> {
  for (const untilMs = performance.now() + WAIT_MS_MAX; ;) {
    const { waiting, active } = await jobs.counts();
    if (waiting + active <= waitingMax) return;
    assert.ok(performance.now() < untilMs, `${waiting} jobs are still waiting`);
    await sleep(100);
  }
}

async function workOff(jobs: Jobs): Promise<void> {
  await using _worker = work(jobs);
  await drain(jobs);
}

async function eachSucceeds(count: number, call: (at: number) => Promise<boolean>): Promise<void> {
  for (let from = 0; from < count; from += CALLS_AT_ONCE) {
    const results = await Promise.all(
      Array.from({ length: CALLS_AT_ONCE }, (_, at) => call(from + at)),
    );
    assert.ok(results.every(Boolean));
  }
}

async function medianMs(count: number, call: (at: number) => Promise<unknown>): Promise<number> {
  const times: number[] = [];
  while (times.length < count) {
    const startMs = performance.now();
    await call(times.length);
    times.push(performance.now() - startMs);
  }
  return Number(times.sort((a, b) => a - b)[count >> 1]?.toFixed(2));
}

function peakMiBOf({ cluster }: Stage, at = 0): number {
  const status = readFileSync(`/proc/${cluster.server(at).pid}/status`, "latin1");
  return Math.round(Number(/VmHWM:\s*(\d+)/.exec(status)?.[1]) / 1_024);
}

async function retries(stage: Stage): Promise<Figures> {
  const jobs: Jobs = await stage.client.queue("jobs");
  await using _worker = work(jobs);
  const healthyMs = () =>
    medianMs(2_000, async () => {
      const added = await jobs.add({ kind: "finish" });
      assert.equal((await jobs.wait(added, { timeoutMs: 10_000 })).state, "finished");
    });
  await healthyMs();
  const beforeMs = await healthyMs();
  await add(jobs, 0, 500_000, () => "fail");
  await drain(jobs);
  const besideMs = await healthyMs();
  assert.equal((await jobs.counts()).retrying, 500_000);
  assert.equal((await jobs.get("job-7"))?.state, "retrying");
  const figures = { retrying: 500_000, beforeMs, besideMs, peakMiB: peakMiBOf(stage) };
  assert.ok(besideMs <= 1.5 * beforeMs, JSON.stringify(figures));
  return figures;
}

async function scattered(stage: Stage): Promise<Figures> {
  const jobs: Jobs = await stage.client.queue("jobs");
  await add(jobs, 0, 1, () => "postpone");
  await add(jobs, 1, 200_001, () => "reject");
  await workOff(jobs);
  await add(jobs, 200_001, 600_001, () => "finish");
  await eachSucceeds(200_000, (at) => jobs.cancel(`job-${200_001 + 2 * at}`));
  await eachSucceeds(100_000, (at) => jobs.retry(`job-${199_999 - 2 * at}`));
  const expected = { waiting: 300_000, delayed: 1, active: 0, retrying: 0, dead: 100_000 };
  assert.deepEqual(await jobs.counts(), expected);
  await using _worker = jobs.work(() => undefined, WORKER);
  await drain(jobs);
  const states = ["job-1", "job-2", "job-200001", "job-200002"].map(
    async (id) => (await jobs.get(id))?.state,
  );
  assert.deepEqual(await Promise.all(states), ["finished", "dead", "cancelled", "finished"]);
  return { cancelled: 200_000, retried: 100_000, peakMiB: peakMiBOf(stage) };
}

/**
 * The disk holds the last minute of jobs, so their rate is constant. The stored rows grow until the table is
 * full, so they are counted separately.
 */
async function flatDisk(stage: Stage): Promise<Figures> {
  const jobs: Jobs = await stage.client.queue("jobs", { retention: { ms: 60_000 } });
  const folder = stage.cluster.dataDir(0);
  const diskMiB = (): number =>
    readdirSync(folder, { recursive: true, encoding: "utf8" }).reduce(
      (sum, name) =>
        sum + (statSync(join(folder, name), { throwIfNoEntry: false })?.size ?? 0) / 2 ** 20,
      0,
    );
  await using _worker = work(jobs);
  await add(jobs, 0, 1, () => "postpone");
  const data = { kind: "finish", padding: "x".repeat(500) } as const;
  const batch = Array.from({ length: 10_000 }, () => ({ data }));
  const peaks = [0, 0, 0, 0];
  let rowsMiB = 0;
  const startMs = performance.now();
  for (let step = 0; step < 200; step++) {
    await jobs.addAll(batch);
    await drain(jobs, 10_000);
    await sleep(Math.max(0, startMs + 2_000 * (step + 1) - performance.now()));
    const quarter = Math.floor(step / 50);
    const { partitions } = await stage.client.describeTopic("__proglog_consumers");
    const stateMiB = Math.round((partitions[0]?.sizeBytes ?? 0) / 2 ** 20);
    rowsMiB = Math.max(rowsMiB, stateMiB);
    peaks[quarter] = Math.max(peaks[quarter] ?? 0, Math.round(diskMiB()) - stateMiB);
  }
  assert.deepEqual((await jobs.get("job-0"))?.data, { kind: "postpone" });
  const [firstMiB = 0, secondMiB = 0, thirdMiB = 0, fourthMiB = 0] = peaks;
  const figures = { firstMiB, secondMiB, thirdMiB, fourthMiB, rowsMiB, peakMiB: peakMiBOf(stage) };
  assert.ok(fourthMiB <= 1.15 * Math.max(secondMiB, thirdMiB), JSON.stringify(figures));
  return figures;
}

const KINDS: readonly Kind[] = ["finish", "finish", "finish", "fail", "fail", "reject", "postpone"];

/** Of ten jobs, seven have run, one is cancelled and two are waiting. */
async function mix(jobs: Jobs, count: number): Promise<void> {
  const ran = 0.7 * count;
  await add(jobs, 0, ran, (at) => KINDS[at % KINDS.length] as Kind);
  await workOff(jobs);
  await add(jobs, ran, count, () => "wait");
  await eachSucceeds(count / 10, (at) => jobs.cancel(`job-${ran + 3 * at}`));
}

async function callTimes(jobs: Jobs, count: number): Promise<Record<string, number>> {
  const idOf = (at: number, kind: number): string =>
    `job-${7 * Math.floor((at * count) / 5_000) + kind}`;
  const firstOf = (state: "retrying" | "delayed" | "dead" | "waiting" | "finished") => async () => {
    for await (const job of jobs.list({ state })) return job;
    return assert.fail();
  };
  const calls: Record<string, (at: number) => Promise<unknown>> = {
    add: () => jobs.add({ kind: "wait" }),
    get: (at) => jobs.get(idOf(at, at % 7)),
    counts: () => jobs.counts(),
    cancel: (at) => jobs.cancel(idOf(at, 3)),
    retry: (at) => jobs.retry(idOf(at, 5)),
    listRetrying: firstOf("retrying"),
    listDelayed: firstOf("delayed"),
    listDead: firstOf("dead"),
    listWaiting: firstOf("waiting"),
    listFinished: firstOf("finished"),
  };
  const times: Record<string, number> = {};
  for (const [name, call] of Object.entries(calls)) times[name] = await medianMs(300, call);
  return times;
}

/** The time from `stop` until a job starts. The worker is connected before, and takes one job at a time. */
async function nextJobMs(jobs: Jobs, stop: () => Promise<unknown>): Promise<number> {
  const events = new EventEmitter();
  const first = once(events, "started");
  const stopped = once(events, "stopped");
  await using _worker = jobs.work(
    async () => {
      events.emit("started");
      await stopped;
    },
    { concurrency: 1, onError: () => undefined },
  );
  await first;
  const next = once(events, "started");
  const startMs = performance.now();
  await stop();
  events.emit("stopped");
  await next;
  return Math.round(performance.now() - startMs);
}

async function growth(stage: Stage): Promise<Figures> {
  const { cluster, client } = stage;
  const few: Jobs = await client.queue("few");
  await mix(few, 100_000);
  const before = await callTimes(few, 100_000);
  await client.deleteTopic("few");
  const many: Jobs = await client.queue("many");
  await mix(many, 1_000_000);
  const after = await callTimes(many, 1_000_000);
  const peakMiB = peakMiBOf(stage);
  const restartMs = await nextJobMs(many, async () => {
    await cluster.end(0, "SIGKILL");
    await cluster.run(0);
  });
  const ratios = Object.entries(after).map(
    ([name, ms]) => [`${name}Ratio`, Number((ms / (before[name] ?? 0)).toFixed(2))] as const,
  );
  const figures = { ...Object.fromEntries(ratios), restartMs, peakMiB };
  assert.ok(
    ratios.every(([, ratio]) => ratio <= 2) && restartMs <= 10_000,
    JSON.stringify({ figures, before, after }),
  );
  return figures;
}

async function failover(stage: Stage): Promise<Figures> {
  const { cluster, client } = stage;
  const jobs: Jobs = await client.queue("jobs");
  await mix(jobs, 1_000_000);
  await cluster.untilEven();
  const leader = await cluster.leader();
  const peakMiB = peakMiBOf(stage, leader);
  const failoverMs = await nextJobMs(jobs, () => cluster.end(leader, "SIGKILL"));
  assert.equal((await jobs.counts()).retrying, 200_000);
  assert.ok(failoverMs <= 2_000, JSON.stringify({ failoverMs }));
  return { failoverMs, peakMiB };
}

const PARTS = [retries, scattered, flatDisk, growth, failover];

export const proof: Proof = {
  name: "job-table",
  title:
    "With 1 GiB, a queue stays fast beside a million jobs that retry, wait, are cancelled or have died",
  parts: PARTS.length,
  async run(part) {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    const run = PARTS[part] ?? assert.fail();
    try {
      const count = run === failover ? 3 : 1;
      await using cluster = await ClusterProcesses.start({
        folder,
        count,
        flags: ["--memory-limit=1GiB"],
      });
      await using client = connect(cluster.addresses.join(","), { timeoutMs: 120_000 });
      return await run({ cluster, client });
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary: (parts) => parts.map((figures) => JSON.stringify(figures)).join("; "),
};
