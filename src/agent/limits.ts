/** Waiting servers contact each other at this interval to form a cluster, with this timeout. */
export const bootstrapPauseMs = 300;
export const bootstrapCallTimeoutMs = 2_000;
/** A server makes two fsyncs before it agrees to a cluster, and may first have to store the last outcome. */
export const bootstrapGrantTimeoutMs = 20_000;
/** The number of servers in a new cluster. More can be added later. */
export const bootstrapExpectMax = 99;
/** The range of `election-timeout`. The least one is two heartbeats. */
export const electionTimeoutMsMin = 100;
export const electionTimeoutMsMax = 60_000;
/** The interval of checks for servers to add or to promote. */
export const reconcileIntervalMs = 200;
/** The interval at which the leader checks for permanently lost servers. */
export const autopilotIntervalMs = 10_000;
/** The minimum time without a message before a server is considered permanently lost. */
export const autopilotRemoveAfterMsMin = 60_000;
/** A learner is promoted only if it sent a message within this time. */
export const promotedSilentMs = 1_000;
/** After this time without a leader, a server ends waiting reads with `NOT_LEADER`. */
export const leaderlessWaitMsMax = 10_000;
/** After this time without a leader, a voter answers reads from what it has, even if it is behind. */
export const leaderlessReadsAfterMs = 3_000;
/** A follower repeats its comparison with a new leader, which may not have committed an entry yet. */
export const historyCheckRetryMs = 250;
export const historyCheckAttemptsMax = 240;
/** A follower that needs this long to get what the leader has committed is not ready, and refuses reads. */
export const readLagMsMax = 1_000;
/** After this time of refusing clients, Kafka's clients see a server as down, and its replicas as out of sync. */
export const outOfServiceAfterMs = 5_000;
/** The interval at which a follower measures that. The limits of its readiness are multiples of it. */
export const readinessTickMs = 250;
/** The timeout of one attempt to transfer the leadership, unless the election timeout is longer. */
export const transferTimeoutMs = 750;
/** How long a transfer tries again. Below `controlTimeoutMs`, because a follower may forward it. */
export const transferMsMax = 8_000;
/** The interval at which it checks for a voter that can take over, while there is none. */
export const transferPauseMs = 100;

/** Connections on the health port. Kubelets and metrics collectors are few. */
export const healthConnectionsMax = 256;
/** Lines without effect that are logged individually. */
export const policyWarningsMax = 20;

/** The maximum duration of a graceful leave when the server stops. */
export const leaveTimeoutMs = 5_000;

/** Attempts to find the leader for an operator's command. One change of the leader takes three. */
export const controlAttemptsMax = 6;
/** Commands that a follower has at the leader, and those that wait. The leader continues one that has timed out, and accepts 64. */
export const forwardedCommandsMax = 32;
export const forwardedCommandsWaitingMax = 1_024;
/** The same for calls about pending records. An answer of up to 1 MiB counts as several, because it shares a queue with Raft's entries. */
export const forwardedProgramCallsMax = 24;
export const largeAnswerSlots = 4;
/** The time that a removed server waits to learn of its removal from the peers it contacts. */
export const ownRemovalToldMsMax = 3_000;
/** The time that the leader waits for a server to confirm its departure before removing it. */
export const appendDrainAskedMsMax = 3_000;
/** The time after which a server accepts appends again if its removal did not happen. */
export const appendDrainMsMax = 10_000;

/** The least `retention-total-bytes`, in segments. Whole ones are deleted, so a quarter of the records can go at once. */
export const retentionTotalSegmentsMin = 4;
/** The least `local-bytes`, in segments: the open one, those that wait for their upload, and fetched ones. */
export const localSegmentsMin = 8;
/** The status warns above this multiple of `local-bytes`. A segment or two more are usual during appends. */
export const localBytesExcessRatio = 1.5;

/** Calls of workers that a follower has at the leader, which accepts 64. */
export const forwardedWorkCallsMax = 32;
/** A longer request counts as several calls, and a longer answer is fetched in pieces. */
export const forwardedWorkCallBytes: number = 128 * 1024;
/** The size of such a piece, and the number under way. */
export const forwardedWorkPieceBytes: number = 1024 * 1024;
export const forwardedWorkPiecesMax = 2;
/** The answers that the leader keeps for one follower. Only large records reach this. */
export const forwardedWorkKeptBytesMax: number = 50 * 1024 * 1024;
/** Further calls that wait for a slot. */
export const forwardedWorkWaitingMax = 40_000;
/** Polls that wait on a follower. */
export const heldPollsMax = 20_000;
/** The interval at which one of them asks the leader for each group. Without a lag, only each fourth time. */
export const pollRepeatMs = 250;
export const idlePollTicks = 4;
/** The time that the call of a worker waits for a new leader. */
export const workLeaderWaitMs = 2_000;

/** The range and the default of `archive-interval`. Each upload is two requests, which a store bills. */
export const archiveIntervalMsMin = 10;
export const archiveIntervalMsMax = 3_600_000;
export const archiveIntervalMsDefault = 1_000;
/** The time that a stopping leader waits for its uploads: before it hands over, and at its end. */
export const archiveHandOverMsMax = 1_000;
export const archiveFlushMsMax = 10_000;
/** The time that a start waits for each question to its archive: whether it is lost, its `head`, its packs. */
export const archiveAdmissionMsMax = 5_000;

/** How long the status of a follower waits for that of the leader, and how old that may be. */
export const leaderStatusWaitMs = 600;
export const leaderStatusAgeMsMax = 3_000;
/** How long a request waits for the reports of the other servers. The leader's wait must fit into that of a follower. */
export const peerReportWaitMs: Readonly<Record<"health" | "status", number>> = {
  health: 100,
  status: 400,
};
/** A server that makes no report in this time counts as out of service. */
export const peerReportTimeoutMs = 5_000;
/** Requests of Kafka's clients use a good report for this long. */
export const peerHealthAgeMsMax = 1_000;
/** A bad report hides a server for this long. It outlasts the next call, so that a frozen server stays hidden. */
export const peerOutOfServiceAgeMsMax: number = 2 * peerReportTimeoutMs;
/** How long the status waits for the count of inodes and file descriptors. */
export const systemProbeWaitMs = 50;
/** The status warns if less than this fraction of the file descriptors, or fewer than this many inodes, are free. */
export const descriptorsLowFraction = 0.1;
export const inodesLow = 1_000;
/** The part of the time in which requests for the status may update the gauges of groups. */
export const statusGroupsTimeRatio = 0.01;
/** How long a request waits for that update. Below `leaderStatusWaitMs`, because followers wait for it too. */
export const statusGroupsWaitMs = 100;
/** Warnings about slow and rejected appends cover this time, in steps of this interval. */
export const statusWindowMs = 300_000;
export const statusSampleIntervalMs = 30_000;
/** The interval of the timer whose delay shows a blocked event loop. */
export const speedBeatMs = 100;
/** A slow follower sends its figures at this interval, and the leader keeps them for this time. */
export const speedReportMs = 1_000;
export const speedReportKeptMs = 15_000;
/** What a limit has dropped stays in the status for longer, because its client may notice it late. */
export const statusDropsWindowMs = 3_600_000;
/** `limit.reached` is logged once in this time for a limit and a subject, and for so many subjects. */
export const limitLogIntervalMs = 60_000;
export const limitSubjectsLoggedMax = 20;
/** From these values on, the status has a warning. Most are those of `deploy/prometheus-rules.yaml`. */
export const memberSilentMs = 2_000;
export const memberBehindEntries = 10_000;
export const diskLowBytes = 2e9;
export const slowAppendMs = 500;
export const slowFsyncMs = 250;
export const slowRatio = 0.01;
export const slowCountMin = 5;
export const commitStalledMs = 3_000;
export const writeHangsMs = 10_000;
export const loopBlockedSumMs = 5_000;
export const frequentElections = 6;
export const certificateWarningMs: number = 14 * 86_400_000;
/** The interval of the TLS handshakes that check the certificates of the other servers. */
export const trustCheckIntervalMs = 5_000;
export const archiveLateMs = 60_000;
export const compactionLateMs = 3_600_000;
export const consumerStuckMs = 900_000;
/** With the default delays, a record has failed three times by then. A single retry is no reason to warn. */
export const keysStuckMs = 5_000;
/** Twice the default timeout of Kafka's producers. */
export const transactionLongMs = 120_000;

/** The configurable ranges for compaction. Positions in the table of keys have 28 bits. */
export const compactionIntervalMsMin = 10;
export const compactionIntervalMsMax = 3_600_000;
export const keyTableBytesLowest = 1_024;
export const keyTableBytesHighest: number = 2 ** 30;

/** An answer to `ListTransactions` stays below gRPC's default limit of 4 MiB. */
export const listedTransactionsMax = 500;
export const listedTransactionPartitionsMax = 20;
/** Settings for the timeouts of Kafka's clients: 24 days. Their requests and Node's timers have 31 bits. */
export const kafkaTimeoutSettingMsMax: number = 24 * 24 * 60 * 60 * 1000;
/** The lowest value of `kafka-transaction-timeout-max`. */
export const kafkaTransactionTimeoutSettingMsMin = 1_000;

/** The default of `compaction-extra-bytes-per-hour`. */
export const compactionExtraBytesPerHourDefault: number = 32 * 1024 * 1024;

/** The ranges of offsets in one answer of `GiveUpRecords`. */
export const lostRangesShownMax = 10_000;

/** Long, so that a thread outlasts the pauses between the rounds of a busy server. */
export const poolThreadIdleMs = 20_000;
/** After a thread has died or could not start, no other starts for this time. */
export const poolRestartPauseMs = 60_000;
/** What the memory meter counts for the heap and the code of a thread. The buffers of a job count with its caller. */
export const poolThreadBytes: number = 16 * 1024 * 1024;
