/** The program of a thread. Its first message says that it is ready. */
import { getHeapStatistics } from "node:v8";
import { parentPort, workerData } from "node:worker_threads";
import { Collector, memoryPlan } from "#memory";
import { Jobs, problemOf } from "./jobs.ts";
import type { Problem } from "./jobs.ts";
import { ownStatFile } from "./processor-time.ts";

export interface Answer {
  readonly result?: unknown;
  readonly problem?: Problem;
  /** Sent apart from the results, and only now and then. */
  readonly memory?: Memory;
}

export interface Memory {
  readonly bytes: number;
  /** What the last collection has left: the program, and the parsed schemas. */
  readonly liveBytes: number;
}

/** A thread cannot allocate much in this time, and the statistics take longer than a small job. */
const MEMORY_INTERVAL_MS = 10;
/** Smaller changes are not reported. */
const MEMORY_STEP_BYTES = 2 ** 20;

// A batch can have a refusal for each record, and their stacks are never shown.
Error.stackTraceLimit = 0;
const jobs = new Jobs(workerData as Int32Array);
const collector = new Collector();
let reportedBytes = 0;
let measuredAtMs = -Infinity;

function answerTo([name, given]: [keyof Jobs, unknown[]]): Answer {
  try {
    return { result: (jobs[name] as (...given: unknown[]) => unknown)(...given) };
  } catch (caught) {
    return { problem: problemOf(caught) };
  }
}

/** V8 would leave the garbage of a large record until the heap is nearly full, and does nothing in an idle thread. */
function reportMemory(): void {
  if (collector.hasGrownBy(memoryPlan().schemaThreadGarbageBytes)) collector.collect();
  const heap = getHeapStatistics();
  const bytes = heap.total_physical_size + heap.external_memory;
  if (Math.abs(bytes - reportedBytes) < MEMORY_STEP_BYTES) return;
  reportedBytes = bytes;
  parentPort?.postMessage({
    memory: { bytes, liveBytes: collector.liveHeapBytes },
  } satisfies Answer);
}

parentPort?.on("message", (job: [keyof Jobs, unknown[]]) => {
  parentPort?.postMessage(answerTo(job));
  if (performance.now() - measuredAtMs < MEMORY_INTERVAL_MS) return;
  measuredAtMs = performance.now();
  // After this call has returned, nothing refers to the bytes of the job.
  setImmediate(reportMemory);
});
parentPort?.postMessage({ result: ownStatFile() } satisfies Answer);
