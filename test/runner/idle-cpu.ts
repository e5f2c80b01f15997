import { cpus } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";

const SAMPLE_MS = 100;
/** Longer than the pauses of a busy test. */
const WINDOW_MS = 2_000;
const IDLE_CORES_MIN = 0.5;

/** Resolves when half a core has been idle for two seconds on average, or when `isOver` holds. */
export async function untilCpuIsIdle(isOver: () => boolean): Promise<void> {
  const samples: number[] = [];
  while (!isOver()) {
    samples.push(idleMs());
    const before = samples.at(-1 - WINDOW_MS / SAMPLE_MS);
    if (before !== undefined && idleMs() - before >= IDLE_CORES_MIN * WINDOW_MS) return;
    await sleep(SAMPLE_MS);
  }
}

/** Includes the time of low-priority processes, which give way to tests. */
function idleMs(): number {
  return cpus().reduce((sum, { times }) => sum + times.idle + times.nice, 0);
}
