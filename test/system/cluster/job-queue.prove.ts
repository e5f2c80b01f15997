/** Two million jobs pass through a topic that keeps unfinished records for one second, with a worker outage. */
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, realpathSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/clients/node/index.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { ClusterProcesses } from "../support/cluster.ts";

const MiB = 1024 * 1024;
const JOB_BYTES = 1024;
const STEADY_JOBS = 700_000;
const OUTAGE_JOBS = 600_000;
const JOBS = 2 * STEADY_JOBS + OUTAGE_JOBS;
/** The producer sends one step at a time, and stays at most `LAG_MAX` ahead of a running worker. */
const STEP_JOBS = 1_000;
const STEP_MS = 125;
const LAG_MAX = 10_000;
/** Retention runs every ten seconds, and takes two passes to delete a segment. This is the input of 40 s. */
const STEADY_BYTES_MAX = 320 * MiB;
const DRAINED_BYTES_MAX = 64 * MiB;
const PATIENCE_MS = 600_000;

function bytesIn(directory: string): number {
  return readdirSync(directory, { recursive: true, encoding: "utf8" })
    .map((name) => statSync(join(directory, name), { throwIfNoEntry: false })?.size ?? 0)
    .reduce((sum, size) => sum + size, 0);
}

async function until(what: string, holds: () => boolean): Promise<void> {
  const lateMs = performance.now() + PATIENCE_MS;
  while (!holds()) {
    assert.ok(performance.now() < lateMs, `not within ${PATIENCE_MS} ms: ${what}`);
    await sleep(200);
  }
}

async function runQueue(folder: string): Promise<Figures> {
  await using cluster = await ClusterProcesses.start({
    folder,
    flags: ["--segment-bytes", "8MiB"],
  });
  await using client = connect(cluster.addresses.join(","));
  await client.createTopic("jobs", { retention: { ms: 1_000, keepUnfinished: true } });
  const topic = client.topic("jobs");
  await using producer = topic.producer({ deliveryTimeoutMs: PATIENCE_MS });
  const diskBytes = (): number =>
    Math.max(...cluster.addresses.map((_, at) => bytesIn(cluster.dataDir(at))));
  const isHandled = new Uint8Array(JOBS);
  let handled = 0;
  let sent = 0;
  const startWorker = (): AsyncDisposable => {
    const worker = topic.consumer("mailer", { onError: () => undefined });
    void worker.run(
      (record) => {
        const number = Number.parseInt(record.text(), 10);
        if (isHandled[number] === 0) handled += 1;
        isHandled[number] = 1;
      },
      { concurrency: 1_000 },
    );
    return worker;
  };
  /** Resolves with the largest disk use meanwhile. */
  const produce = async (count: number, lagMax: number): Promise<number> => {
    let peakBytes = 0;
    for (let step = 1; step <= count / STEP_JOBS; step++) {
      const paced = sleep(STEP_MS);
      for (let at = 0; at < STEP_JOBS; at++) {
        await producer.send({ value: String(sent++).padEnd(JOB_BYTES) });
      }
      await paced;
      await until("the worker keeps up", () => sent - handled <= lagMax);
      if (step % 10 === 0) peakBytes = Math.max(peakBytes, diskBytes());
    }
    await producer.flush();
    return peakBytes;
  };
  const drain = async (): Promise<number> => {
    await until("all jobs are handled", () => handled === sent);
    await until("the disks are freed", () => diskBytes() <= DRAINED_BYTES_MAX);
    return diskBytes();
  };

  await using first = startWorker();
  const before = await produce(STEADY_JOBS, LAG_MAX);
  await first[Symbol.asyncDispose]();
  const outage = await produce(OUTAGE_JOBS, Infinity);
  assert.equal((await client.topicReaders(["jobs"])).holds?.[0]?.group, "mailer");
  await using _second = startWorker();
  const drained = await drain();
  const after = await produce(STEADY_JOBS, LAG_MAX);
  await drain();
  const sizes = { before, outage, drained, after };
  assert.ok(
    Math.max(before, after) <= STEADY_BYTES_MAX && outage > 1.5 * STEADY_BYTES_MAX,
    JSON.stringify(sizes),
  );
  assert.equal((await client.describeGroup("mailer")).topics[0]?.skippedRecords, 0);
  assert.deepEqual(await topic.jobState("mailer", { offset: 0 }), {
    state: "finished",
    partition: 0,
    offset: 0,
  });
  return { ...sizes, handled };
}

export const proof: Proof = {
  name: "job-queue",
  title:
    "two million jobs of 1 KiB on three servers with a retention of one second, and a worker outage",
  parts: 1,
  async run() {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      return await runQueue(folder);
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary([figures = {}]) {
    const size = (name: string): string => `${Math.round((figures[name] ?? 0) / MiB)} MiB`;
    return (
      `all ${figures["handled"]?.toLocaleString("en")} jobs were handled; a server used at most ${size("before")} before the outage, ` +
      `${size("outage")} during it, ${size("drained")} after the backlog, and at most ${size("after")} under the load that followed`
    );
  },
};
