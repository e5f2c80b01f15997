import { getHeapSpaceStatistics, setFlagsFromString } from "node:v8";
import { afterCollections, boundGarbage, collectAfterBursts } from "./garbage.ts";
import { dedicateProcess, memoryPlan, usedMemoryBytes } from "./process-memory.ts";

/** The heap may grow by this fraction of the live data, to four times its size. V8 chooses the same if marking is fast. */
const HEAP_GROWING_PERCENT = 300;
/** The minimum growth, which applies as the heap approaches its memory budget. */
const HEAP_GROWING_PERCENT_MIN = 20;
/** The minimum interval between checks of the flags, because a small young generation is collected very often. */
const CHECK_MS = 50;

/** The values that were last set. */
const flags = new Map<string, number>();
let nextCheckMs = 0;

/**
 * Lets the heap grow to four times the live data between two garbage collections. V8 counts the bytes of buffers, but
 * chooses the growth by the allocation rate of objects, which is low in a server. By default it would mark 20 MB of
 * objects for each 20 MB of appended data, forty times a second, which costs more than all other work.
 *
 * Near the memory limit, garbage is collected sooner. The server's caches may also grow with a container's limit.
 *
 * This changes the whole process, so only a process that runs nothing but a server or a command should call it.
 */
export function letHeapGrow(): void {
  if (flags.size > 0) return;
  // Requests that wait survive collections, so V8 starts to allocate their objects in the old generation. Those then
  // keep each finished request's records alive until a full collection, which doubles the time spent in pauses.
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
  // Node 25 has no such flag, and Node 26 does not need it. Setting it after startup does not shrink the young
  // generation.
  if (process.versions.node.startsWith("24.")) {
    setFlag("scavenger-max-new-space-capacity-mb", youngBufferBytes / 2 ** 20);
  }
}

function setFlag(name: string, value: number): void {
  if (flags.get(name) !== value) setFlagsFromString(`--${name}=${value}`);
  flags.set(name, value);
}
