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
 * - `owner` says which subject a group belongs to, and `quota` how much the groups of a subject may grow.
 * - `Groups` owns the cores of a server. Drivers use only this class.
 * - `GroupTable` is the groups' stored state: the result of the last rebalance, and committed
 *   offsets. The driver stores its entries, and a new leader reads them (`src/groups/kafka/driver/group-log.ts`).
 *
 * ## What the driver does
 *
 * The leader:
 *
 * 1. Call `load` after the election, so that clients repeat their requests.
 * 2. Call `elected` with the table when it has read all entries of earlier leaders.
 * 3. Pass each request to `handle` with a unique number, a new UUID in a JoinGroup, and the ids of
 *    topics. An unknown topic has no id; it gets its own error.
 * 4. Do the actions in their order. `reply` ends a request: the body has the fields of Kafka's
 *    response, but offsets have only error codes, in the order of the request. `append` proposes an
 *    entry. Entries of one group must be in the log in the order of their actions.
 * 5. When an entry is committed, apply it to the table first, and then call `appended`. If the log has rejected it,
 *    call `appended` with `isCommitted: false`. If the outcome is unknown because another server leads, `deposed` is
 *    enough.
 * 6. Keep one timer for `nextAtMs`, which can change with every call, and call `tick` then. After a
 *    pause of the process, handle the requests that have arrived before `tick`, because they
 *    renew sessions. A deadline can be later than a timer allows (`limits.timerMsMax`).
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
 * - Offsets that were accepted before an assignment are before it in the log. The new owner of a
 *   partition finds them.
 * - A modern member gets a partition only after its previous owner has confirmed the revocation, or was removed.
 * - A request costs time for the members that it concerns. Only the start and the end of a rebalance look at all of
 *   them.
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
