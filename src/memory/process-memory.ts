/** The memory plan of this process. All its servers and logs share one, because they share the memory. */
import { totalmem } from "node:os";
import { getEnvironmentData, setEnvironmentData } from "node:worker_threads";
import { keepsFreedMemory } from "./allocator.ts";
import { containerLimitBytes, readKernelFile } from "./cgroup.ts";
import { oldSpaceFlagBytes, usableHeapBytes } from "./heap-size.ts";
import { MEMORY_LIMIT_BYTES_MIN, planMemory } from "./memory-plan.ts";
import type { MemoryPlan } from "./memory-plan.ts";

/**
 * The server warns if the heap limit exceeds this fraction of the memory limit. 75% is tolerated because it is a common
 * recommendation for Node.
 */
const TOLERATED_HEAP_FRACTION = 0.75;
/** The `setEnvironmentData` key through which worker threads receive the memory plan. */
const PLAN_KEY = "proglog.memoryPlan";

let settingBytes = Infinity;
let ownsProcess = false;
let plan = getEnvironmentData(PLAN_KEY) as MemoryPlan | undefined;

export function memoryPlan(): MemoryPlan {
  if (plan !== undefined) return plan;
  const containerBytes = containerLimitBytes();
  plan = planMemory({
    limitBytes: Math.min(settingBytes, containerBytes, totalmem()),
    heapBytes: usableHeapBytes(),
    isDedicated: settingBytes < Infinity || (ownsProcess && containerBytes < totalmem()),
    keepsFreedMemory: keepsFreedMemory(),
  });
  setEnvironmentData(PLAN_KEY, plan);
  return plan;
}

/**
 * Applies the `memory-limit` setting; 0 restores the default. Components that are already running may continue to use
 * the budgets computed from the previous limit.
 */
export function setMemoryLimit(bytes: number): void {
  if ((bytes || Infinity) === settingBytes) return;
  settingBytes = bytes || Infinity;
  plan = undefined;
}

/**
 * Declares that the server is not embedded in an application. Its caches may then be sized for the container's full
 * memory limit.
 */
export function dedicateProcess(): void {
  ownsProcess = true;
  plan = undefined;
}

/** The memory that the kernel cannot reclaim: `RssAnon` on Linux, and the resident set on other systems. */
export function usedMemoryBytes(): number {
  const kiB = /^RssAnon:\s*(\d+)/m.exec(readKernelFile("/proc/self/status"))?.[1];
  return kiB === undefined ? process.memoryUsage.rss() : 1_024 * Number(kiB);
}

/** Why the process may not fit into its limit, as sentences for the operator. */
export function memoryProblems(): string[] {
  const { limitBytes, oldSpaceBytes } = memoryPlan();
  const heapBytes = oldSpaceFlagBytes() ?? 0;
  const inMiB = (bytes: number): number => Math.floor(bytes / 2 ** 20);
  const limit = `${inMiB(limitBytes)} MiB`;
  const problems: string[] = [];
  if (limitBytes < MEMORY_LIMIT_BYTES_MIN) {
    problems.push(
      `the memory limit is ${limit}, so the server may run out of memory under load: raise memory-limit or the container's limit to at least ${inMiB(MEMORY_LIMIT_BYTES_MIN)} MiB`,
    );
  }
  if (settingBytes < Infinity && settingBytes > limitBytes) {
    problems.push(
      `memory-limit is ${inMiB(settingBytes)} MiB, but the container or machine has only ${limit}, so the server is using that as its limit: lower or remove the setting`,
    );
  }
  if (heapBytes > TOLERATED_HEAP_FRACTION * limitBytes) {
    problems.push(
      `Node's heap limit of ${inMiB(heapBytes)} MiB leaves too little memory for buffers within the ${limit} memory limit: replace Node's heap option with --max-old-space-size=${inMiB(oldSpaceBytes)}`,
    );
  }
  return problems;
}
