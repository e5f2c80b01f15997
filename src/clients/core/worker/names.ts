import { randomId, systemRandom, textPrefix } from "#base";

/** Leaves space for the rest of the worker name within `consumerNameCharsMax`. */
const HOST_CHARS_MAX = 72;

let processId: string | undefined;
let workersCount = 0;

/**
 * Returns a worker name of the form `<host>:<process id>#<number>`. The part before `#` tells the server which workers
 * share a process, and therefore crash together on a poison record. The process id is random, because containers reuse
 * host names and pids.
 */
export function nextWorkerName(host: string): string {
  processId ??= randomId(systemRandom).toString(36);
  workersCount += 1;
  return `${textPrefix(host, HOST_CHARS_MAX)}:${processId}#${workersCount}`;
}
