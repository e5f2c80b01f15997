const MiB = 1024 * 1024;

/** The maximum number of queued events per subscriber. Beyond it, a `lost` event replaces the oldest ones. */
export const membershipEventsMax = 4_096;
/** The initial delay before a failed join is retried. It doubles with each failure, up to `joinRetryMsMax`. */
export const joinRetryMsMin = 1_000;
export const joinRetryMsMax = 30_000;
/**
 * A join attempt contacts up to `joinsAtOnceMax` seeds concurrently. Besides the configured seeds, it tries up to
 * `rememberedTriedMax` random addresses from the member snapshot.
 */
export const joinsAtOnceMax = 16;
export const rememberedTriedMax = 16;
/**
 * How many log lines about membership changes may be written in a burst. Further lines are limited to one per
 * `gossipComplaintIntervalMs`.
 */
export const memberLinesMax = 256;
/** The interval at which a member checks whether it has lost all others. */
export const rejoinCheckMs = 30_000;
/** Limits of the member snapshot: the minimum interval between writes, its size, and its number of members. */
export const snapshotIntervalMs = 500;
export const snapshotBytesMax: number = 1 * MiB;
export const snapshotMembersMax = 1_024;
/**
 * A listener of membership events can cause further events, for example by sending a user event. `Membership` handles
 * them in the same call, and treats more than this many rounds as an infinite loop.
 */
export const membershipRoundsMax = 1_000;

/** The duration of one tick, the unit of time in the gossip state machine. */
export const gossipTickMs = 10;
/** Minimum time between two updates of the gauges. */
export const gossipGaugesIntervalMsMin = 1_000;
