/** The program of a thread. Its first message says that it is ready. */
import { parentPort, workerData } from "node:worker_threads";
import { Jobs, problemOf } from "./jobs.ts";

// A batch can have a refusal for each record, and their stacks are never shown.
Error.stackTraceLimit = 0;
const jobs = new Jobs(workerData as Int32Array);

parentPort?.on("message", ([name, given]: [keyof Jobs, unknown[]]) => {
  try {
    parentPort?.postMessage({ result: (jobs[name] as (...given: unknown[]) => unknown)(...given) });
  } catch (caught) {
    parentPort?.postMessage({ problem: problemOf(caught) });
  }
});
parentPort?.postMessage({});
