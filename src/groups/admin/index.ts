/**
 * # groups/admin: consumer groups as operators see them
 *
 * Handles admin commands for groups, and reports group metrics. Native consumer groups (`consumers`) and Kafka groups
 * (`kafka`) are two sources behind one interface, `GroupSource`.
 *
 * Invariants:
 *
 * - Only the leader responds, after a read barrier, so a response reflects all earlier commits.
 * - Each source checks the permission of the client. A list omits the groups that the client may not see.
 * - The size of each response is limited, and so is the work in one turn of the event loop.
 */
export { GroupAdmin } from "./admin.ts";
export { GroupMetrics } from "./metrics.ts";
export { RemovalFence } from "./removal-fence.ts";
export { GroupRetentionGuard } from "./retention-guard.ts";
