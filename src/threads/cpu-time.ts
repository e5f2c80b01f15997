/** The CPU time of all threads of the process. Reading it is a system call. */
export function processCpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

/**
 * A counter that rises while the event loop has work but no CPU. The CPU time of other threads is subtracted too, so the
 * difference between two readings is a lower bound, and can be negative.
 */
export function cpuWaitMs(): number {
  return performance.eventLoopUtilization().active - processCpuMs();
}
