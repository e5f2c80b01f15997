import type { Clock, ConfigurationMember, JobRunner, Observer, Random } from "#base";
import type { PeerMessage } from "#cluster/raft";

/**
 * The connections to the other replicas. Messages may be lost, duplicated, delayed and reordered, because Raft
 * retransmits as needed. An implementation passes received messages to `Consensus.receive`, and may call
 * `Consensus.unreachable` if it cannot deliver a message.
 */
export interface Peers {
  /** Sends a message without waiting. Drops it if the link's buffer is full. */
  send(message: PeerMessage): void;
  /** Sets the replicas to connect to, excluding this one. */
  connect(members: readonly ConfigurationMember[]): void;
}

/** All external dependencies of a replica except its log. A simulator replaces them. */
export interface ReplicaPorts {
  readonly peers: Peers;
  readonly clock: Clock;
  readonly random: Random;
  readonly observer: Observer;
  /** Runs a task soon, after pending input was processed. */
  readonly schedule: (task: () => void) => void;
  readonly jobs: JobRunner;
}

/** For a log on a single server. */
export const noPeers: Peers = { send: () => undefined, connect: () => undefined };
