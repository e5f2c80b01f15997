import { Worker } from "node:worker_threads";

const BEATS_PER_LIMIT = 10;

/**
 * Prints the stack and kills this process if its event loop is blocked for this long. All clients of a run share
 * that loop, so one that spins disables every time limit.
 */
export function watchForStall(stallMsMax: number): Disposable {
  const thread = new Worker(new URL("stall-watch.mjs", import.meta.url), {
    workerData: { stallMsMax },
    execArgv: [],
  });
  const beats = setInterval(() => thread.postMessage(undefined), stallMsMax / BEATS_PER_LIMIT);
  return {
    [Symbol.dispose]() {
      clearInterval(beats);
      void thread.terminate();
    },
  };
}
