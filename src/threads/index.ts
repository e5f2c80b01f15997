/**
 * # threads: starts worker threads, and schedules libuv's thread pool
 *
 * Every thread of proglog starts here, so that none reruns the application's loaders and preloads. This is a
 * layer of its own because it needs Node, while `base` also runs in browsers.
 */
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
