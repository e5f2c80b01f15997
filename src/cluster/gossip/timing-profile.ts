/**
 * The timing parameters of gossip. memberlist and Serf define three profiles. All members of a cluster should use the
 * same values, except for `leavePauseMs` and `leaveAnswerMs`, which may differ between members.
 */
export interface Profile {
  /** The timeout of a whole TCP exchange. */
  readonly streamTimeoutMs: number;
  /** How many other members are asked to probe a member that has not responded to a direct ping. */
  readonly indirectProbes: number;
  /** Each broadcast is sent `retransmitMultiplier * ceil(log10(members + 1))` times. */
  readonly retransmitMultiplier: number;
  readonly suspicionMultiplier: number;
  /** How long a suspicion lasts if no other member confirms it, as a multiple of the minimum suspicion timeout. */
  readonly suspicionMaxMultiplier: number;
  readonly pushPullIntervalMs: number;
  readonly probeIntervalMs: number;
  /** How long to wait for the ack of a direct ping before asking other members to probe the target indirectly. */
  readonly probeTimeoutMs: number;
  /** The exclusive upper bound of the local health score, which lengthens probe timeouts (see `Awareness`). */
  readonly awarenessMax: number;
  readonly gossipIntervalMs: number;
  /** The number of receivers per gossip round. */
  readonly gossipFanout: number;
  /** How long gossip is still sent to a member that was declared dead, so that it can refute a false declaration. */
  readonly gossipToDeadMs: number;
  /** How long a leaving member waits between announcing its intent to leave and sending `dead` about itself. */
  readonly leavePauseMs: number;
  /** How long a leaving member keeps responding to probes after it has broadcast `dead` about itself. */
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
