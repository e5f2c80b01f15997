import { readFileSync, readlinkSync } from "node:fs";

/** Linux reports times in hundredths of a second, whatever the kernel's own tick is. */
const STAT_UNIT_MS = 10;

/** The path of the calling thread's `stat` file on Linux. Undefined on other systems. */
export function ownStatFile(): string | undefined {
  try {
    return `/proc/${readlinkSync("/proc/thread-self")}/stat`;
  } catch {
    return undefined;
  }
}

/**
 * Returns a function that reads a thread's CPU time in milliseconds, even while the thread is busy. If `statFile` is
 * unreadable, it falls back to the CPU time of the whole process. The fallback overestimates the thread's time, but
 * unlike wall-clock time, it excludes time spent waiting for a CPU.
 */
export function processorClock(statFile: string | undefined): () => number {
  let lastMs = statFile === undefined ? undefined : threadMs(statFile);
  if (statFile === undefined || lastMs === undefined) return processMs;
  return () => (lastMs = threadMs(statFile) ?? (lastMs as number));
}

function processMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

/** The thread's CPU time. Undefined if the thread has exited, or the process has no file descriptor left. */
function threadMs(statFile: string): number | undefined {
  try {
    const stat = readFileSync(statFile, "latin1");
    // `utime` and `stime` are fields 14 and 15. Field 2 is a name in parentheses, which can contain spaces.
    const [user, system] = stat.slice(stat.lastIndexOf(")")).split(" ").slice(12, 14);
    return (Number(user) + Number(system)) * STAT_UNIT_MS;
  } catch {
    return undefined;
  }
}
