/**
 * # threads: starts worker threads, schedules libuv's thread pool, and reads CPU time
 *
 * All worker threads are started through this module, which prevents them from running the host application's loaders
 * and preload scripts again. It is separate from `base` because it needs Node, and `base` must also run in browsers.
 */
export { cpuWaitMs, processCpuMs } from "./cpu-time.ts";
export { grantLeases, requestLeases } from "./io-leases.ts";
export {
  acquireThread,
  BACKGROUND_FLOW,
  CATCH_UP_FLOW,
  COMPUTE_FLOW,
  delegateScheduling,
  lendWriteThread,
  METADATA_FLOW,
  scheduled,
  scheduledLookup,
  WRITE_FLOW,
} from "./io-pool.ts";
export type { IoFlow } from "./io-scheduler.ts";
export { startThread } from "./start-thread.ts";
