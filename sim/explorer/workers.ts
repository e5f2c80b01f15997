/** Spreads an exploration over processes. This file is also their entry point. */
import { fork } from "node:child_process";
import { print } from "../command-line.ts";
import { loadExplorer } from "./bugs/plant.ts";
import { type Exploration, type ExploreOptions, mergeInto } from "./explore.ts";
import { describeFinding } from "./report.ts";

export interface Job extends ExploreOptions {
  readonly bug: string | undefined;
}

export interface JobResult {
  readonly exploration: Exploration;
  readonly cpuSeconds: number;
}

export async function runOnWorkers(job: Job, count: number): Promise<JobResult> {
  if (count === 1) return runHere(job);
  const parts = await Promise.all(
    Array.from({ length: count }, (_, index) => runInChild({ ...job, shard: { index, count } })),
  );
  return parts.reduce((total, part) => ({
    exploration: mergeInto(total.exploration, part.exploration),
    cpuSeconds: total.cpuSeconds + part.cpuSeconds,
  }));
}

async function runHere(job: Job): Promise<JobResult> {
  const { explore } = await loadExplorer(job.bug);
  // The engine handles many errors, and only `--repeat` prints their stacks.
  Error.stackTraceLimit = 0;
  const exploration = await explore(job, (finding) => print(describeFinding(finding, job.bug)));
  const { user, system } = process.cpuUsage();
  return { exploration, cpuSeconds: (user + system) / 1e6 };
}

function runInChild(job: Job): Promise<JobResult> {
  const child = fork(import.meta.filename, { serialization: "advanced" });
  return new Promise((resolve, reject) => {
    child.once("error", reject);
    child.once("exit", (code, signal) => reject(new Error(`a worker exited: ${signal ?? code}`)));
    child.once("message", (result) => {
      resolve(result as JobResult);
      child.disconnect();
    });
    child.send(job);
  });
}

if (process.argv[1] === import.meta.filename) {
  // A worker must not outlive an interrupted command.
  process.once("disconnect", () => process.exit());
  process.once("message", (job: Job) => void runHere(job).then((result) => process.send?.(result)));
}
