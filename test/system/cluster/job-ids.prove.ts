import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "../../../src/clients/node/index.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { ClusterProcesses } from "../support/cluster.ts";

/** `ids` is one topic's share under the memory limit. */
const SIZES = [
  { limitMiB: 256, ids: 131_250 },
  { limitMiB: 1_024, ids: 1_050_000 },
] as const;
const CALLS_AT_ONCE = 1_000;
const FAILOVER_MS_MAX = 5_000;
const TICK_MS = 10;
const RECORD = { value: "x".repeat(100) };

/** The highest resident memory so far, including the mapped program. */
function peakMiBOf(pid: number | undefined): number {
  return Math.round(
    Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "latin1"))?.[1]) / 1_024,
  );
}

function cpuMsOf(pid: number | undefined): number {
  const [user, system] = readFileSync(`/proc/${pid}/stat`, "latin1")
    .replace(/.*\) /, "")
    .split(" ")
    .slice(11);
  return (Number(user) + Number(system)) * TICK_MS;
}

async function fillAndFailOver(
  folder: string,
  { limitMiB, ids }: (typeof SIZES)[number],
): Promise<Figures> {
  await using cluster = await ClusterProcesses.start({
    folder,
    flags: [`--memory-limit=${limitMiB}MiB`],
  });
  await using client = connect(cluster.addresses.join(","), { timeoutMs: 60_000 });
  const jobs = client.topic("jobs", { create: true });
  const add = (at: number) => jobs.produce(RECORD, { jobId: `job-${at}` });
  const addAll = async (count: number, isDuplicate: boolean) => {
    for (let from = 0; from < count; from += CALLS_AT_ONCE) {
      const length = Math.min(CALLS_AT_ONCE, count - from);
      const results = await Promise.all(Array.from({ length }, (_, at) => add(from + at)));
      assert.ok(
        results.every(
          ({ duplicate, offset }, at) => duplicate === isDuplicate && offset === from + at,
        ),
      );
    }
  };
  await addAll(ids - 1, false);

  const pids = cluster.addresses.map((_, at) => cluster.server(at).pid);
  const first = await cluster.leader();
  const peaks = pids.map(peakMiBOf);
  const cpuMs = pids.map(cpuMsOf);
  const killedAtMs = performance.now();
  await cluster.end(first, "SIGKILL");
  assert.equal((await add(ids - 1)).duplicate, false);
  const failoverMs = Math.round(performance.now() - killedAtMs);
  const next = await cluster.leader();
  const failoverCpuMs = cpuMsOf(pids[next]) - (cpuMs[next] ?? 0);

  await using impatient = connect(cluster.addresses[next] ?? "", { retry: { attemptsMax: 1 } });
  await assert.rejects(impatient.topic("jobs").produce(RECORD, { jobId: "more" }), {
    code: "RESOURCE_EXHAUSTED",
    message: new RegExp(`"jobs" has ${ids} unfinished ids`),
  });
  await client.topic("other", { create: true }).produce(RECORD, { jobId: "more" });
  await addAll(ids, true);
  const peakMiB = Math.max(...peaks, peakMiBOf(pids[next]));
  const figures = {
    limitMiB,
    ids,
    peakMiB,
    failoverMs,
    failoverCpuMs,
    fillCpuMs: cpuMs[first] ?? 0,
  };
  assert.ok(peakMiB < limitMiB && failoverMs <= FAILOVER_MS_MAX, JSON.stringify(figures));
  return figures;
}

export const proof: Proof = {
  name: "job-ids",
  title:
    "A topic's full share of unfinished job ids fits the memory limit, and survives a kill of the leader",
  parts: SIZES.length,
  async run(part) {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      return await fillAndFailOver(folder, SIZES[part % SIZES.length] ?? assert.fail());
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary: (parts) =>
    parts
      .map(
        ({ ids, peakMiB, limitMiB, failoverMs, failoverCpuMs }) =>
          `${ids} ids in ${peakMiB} of ${limitMiB} MiB, 0 forgotten, a new one ${failoverMs} ms after the kill (${failoverCpuMs} ms of CPU time)`,
      )
      .join("; "),
};
