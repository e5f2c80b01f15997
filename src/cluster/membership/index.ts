/**
 * # cluster/membership: a list of the members, kept current by gossip
 *
 * Runs the gossip state machine in `gossip/` (the *core*): passes it clock ticks and network input, and emits its
 * events. This module also joins the cluster, saves member addresses for the next start, and applies gossip key
 * changes. Only the core decides which members are alive.
 *
 * ```ts
 * await using membership = await Membership.start({ name, address, tags, wire, keys, codec });
 * void membership.join(["seed.example.org:8401"]);
 * for await (const event of membership.events()) if (event.kind === "join") console.log(event.member.name);
 * ```
 *
 * Invariants:
 *
 * - After each input, everything in the core's `ready()` is processed before the next input.
 * - A slow reader of events does not delay the others. It loses the oldest events, and learns how many it lost.
 * - After a pause of the process, the sockets are read before time passes in the core, and the missed time is skipped.
 *   Otherwise other members would be suspected for messages that this process did not read.
 * - The snapshot is optional. Without it, a restart needs a seed address, but nothing else is lost.
 *
 * `reconcile.ts` decides which gossip members the Raft leader adds to the Raft configuration.
 *
 * Encoding and sockets belong to `transport/`. Reactions to events belong to their subscribers.
 */
export { Membership, type MembershipOptions } from "./membership.ts";
export type { MembershipEvent } from "#cluster/gossip";
export type { GossipKeys, GossipWire } from "./dependencies.ts";
export { candidates, nextStep, type ReconcileStep, replicaOf } from "./reconcile.ts";
export { fileSnapshot, readSnapshot, type SnapshotStore } from "./snapshot.ts";
