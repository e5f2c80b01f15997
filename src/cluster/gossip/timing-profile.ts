/**
 * Timings. memberlist and Serf have three sets, and all members of a cluster should use the same
 * one. Only the timings of a member's own leave may differ.
 */
export interface Profile {
  /** The timeout of a whole TCP exchange. */
  readonly streamTimeoutMs: number;
  /** The number of members that also probe an unresponsive one. */
  readonly indirectProbes: number;
  /** Each broadcast is sent `retransmitMultiplier * ceil(log10(members + 1))` times. */
  readonly retransmitMultiplier: number;
  readonly suspicionMultiplier: number;
  /** The duration of an unconfirmed suspicion, as a multiple of the minimum. */
  readonly suspicionMaxMultiplier: number;
  readonly pushPullIntervalMs: number;
  readonly probeIntervalMs: number;
  /** After this time without an ack, other members probe too. */
  readonly probeTimeoutMs: number;
  /** The health score stays below this value. */
  readonly awarenessMax: number;
  readonly gossipIntervalMs: number;
  /** The number of receivers per gossip round. */
  readonly gossipFanout: number;
  /** How long dead members still receive gossip, so that one that is alive can refute. */
  readonly gossipToDeadMs: number;
  /** The pause between the leave intent and the final message. */
  readonly leavePauseMs: number;
  /** How long a leaving member keeps responding to probes after its final message. */
  readonly leaveAnswerMs: number;
}

const lan: Profile = {
  streamTimeoutMs: 10_000,
  indirectProbes: 3,
  retransmitMultiplier: 4,
  suspicionMultiplier: 4,
  suspicionMaxMultiplier: 6,
  pushPullIntervalMs: 30_000,
  probeIntervalMs: 1_000,
  probeTimeoutMs: 500,
  awarenessMax: 8,
  gossipIntervalMs: 200,
  gossipFanout: 3,
  gossipToDeadMs: 30_000,
  leavePauseMs: 800,
  leaveAnswerMs: 1_000,
};

export type ProfileName = "lan" | "wan" | "local";

export const PROFILES: Readonly<Record<ProfileName, Profile>> = {
  lan,
  wan: {
    ...lan,
    streamTimeoutMs: 30_000,
    suspicionMultiplier: 6,
    pushPullIntervalMs: 60_000,
    probeIntervalMs: 5_000,
    probeTimeoutMs: 3_000,
    gossipIntervalMs: 500,
    gossipFanout: 4,
    gossipToDeadMs: 60_000,
  },
  local: {
    ...lan,
    streamTimeoutMs: 1_000,
    indirectProbes: 1,
    retransmitMultiplier: 2,
    suspicionMultiplier: 3,
    pushPullIntervalMs: 15_000,
    probeTimeoutMs: 200,
    gossipIntervalMs: 100,
    gossipToDeadMs: 15_000,
  },
};
