import assert from "node:assert/strict";
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "../../../src/clients/node/index.ts";
import type { CancellableState, Client, JobCounts } from "../../../src/clients/node/index.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { ClusterProcesses } from "../support/cluster.ts";

const GROUP = "workers";
const MILLION = 1_000_000;
const RETRYING = 15_000;
const DELAYED = 250_000;
const CALLS_AT_ONCE = 1_000;
const CANCEL_MS_MAX = 10_000;
const COUNT_RATIO_MAX = 1.5;
const DAY_MS = 86_400_000;
const RECORD = { value: "x".repeat(100) };
const NONE: JobCounts = { waiting: 0, delayed: 0, active: 0, retrying: 0, dead: 0 };

interface Stage {
  readonly client: Client;
  readonly killLeader: () => Promise<void>;
}

async function inCalls(count: number, call: (at: number) => Promise<unknown>): Promise<void> {
  for (let from = 0; from < count; from += CALLS_AT_ONCE) {
    const length = Math.min(CALLS_AT_ONCE, count - from);
    await Promise.all(Array.from({ length }, (_, at) => call(from + at)));
  }
}

async function queue(client: Client, name: string) {
  await client.createTopic(name);
  await client.createGroup(GROUP, { topic: name });
  return client.topic(name);
}

async function timed(call: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await call();
  return performance.now() - startMs;
}

/** Cancels the jobs of the topic `jobs` while another topic gets one append after the other. */
async function cancelBesideAppends(client: Client, state: CancellableState, count: number) {
  const other = client.topic("other", { create: true });
  await other.produce(RECORD);
  const done = new AbortController();
  let appendMsMax = 0;
  const append = async (): Promise<void> => {
    while (!done.signal.aborted) {
      appendMsMax = Math.max(appendMsMax, await timed(() => other.produce(RECORD)));
    }
  };
  const cancel = async (): Promise<void> =>
    assert.equal(await client.topic("jobs").cancelJobs(GROUP, { state }), count);
  const [cancelMs] = await Promise.all([timed(cancel).finally(() => done.abort()), append()]);
  return { cancelMs: Math.round(cancelMs), appendMsMax: Math.round(appendMsMax) };
}

async function millionIds({ client }: Stage): Promise<Figures> {
  const jobs = await queue(client, "jobs");
  const few = await queue(client, "few");
  await inCalls(MILLION, (at) => jobs.produce(RECORD, { jobId: `job-${at}` }));
  await inCalls(1_000, (at) => few.produce(RECORD, { jobId: `job-${at}` }));
  assert.deepEqual(await jobs.jobCounts(GROUP), { ...NONE, waiting: MILLION });
  const ratios: number[] = [];
  while (ratios.length < 501) {
    const manyMs = await timed(() => jobs.jobCounts(GROUP));
    ratios.push(manyMs / (await timed(() => few.jobCounts(GROUP))));
  }
  const countRatio = Number(ratios.sort((a, b) => a - b)[250]?.toFixed(2));
  const figures = { countRatio, ...(await cancelBesideAppends(client, "waiting", MILLION)) };
  assert.equal((await jobs.jobState(GROUP, { jobId: "job-7" })).state, "cancelled");
  await inCalls(MILLION / 10, async (at) => {
    assert.equal((await jobs.produce(RECORD, { jobId: `job-${10 * at}` })).duplicate, false);
  });
  assert.deepEqual(await jobs.jobCounts(GROUP), { ...NONE, waiting: MILLION / 10 });
  assert.ok(figures.cancelMs <= CANCEL_MS_MAX, JSON.stringify(figures));
  assert.ok(countRatio <= COUNT_RATIO_MAX, JSON.stringify(figures));
  return figures;
}

/** The first job of each key fails. A new leader has none of the other jobs' offsets in memory. */
async function behindRetries(
  { client, killLeader }: Stage,
  keys: number,
  length: number,
  keyAt: (offset: number) => number,
): Promise<Figures> {
  const jobs = await queue(client, "jobs");
  const producer = jobs.producer();
  for (let at = 0; at < length; at++) await producer.send({ ...RECORD, key: String(keyAt(at)) });
  await producer.close();
  const last = await jobs.produce({ key: "last", value: "last" });
  const backoff = { delayMsMin: DAY_MS, delayMsMax: DAY_MS };
  const failing = jobs.consumer(GROUP, { backoff, onError: () => undefined });
  const running = failing.run((record) => assert.equal(record.text(), "last"), {
    concurrency: 500,
  });
  await jobs.waitForJob(GROUP, last);
  await Promise.all([failing.close(), running]);
  await killLeader();
  assert.deepEqual(await jobs.jobCounts(GROUP), {
    ...NONE,
    retrying: keys,
    waiting: length - keys,
  });
  const figures = await cancelBesideAppends(client, "waiting", length - keys);
  assert.ok(figures.cancelMs <= CANCEL_MS_MAX, JSON.stringify(figures));
  assert.equal((await jobs.jobState(GROUP, { offset: length - 1 })).state, "cancelled");
  const added = await jobs.produce({ ...RECORD, key: String(keyAt(length - 1)) });
  await client.changeGroup(GROUP, { retryAll: true });
  const ran = new Set<number>();
  await jobs.consumer(GROUP, { follow: false }).run(({ offset }) => void ran.add(offset));
  assert.deepEqual([ran.size, ran.has(added.offset)], [keys + 1, true]);
  assert.notEqual((await jobs.jobState(GROUP, { offset: length - 1 })).state, "finished");
  return figures;
}

async function delayedJobs({ client, killLeader }: Stage): Promise<Figures> {
  const jobs = await queue(client, "jobs");
  await inCalls(500, (at) => jobs.produce(RECORD, { id: `schedule-${at}`, cron: "0 0 29 2 *" }));
  await inCalls(DELAYED, (at) => {
    const delayMs = DAY_MS + ((at * 7_919) % DAY_MS);
    return jobs.produce(RECORD, at % 2 === 0 ? { delayMs } : { delayMs, jobId: `job-${at}` });
  });
  assert.deepEqual(await jobs.jobCounts(GROUP), { ...NONE, delayed: DELAYED });
  assert.ok(await jobs.cancelJob(GROUP, { jobId: "job-1" }));
  await killLeader();
  assert.deepEqual(await jobs.jobCounts(GROUP), { ...NONE, delayed: DELAYED - 1 });
  const figures = await cancelBesideAppends(client, "delayed", DELAYED - 1);
  assert.deepEqual(await jobs.jobCounts(GROUP), NONE);
  assert.equal((await client.pendingPage("jobs")).count, 500);
  assert.equal((await jobs.jobState(GROUP, { jobId: "job-3" })).state, "cancelled");
  assert.equal((await jobs.produce(RECORD, { jobId: "job-3" })).duplicate, false);
  return figures;
}

const PARTS: Readonly<Record<string, (stage: Stage) => Promise<Figures>>> = {
  "a million jobs with ids": millionIds,
  "a million behind 100 retrying jobs": (stage) =>
    behindRetries(stage, 100, MILLION + 100, (offset) => offset % 100),
  "15,000 between as many retrying jobs": (stage) =>
    behindRetries(stage, RETRYING, 2 * RETRYING, (offset) => offset >> 1),
  "250,000 delayed jobs": delayedJobs,
};

export const proof: Proof = {
  name: "cancel-jobs",
  title: "With 1 GiB, large queues are counted exactly and cancelled while other appends continue",
  parts: Object.keys(PARTS).length,
  async run(part) {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      await using cluster = await ClusterProcesses.start({
        folder,
        flags: ["--memory-limit=1GiB"],
      });
      await using client = connect(cluster.addresses.join(","), { timeoutMs: 120_000 });
      // A level cannot rise once a server is down.
      const finalized = await fetch(`http://${cluster.addresses[0]}/v1/cluster/finalize`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ confirm: true }),
      });
      assert.ok(finalized.ok, await finalized.text());
      const killLeader = async (): Promise<void> => {
        await cluster.end(await cluster.leader(), "SIGKILL");
        await cluster.leader();
      };
      return await (Object.values(PARTS)[part] ?? assert.fail())({ client, killLeader });
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary: (parts) =>
    parts
      .map(
        ({ cancelMs, appendMsMax, countRatio }, at) =>
          `${Object.keys(PARTS)[at]} in ${cancelMs} ms, beside appends of up to ${appendMsMax} ms` +
          (countRatio === undefined
            ? ""
            : `, counted in ${countRatio} times the time of a thousand`),
      )
      .join("; "),
};
