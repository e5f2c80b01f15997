import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Deferred } from "../../../src/base/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client, Queue } from "../../../src/clients/node/index.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { ClusterProcesses } from "../support/cluster.ts";

const CONCURRENCY = 64;
const JOBS = 20_000;
const TENANTS = 10_000;
/** Many short rounds, so that the median omits those that include a rewrite of the stored rows. */
const ROUNDS = 15;
/** 100 bytes as JSON. */
const RESULT = "x".repeat(98);

interface Stage {
  readonly cluster: ClusterProcesses;
  readonly client: Client;
}

async function add(jobs: Queue, count: number, tenantAt?: (at: number) => string): Promise<void> {
  for (let from = 0; from < count; from += 10_000) {
    const items = Array.from({ length: 10_000 }, (_, at) => ({
      data: from + at,
      tenant: tenantAt?.(from + at),
    }));
    await jobs.addAll(items);
  }
}

/** Counts the large tenant's jobs that start between the commit of another tenant's job and its start. */
async function fairness({ client }: Stage): Promise<Figures> {
  const jobs = await client.queue("jobs");
  await add(jobs, 500_000, () => "large");
  let starts = 0;
  let startsBefore = 0;
  let overtakenMax = 0;
  await using _worker = jobs.work(
    async ({ tenant }) => {
      if (tenant === "large") starts += 1;
      else startsBefore = starts;
      await new Promise((resolve) => setTimeout(resolve, 20));
    },
    { concurrency: CONCURRENCY },
  );
  for (let at = 0; at < 50; at++) {
    const job = await jobs.add(at, { tenant: `small-${at}` });
    const startsAtCommit = starts;
    await jobs.wait(job, { timeoutMs: 10_000 });
    overtakenMax = Math.max(overtakenMax, startsBefore - startsAtCommit);
  }
  const figures = {
    waiting: (await jobs.counts()).waiting,
    concurrency: CONCURRENCY,
    overtakenMax,
  };
  assert.ok(figures.waiting > 450_000 && overtakenMax <= CONCURRENCY, JSON.stringify(figures));
  return figures;
}

/** The CPU time of the server and of this process. */
function cpuMicros({ cluster }: Stage): number {
  const tasks = `/proc/${cluster.server(0).pid}/task`;
  const nanos = readdirSync(tasks).map((id) =>
    Number.parseInt(readFileSync(join(tasks, id, "schedstat"), "latin1")),
  );
  const { user, system } = process.cpuUsage();
  return user + system + nanos.reduce((sum, each) => sum + each) / 1_000;
}

async function handlingMicros(stage: Stage, jobs: Queue): Promise<number> {
  const before = cpuMicros(stage);
  const { promise, resolve } = new Deferred<void>();
  let count = 0;
  const worker = jobs.work(
    () => {
      if (++count === JOBS) resolve();
      return RESULT;
    },
    { concurrency: CONCURRENCY },
  );
  await promise;
  await worker.close();
  return (cpuMicros(stage) - before) / JOBS;
}

async function costs(stage: Stage): Promise<Figures> {
  const { client } = stage;
  const kinds = [
    { jobs: await client.queue("plain"), micros: [] as number[] },
    {
      jobs: await client.queue("tenants"),
      micros: [] as number[],
      tenantAt: (at: number) => `tenant-${at % TENANTS}`,
    },
    { jobs: await client.queue("results", { outcomes: true }), micros: [] as number[] },
  ];
  // The first round warms up the code.
  for (let round = 0; round <= ROUNDS; round++) {
    for (const { jobs, micros, tenantAt } of kinds) {
      await add(jobs, JOBS, tenantAt);
      const each = await handlingMicros(stage, jobs);
      if (round > 0) micros.push(each);
    }
  }
  const [plain = 0, tenants = 0, results = 0] = kinds.map(
    ({ micros }) => micros.sort((a, b) => a - b)[ROUNDS >> 1],
  );
  const ratioOf = (micros: number): number => Number((micros / plain).toFixed(2));
  const figures = {
    plainMicros: Math.round(plain),
    tenantsRatio: ratioOf(tenants),
    resultsRatio: ratioOf(results),
  };
  assert.ok(figures.tenantsRatio <= 1.2 && figures.resultsRatio <= 1.25, JSON.stringify(figures));
  return figures;
}

const PARTS = [fairness, costs];

export const proof: Proof = {
  name: "tenants",
  title: "A tenant's backlog delays no other tenant, and tenants and results cost little CPU time",
  parts: PARTS.length,
  async run(part) {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      await using cluster = await ClusterProcesses.start({
        folder,
        count: 1,
        flags: ["--memory-limit=1GiB"],
      });
      await using client = connect(cluster.addresses.join(","), { timeoutMs: 120_000 });
      return await (PARTS[part] ?? assert.fail())({ cluster, client });
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary: (parts) => parts.map((figures) => JSON.stringify(figures)).join("; "),
};
