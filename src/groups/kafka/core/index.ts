/**
 * # groups/kafka/core: the coordinator of Kafka's consumer groups
 *
 * A consumer group shares the partitions of its topics: its members join, one of them assigns the partitions, and all
 * commit offsets. This is Kafka's classic protocol, with static members (KIP-345, KIP-814), required member ids
 * (KIP-394) and cooperative rebalances (KIP-429). In a modern group (KIP-848, `group.protocol=consumer`), the
 * coordinator assigns the partitions, and moves them in heartbeat responses.
 *
 * This folder is a deterministic state machine without clock, random source, log and network. The
 * leader of the replicated log coordinates all groups:
 *
 *     request → Groups → GroupCore → reply, now or later
 *                                  → append → log → GroupTable → appended → reply
 *
 * - `GroupCore` is the coordinator of one group, with the events of `event.ts` and the actions of
 *   `action.ts`. `join`, `rebalance`, `sync`, `departure` and `offsets` are its rules; they share a
 *   `GroupContext`.
 * - `modern/` has the rules of modern groups, on the same context. `heartbeat` is their entry point, `targets`
 *   decides where the partitions should be, `reconcile` moves them there, and `journal` orders the changes.
 * - `owner` tracks which authenticated client (subject) owns a group, and `shares` limits the total size of each
 *   owner's groups.
 * - `Groups` owns the cores of a server. Drivers use only this class.
 * - `GroupTable` is the groups' stored state: the result of the last rebalance, and committed
 *   offsets. The driver stores its entries, and a new leader reads them (`src/groups/kafka/driver/group-log.ts`).
 * - `AssignedTopics` is the part of the table that lets retention wait for a group before its first commit.
 *
 * ## What the driver does
 *
 * The leader:
 *
 * 1. Call `load` after the election. Clients get a retryable error while the groups are loading.
 * 2. Apply all entries of earlier leaders to a `GroupTable`, and pass that table to `elected`.
 * 3. Pass each request to `handle`, with a unique request id and, for JoinGroup, a new UUID. Resolve topic names to ids
 *    first. Leave the id of an unknown topic undefined, so that only its partitions fail.
 * 4. Execute the returned actions in order. `reply` completes a request, and its body has the fields of the Kafka
 *    response. For offset requests, it has only an error code per partition, in request order. `append` proposes a log
 *    entry. The entries of one group must be appended in the order of their actions.
 * 5. When an entry is committed, apply it to the table first, and then call `appended`. If the log has rejected it,
 *    call `appended` with `isCommitted: false`. If the outcome is unknown because another server leads, `deposed` is
 *    enough.
 * 6. Keep one timer that calls `tick` at `nextAtMs`. That time can change with every call, and can exceed the longest
 *    timer delay (`limits.timerMsMax`). After a process pause, handle the queued requests first, so that they renew
 *    their sessions before `tick` expires them.
 * 7. Call `deposed` as soon as another server leads. It rejects all waiting requests. The next
 *    election begins with step 1.
 *
 * The driver handles some requests itself. OffsetFetch reads the table, but only after a confirmation
 * that this server still leads: a deposed leader may not have the latest commits. DescribeGroups and
 * ListGroups use `describe` and `list`.
 *
 * ## Invariants
 *
 * - Each request gets exactly one reply.
 * - Assignments, commits and the new id of a static member are committed before the response is sent. So a leader change
 *   causes no rebalance, and loses no acknowledged commit.
 * - Offset commits that were accepted before an assignment precede it in the log, so a partition's new owner sees them.
 * - A modern member gets a partition only after its previous owner has confirmed the revocation, or was removed.
 * - The cost of a request is proportional to the number of members that it affects. Only the start and the end of a
 *   rebalance iterate over all members.
 * - Everything has a limit: see `group…` in `limits`.
 *
 * A static member that restarts during a classic rebalance has a new id, which is committed with the next assignment.
 * If the leader changes before that, the new process is rejected with FENCED_INSTANCE_ID (82), and must be started
 * again.
 *
 * Not handled here: permissions (`useOf` has the facts for them), ids of topics, and the expiry of offsets, which are
 * kept until they are deleted.
 */
export type * from "./action.ts";
export { assignedTopicsIn, type TopicKey } from "./assigned-topics.ts";
export type { GroupDescription, ModernDescription } from "./description.ts";
export { changedPartitionsIn, encodeEmptyEntry, groupIdIn } from "./entry-codec.ts";
export { GROUP_ERROR } from "./error-codes.ts";
export type * from "./event.ts";
export {
  decodeModernGroups,
  Groups,
  type GroupsAction,
  type GroupsOptions,
  type ListedGroup,
} from "./groups.ts";
export { EPOCH, type ModernGroup, partitionsIn } from "./modern/group.ts";
export type { TopicPartitions } from "./modern/partitions.ts";
export { canGrowBy } from "./owner.ts";
export { consumerError, rejectionOf } from "./replies.ts";
export type * from "./stored.ts";
export { CONSUMER, topicsOf } from "./subscription.ts";
export { type AppliedEntry, byText, GroupTable, type PartitionOffset } from "./table.ts";
