/**
 * # replica: connects the services, the Raft core and the log
 *
 * The core (`raft`) makes decisions without side effects; the log stores data. This folder drives
 * both, for one replica of one log. The same code runs a single server and a cluster:
 *
 *     input → step → persist ∥ send → apply → answer          (consensus.ts)
 *
 * - `mail.ts` passes messages and ticks to the core; `persister.ts` makes entries durable;
 *   `applier.ts` applies committed entries.
 * - `decisions.ts` and `decision.ts` decide pending appends in one group whenever this replica leads
 *   and its disk is idle. Appends that arrive during an fsync share the next one.
 * - `comparisons.ts` compares a batch that a producer repeats with the one in the log.
 * - `ordered-appends.ts` validates compressed batches off the event loop and keeps the order of
 *   appends.
 * - `read-rounds.ts` lets linearizable reads share quorum rounds; `repair.ts` restores damaged
 *   entries from other servers; `members.ts` changes the membership.
 * - `topic-rules.ts` finds the topic of an append, and decides whether it can be created.
 * - `cluster-log.ts` is the interface for the clients of a server. Followers forward appends to the
 *   leader (`forwarding.ts`), which handles them in `forwarded.ts`.
 * - `bootstrap.ts` decides how servers without data form a cluster.
 * - `ports.ts` has the interfaces for links, clock and randomness, so that a simulator can run this
 *   code.
 *
 * Invariants:
 *
 * - Nothing is acknowledged, to a client or to a peer, before the fsync that covers it.
 * - The leader decides each append once, against its whole log including uncommitted entries, and
 *   only after an entry of its term is committed.
 * - A result is sent only after the entries that it depends on are committed.
 * - An error has `notAppended` only if this attempt certainly wrote nothing.
 * - Readers see only committed entries.
 * - All time comes from the clock port.
 *
 * Not handled here: permissions (the services check them), file access (`log`), connections
 * (`transport`), and the choice of members (`membership`). Lease-based reads (thesis 6.4.1) are not
 * used, because they rely on clocks.
 */
export type {
  PeerDescription,
  ReplicaOptions,
  ReplicaStatus,
  ReplicaTiming,
  ServerDescription,
} from "./options.ts";
export {
  decide,
  decodeBootstrapState,
  decodeProposal,
  encodeBootstrap,
  grant,
  IDLE,
  initialConfiguration,
  outcomeOf,
  planBootstrap,
} from "./bootstrap.ts";
export type { BootstrapState, Outcome, Proposal, Waiting } from "./bootstrap.ts";
export type { Members } from "./members.ts";
export { type AppendGate, ClusterLog, type ClusterLogOptions } from "./cluster-log.ts";
export type { AskLeader } from "./forward/sender.ts";
export type { FetchedEntries, FetchEntries, PeerMessage, RaftEnvelope } from "../raft/index.ts";
export type { Peers, ReplicaLog, ReplicaPorts } from "./ports.ts";
export { ProducerTable } from "./producers/producers.ts";
export { recoverAlone } from "./recover.ts";
export { Replica } from "./replica.ts";
export type { RetentionRule } from "./retention.ts";
