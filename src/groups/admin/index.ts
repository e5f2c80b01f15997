/**
 * # groups/admin: consumer groups as operators see them
 *
 * Answers the commands of operators about groups, and reports the gauges of groups. The groups of `consumers` and those of
 * Kafka's clients (`kafka`) are two sources behind one interface, `GroupSource`.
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
