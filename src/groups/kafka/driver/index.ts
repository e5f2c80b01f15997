/**
 * # groups/kafka/driver: the groups of Kafka's clients on the leader
 *
 * `../core` decides about members, rebalances and offsets. This folder drives it, as `replica` drives `raft`: it adds the
 * clock and the permissions, and stores the groups in the internal topic `__proglog_groups`. It also passes on the
 * requests of transactional producers, because they commit offsets. The commands of operators are in `groups/admin`.
 *
 * Invariants:
 *
 * - Only the leader coordinates. A new leader reads the stored groups before it answers.
 * - Each append states its offset, so a former leader cannot overwrite the groups of the next one.
 * - An offset of a transaction is either pending or in the table for a reader that asks for stable offsets.
 * - A name belongs either to Kafka's clients or to consumers. No group gets a new name until both kinds are read.
 * - Session timers run only after `GroupService.start`. Members cannot send heartbeats to a server without a port for them.
 *
 * This folder knows no wire protocol: `protocols/kafka` decodes the requests and the assignments.
 */
export type { GroupOffsets } from "./consumer-names.ts";
export { Coordinator, type GroupClient } from "./coordinator.ts";
export { notCoordinating } from "./errors.ts";
export { GroupService, type LoadedGroups } from "./group-service.ts";
