/**
 * Forces garbage collections to keep the process within its memory limit. V8 cannot ensure that alone, because it sizes
 * each thread's heap without accounting for buffers or other threads.
 */
import { performance, PerformanceObserver } from "node:perf_hooks";
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { memoryPlan, usedMemoryBytes } from "./process-memory.ts";

/**
 * A thread may accumulate garbage up to this fraction of its live heap, even if that is more than the thread's garbage
 * budget. A collection takes time proportional to the live heap, so a large heap should be collected less often.
 */
const GARBAGE_OF_LIVE_HEAP = 0.5;
/**
 * No collection is forced while heap usage exceeds this size. The pause could delay Raft heartbeats long enough to
 * cause an election.
 */
const FORCED_HEAP_BYTES_MAX = 128 * 2 ** 20;
/**
 * The process counts as idle once its event loop utilization has stayed below `utilizationMax` for `checks` consecutive
 * intervals of `checkMs`. That is long enough for its caches to expire.
 */
const IDLE = { checkMs: 15_000, checks: 3, utilizationMax: 0.1 };
/** An idle process forces a collection only if its memory use has grown by this much. Less is not worth the pause. */
const BURST_BYTES_MIN = 32 * 2 ** 20;

/** Collects the garbage of the calling thread. */
export class Collector {
  /** The heap usage after the last forced collection. */
  liveHeapBytes = 0;
  /** The lowest usage, including buffers, since the last forced collection. */
  #floorBytes = 0;
  #gc: NodeJS.GCFunction | undefined;

  /** Whether objects and buffers have grown by more than `garbageBytes` since the last collection. */
  hasGrownBy(garbageBytes: number): boolean {
    const bytes = usedBytes();
    this.#floorBytes = Math.min(this.#floorBytes, bytes);
    return (
      bytes - this.#floorBytes > Math.max(garbageBytes, GARBAGE_OF_LIVE_HEAP * this.liveHeapBytes)
    );
  }

  /**
   * Forces a full collection. With `shrinks`, it also compacts the heap and returns empty pages to the OS, which is
   * slower.
   */
  collect(shrinks = false): void {
    this.#gc ??= gcOfNewContext() ?? exposeGc();
    this.#gc?.();
    if (shrinks) this.#gc?.({ type: "major", execution: "sync", flavor: "last-resort" });
    // V8 frees dead buffers in the background, so the measurements below could still include them. A new collection
    // first waits for that work to finish, so run a cheap minor one.
    this.#gc?.(true);
    this.liveHeapBytes = getHeapStatistics().used_heap_size;
    this.#floorBytes = usedBytes();
  }
}

/** The collector of this thread. Undefined in an application that embeds the server, whose pauses are not ours to cause. */
let threadCollector: Collector | undefined;

/**
 * Forces collections in the calling thread when the process is near its memory limit and the thread has too much
 * garbage. `share` names the thread's garbage budget in the memory plan.
 */
export function boundGarbage(share: "garbageBytes" | "poolThreadGarbageBytes"): void {
  const collector = (threadCollector = new Collector());
  afterCollections(() => {
    const plan = memoryPlan();
    // At about one budget's worth of garbage, V8 starts an incremental collection by itself. A forced collection pauses
    // the thread, so force one only when the garbage has reached twice the budget.
    if (
      collector.hasGrownBy(2 * plan[share]) &&
      mayPause() &&
      usedMemoryBytes() > plan.criticalBytes
    ) {
      collector.collect();
    }
  });
}

/**
 * Forces a collection if allocating `bytes` would bring the process near its memory limit. `boundGarbage` reacts only
 * after an allocation, which is too late for a large one.
 */
export function collectBefore(bytes: number): void {
  if (threadCollector === undefined || !mayPause()) return;
  if (usedMemoryBytes() + bytes > memoryPlan().criticalBytes) threadCollector.collect();
}

/**
 * Forces a collection once the server is idle. V8 collects only while a program allocates, so the garbage of a burst
 * would otherwise stay in memory.
 */
export function collectAfterBursts(): void {
  const collector = new Collector();
  let since = performance.eventLoopUtilization();
  let idleChecks = 0;
  let lowestBytes = usedMemoryBytes();
  const check = (): void => {
    const isIdle = performance.eventLoopUtilization(since).utilization < IDLE.utilizationMax;
    since = performance.eventLoopUtilization();
    idleChecks = isIdle ? idleChecks + 1 : 0;
    const bytes = usedMemoryBytes();
    lowestBytes = Math.min(lowestBytes, bytes);
    if (idleChecks < IDLE.checks || bytes - lowestBytes < BURST_BYTES_MIN || !mayPause()) return;
    collector.collect(true);
    lowestBytes = bytes;
  };
  setInterval(check, IDLE.checkMs).unref();
}

function mayPause(): boolean {
  return getHeapStatistics().used_heap_size <= FORCED_HEAP_BYTES_MAX;
}

/**
 * Calls `listener` after V8's own collections in this thread: every few MiB of allocations, but not while the thread is
 * idle.
 */
export function afterCollections(listener: () => void): void {
  new PerformanceObserver(listener).observe({ entryTypes: ["gc"] });
}

function usedBytes(): number {
  const heap = getHeapStatistics();
  return heap.used_heap_size + heap.external_memory;
}

/**
 * Obtains V8's `gc` function by briefly enabling `--expose-gc`. Returns undefined if the runtime does not support V8
 * flags, or if another thread disables the flag at the same moment.
 */
function exposeGc(): NodeJS.GCFunction | undefined {
  setFlagsFromString("--expose-gc");
  try {
    return gcOfNewContext();
  } finally {
    setFlagsFromString("--no-expose-gc");
  }
}

/**
 * Gets V8's `gc` function from a new VM context. In the current context, a worker thread's minified script may have its
 * own variable named `gc`.
 */
function gcOfNewContext(): NodeJS.GCFunction | undefined {
  return runInNewContext("globalThis.gc") as NodeJS.GCFunction | undefined;
}
