import { getHeapSpaceStatistics, setFlagsFromString } from "node:v8";
import { afterCollections, boundGarbage, collectAfterBursts } from "./garbage.ts";
import { dedicateProcess, memoryPlan, usedMemoryBytes } from "./process-memory.ts";

/**
 * How much the heap may grow between collections, as a percentage of the live data: 300 means to four times that size.
 * V8 chooses the same factor by itself when its marking phase is fast.
 */
const HEAP_GROWING_PERCENT = 300;
/** The minimum growth, which applies as the heap approaches its memory budget. */
const HEAP_GROWING_PERCENT_MIN = 20;
/**
 * `followPlan` adjusts the V8 flags at most once in this interval. It is called after every garbage collection, and
 * collections are very frequent if the young generation is small.
 */
const CHECK_MS = 50;

/** The value that `setFlag` last assigned to each V8 flag. */
const flags = new Map<string, number>();
let nextCheckMs = 0;

/**
 * Lets the heap grow to four times the live data between two garbage collections.
 *
 * V8's default suits a server badly. Buffer allocations count towards the next collection, but V8 derives the threshold
 * from the allocation rate of JavaScript objects, which is low. It would mark 20 MB of objects for every 20 MB of
 * appended data, forty times a second, which costs more than all other work.
 *
 * Near the memory limit, garbage is collected sooner. This function also calls `dedicateProcess`, which lets the caches
 * scale with a container's memory limit.
 *
 * The effects are process-wide, so call it only in a process that runs nothing but a server or a command.
 */
export function letHeapGrow(): void {
  if (flags.size > 0) return;
  // Disable pretenuring. Waiting requests survive minor collections, so V8 would start to allocate request objects
  // directly in the old generation. Those objects would keep a finished request's records alive until the next full
  // collection, which doubles the total pause time.
  setFlagsFromString("--no-allocation-site-pretenuring");
  dedicateProcess();
  followPlan();
  afterCollections(followPlan);
  boundGarbage("garbageBytes");
  collectAfterBursts();
}

/**
 * Adjusts V8's growth flags to the memory plan. Node sizes the heap at startup, unaware of `memory-limit` or a parent
 * cgroup, and only the heap's growth can be changed afterwards.
 */
function followPlan(): void {
  if (performance.now() < nextCheckMs) return;
  nextCheckMs = performance.now() + CHECK_MS;
  const { oldSpaceBytes, garbageBytes, pressureBytes, semiSpaceBytes, youngBufferBytes } =
    memoryPlan();
  let youngBytes = 0;
  let oldBytes = 0;
  for (const space of getHeapSpaceStatistics()) {
    if (space.space_name === "new_space") youngBytes = space.space_size;
    else oldBytes += space.space_used_size;
  }
  const headroomBytes = Math.min(
    oldSpaceBytes - oldBytes,
    usedMemoryBytes() > pressureBytes ? garbageBytes : Infinity,
  );
  const percent = 10 * Math.round((10 * headroomBytes) / oldBytes);
  setFlag(
    "heap-growing-percent",
    Math.max(HEAP_GROWING_PERCENT_MIN, Math.min(HEAP_GROWING_PERCENT, percent)),
  );
  // This flag is set at each check, because Node 20 resets it whenever a thread starts.
  if (youngBytes >= 2 * semiSpaceBytes) setFlagsFromString("--semi-space-growth-factor=1");
  // The flag below makes V8 free short-lived buffers sooner (see `youngBufferBytes`). Despite its name, it does not
  // shrink the young generation when set after startup. Node 25 lacks the flag, and Node 26 does not need it.
  if (process.versions.node.startsWith("24.")) {
    setFlag("scavenger-max-new-space-capacity-mb", youngBufferBytes / 2 ** 20);
  }
}

function setFlag(name: string, value: number): void {
  if (flags.get(name) !== value) setFlagsFromString(`--${name}=${value}`);
  flags.set(name, value);
}
