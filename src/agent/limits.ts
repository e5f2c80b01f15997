/** The interval at which new servers call each other while forming a cluster, and the timeout of each call. */
export const bootstrapPauseMs = 300;
export const bootstrapCallTimeoutMs = 2_000;
/**
 * The timeout of `bootstrapGrant`. A server needs two fsyncs to agree to a proposed cluster, and may first have to
 * store the outcome of the previous proposal.
 */
export const bootstrapGrantTimeoutMs = 20_000;
/** The maximum number of servers in a new cluster. More can be added later. */
export const bootstrapExpectMax = 99;
/** The range of `election-timeout`. The minimum is two heartbeat intervals. */
export const electionTimeoutMsMin = 100;
export const electionTimeoutMsMax = 60_000;
/** The interval of checks for servers to add or to promote. */
export const reconcileIntervalMs = 200;
/** How long a busy partition keeps its metrics at least. */
export const busyPartitionHoldMs: number = 60 * 60_000;
/** The shortest time over which partitions are ranked. Scrapes in quick succession would rank them by chance. */
export const busyPartitionWindowMsMin = 5_000;
/** A partition is flooded if it receives this many times the bytes of the median busy partition. */
export const busyPartitionFloodFactor = 10;
/** The interval at which the leader checks for permanently lost servers. */
export const autopilotIntervalMs = 10_000;
/** The minimum time without a message before a server is considered permanently lost. */
export const autopilotRemoveAfterMsMin = 60_000;
/** A learner is promoted only if it sent a message within this time. */
export const promotedSilentMs = 1_000;
/** After this time without a leader, a server ends waiting reads with `NOT_LEADER`. */
export const leaderlessWaitMsMax = 10_000;
/** After this time without a leader, a voter serves reads from its local log, even if it is behind. */
export const leaderlessReadsAfterMs = 3_000;
/**
 * The retry interval and attempt limit of `HistoryCheck`. Retries are needed because a new leader rejects the check
 * until it has committed an entry.
 */
export const historyCheckRetryMs = 250;
export const historyCheckAttemptsMax = 240;
/** A follower that takes this long to reach the leader's commit index is not ready, and rejects reads. */
export const readLagMsMax = 1_000;
/**
 * After a server has rejected clients for this long, Kafka metadata reports the broker as down, and leaves it out of
 * the in-sync replicas.
 */
export const outOfServiceAfterMs = 5_000;
/** The interval at which a follower measures its lag. The time limits for readiness are multiples of this interval. */
export const readinessTickMs = 250;

/**
 * How long a server may send records to Kafka consumers after it has confirmed that it is up to date. An erase command
 * waits this long for a follower that is cut off. Servers of different releases must agree on this value.
 */
export const readLeaseMs = 2_000;
/** How long the leader assumes that a lease lasts. This is longer, because clocks run at different rates. */
export const grantedLeaseMs = 2_200;
export const readLeaseRenewalMs = 400;
/** The leader redirects no consumers to a follower that has not renewed its lease for this long. */
export const readReplicaSilentMsMax = 1_000;
/** A follower whose lease has expired holds its consumers for this long, before it sends them back to the leader. */
export const readLeaseGraceMs = 2_000;
/** The same limit for a follower that knows no leader but reaches a majority, which suggests a slow election. */
export const readLeaseElectionMsMax = 8_000;
/** A follower counts as having consumers for this long after the start of a fetch, which may itself wait for records. */
export const followerConsumerAgeMs = 60_000;
/** How long a follower with consumers delays its shutdown, to send them back to the leader. */
export const sendBackWaitMs = 2_000;
/** The timeout of one attempt to transfer the leadership, unless the election timeout is longer. */
export const transferTimeoutMs = 750;
/**
 * How long the leader keeps retrying a leadership transfer. This must be below `controlTimeoutMs`, or a follower that
 * forwarded the transfer command would time out before the leader responds.
 */
export const transferMsMax = 8_000;
/** How long job calls wait for the rise to `JOB_TABLE_LEVEL`. A member that is silent for this long counts as offline. */
export const jobLevelWaitMs = 1_000;
/**
 * Below `JOB_TABLE_LEVEL`, the pause before a leader offers the leadership to its predecessor, or again after a failed
 * attempt. Each attempt holds up all appends.
 */
export const jobLevelOfferPauseMs = 2_000;
/** While no voter can take over, a leadership transfer checks again at this interval. */
export const transferPauseMs = 100;

/** The connection limit of the health port. It is low because only kubelets and metrics collectors connect. */
export const healthConnectionsMax = 256;
/** The maximum number of warnings about ACL lines that have no effect. Further such lines are only counted. */
export const policyWarningsMax = 20;

/** How long a stopping server waits while it announces through gossip that it is leaving. */
export const leaveTimeoutMs = 5_000;

/**
 * The maximum number of attempts to route an admin command to the leader. A single leader change can use up three
 * attempts.
 */
export const controlAttemptsMax = 6;
/**
 * How many commands a follower may have in flight to the leader, and how many it may queue. The in-flight limit is
 * below the leader's limit of 64, because a command that times out on the follower still occupies a slot on the leader.
 */
export const forwardedCommandsMax = 32;
export const forwardedCommandsWaitingMax = 1_024;
/**
 * The number of application calls (`applicationCall`), such as requests about delayed records, that a follower may have
 * in flight to the leader. A call whose response can reach 1 MiB counts as `largeResponseSlots` calls, because
 * responses share a queue with Raft entries and could delay replication.
 */
export const forwardedProgramCallsMax = 24;
export const largeResponseSlots = 4;
/**
 * If a server is disconnected from the leader while forwarding the command that removes it, it waits this long for a
 * peer to confirm the removal. See `OwnRemoval`.
 */
export const ownRemovalToldMsMax = 3_000;
/** Before removing a server, the leader waits at most this long for it to complete its in-flight appends. */
export const appendDrainAskedMsMax = 3_000;
/** The time after which a server accepts appends again if its removal did not happen. */
export const appendDrainMsMax = 10_000;

/**
 * The minimum `retention-total-bytes`, in segments. Retention deletes whole segments, so at this minimum one deletion
 * can remove a quarter of the records.
 */
export const retentionTotalSegmentsMin = 4;
/**
 * The minimum `local-bytes`, in segments. It must cover the active segment, segments awaiting upload, and segments
 * fetched from the archive.
 */
export const localSegmentsMin = 8;
/**
 * The server status shows a warning when the local segments exceed `local-bytes` by this factor. The margin is needed
 * because exceeding the limit by a segment or two is normal during appends.
 */
export const localBytesExcessRatio = 1.5;

/**
 * The maximum number of calls from consumer workers that a follower forwards to the leader concurrently. This is below
 * the 64 concurrent calls that the leader accepts.
 */
export const forwardedWorkCallsMax = 32;
/**
 * A large forwarded worker request counts against `forwardedWorkCallsMax` as several calls, one per this many bytes.
 * This is also the size above which the follower fetches the leader's response in chunks.
 */
export const forwardedWorkCallBytes: number = 128 * 1024;
/**
 * A follower fetches a large response to a forwarded worker call in chunks. These are the size of a chunk, and the
 * number of chunks that the follower fetches concurrently.
 */
export const forwardedWorkChunkBytes: number = 1024 * 1024;
export const forwardedWorkChunksMax = 2;
/**
 * The maximum total size of the responses that the leader buffers for one follower, until that follower has fetched
 * their chunks. The limit is reached only if the responses contain large records.
 */
export const forwardedWorkKeptBytesMax: number = 50 * 1024 * 1024;
/** The number of worker calls that may be queued on a follower, waiting to be forwarded. */
export const forwardedWorkWaitingMax = 40_000;
/** The number of long polls that a follower may hold. */
export const heldPollsMax = 20_000;
/**
 * When the leader has no records for a worker's long poll, the poll waits on the follower. Every `pollRepeatMs`, the
 * follower resends one waiting poll per consumer group to the leader to check for work. For a group without lag, it
 * does so only every `idlePollTicks` intervals.
 */
export const pollRepeatMs = 250;
export const idlePollTicks = 4;
/** How long a call from a consumer worker waits for a new leader to be elected. */
export const workLeaderWaitMs = 2_000;

/** The range and the default of `archive-interval`. Each upload makes two requests, which object stores charge for. */
export const archiveIntervalMsMin = 10;
export const archiveIntervalMsMax = 3_600_000;
export const archiveIntervalMsDefault = 1_000;
/**
 * A leader that is shutting down waits for archive uploads twice: for `archiveHandOverMsMax` before it transfers the
 * leadership, and for `archiveFlushMsMax` before it stops archiving.
 */
export const archiveHandOverMsMax = 1_000;
export const archiveFlushMsMax = 10_000;
/**
 * The timeout of each archive check at startup: detecting a takeover by another server, reading `head`, and checking
 * the packs.
 */
export const archiveAdmissionMsMax = 5_000;

/** How long a follower waits for the leader's status, and the maximum age of a cached status. */
export const leaderStatusWaitMs = 600;
export const leaderStatusAgeMsMax = 3_000;
/**
 * How long a request waits for the reports of the other servers. The leader's wait must be shorter than
 * `leaderStatusWaitMs`, the time that a follower waits for the leader.
 */
export const peerReportWaitMs: Readonly<Record<"health" | "status", number>> = {
  health: 100,
  status: 400,
};
/** How long to wait for a peer's health or status report. After this timeout, the peer is treated as out of service. */
export const peerReportTimeoutMs = 5_000;
/** How long a peer's report that it is in service is cached for the requests of Kafka clients. */
export const peerHealthAgeMsMax = 1_000;
/**
 * How long a peer that was found to be out of service stays unavailable to Kafka clients. This must exceed
 * `peerReportTimeoutMs`. Otherwise a hung peer would appear available again while the next health request to it is
 * still waiting to time out.
 */
export const peerOutOfServiceAgeMsMax: number = 2 * peerReportTimeoutMs;
/** How long the status waits for the count of inodes and file descriptors. */
export const systemProbeWaitMs = 50;
/**
 * The status shows a warning if the fraction of free file descriptors is below `descriptorsLowFraction`, or if the
 * number of free inodes is below `inodesLow`.
 */
export const descriptorsLowFraction = 0.1;
export const inodesLow = 1_000;
/** The maximum fraction of time that status requests spend updating the gauges of consumer groups. */
export const statusGroupsTimeRatio = 0.01;
/**
 * How long a status request waits for the consumer group gauges to be updated. It must be below `leaderStatusWaitMs`,
 * or a follower that requests the leader's status could time out during this wait.
 */
export const statusGroupsWaitMs = 100;
/** The sliding window for warnings about slow and rejected appends, and its sampling interval. */
export const statusWindowMs = 300_000;
export const statusSampleIntervalMs = 30_000;
/**
 * A leader suggests `kafka-spread-reads` if its main thread was busy for `fetchLoadBusyRatio` of the status window, and
 * Kafka fetches were `fetchLoadShareRatio` of its work. Three groups that read everything reach that share. A server
 * needs measurements for `fetchLoadMsMin` first, because consumers catch up after a restart.
 */
export const fetchLoadBusyRatio = 0.85;
export const fetchLoadShareRatio = 0.3;
export const fetchLoadMsMin = 240_000;
/** The interval of the timer that detects a blocked event loop by firing late. */
export const speedBeatMs = 100;
/** The interval at which a slow follower reports its `Speed` to the leader, and how long the leader keeps a report. */
export const speedReportMs = 1_000;
export const speedReportKeptMs = 15_000;
/**
 * How long the status keeps warning after the server has dropped a client's data to stay within a limit. This is longer
 * than `statusWindowMs`, because the client may not notice the loss until much later.
 */
export const statusDropsWindowMs = 3_600_000;
/**
 * The rate limit of the `limit.reached` log event. When a client reaches the same resource limit repeatedly, the event
 * is logged only once per interval. For each resource limit, at most `limitSubjectsLoggedMax` different clients are
 * logged per interval.
 */
export const limitLogIntervalMs = 60_000;
export const limitSubjectsLoggedMax = 20;
/** The thresholds of status warnings. Most match `deploy/prometheus-rules.yaml`. */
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
/**
 * The record age at which `keys-stuck` warns. With the default retry delays, a record has failed three times by then,
 * so a single retry causes no warning.
 */
export const keysStuckMs = 5_000;
/** The transaction age at which `transaction-open` warns: twice the default transaction timeout of Kafka producers. */
export const transactionLongMs = 120_000;

/**
 * The minimum and maximum values of the compaction settings. Compaction's in-memory key table uses 28-bit positions,
 * which limits its size.
 */
export const compactionIntervalMsMin = 10;
export const compactionIntervalMsMax = 3_600_000;
export const keyTableBytesLowest = 1_024;
export const keyTableBytesHighest: number = 2 ** 30;

/**
 * The maximum number of transactions in a `ListTransactions` response, and of partitions listed per transaction.
 * Together they keep the response below gRPC's default message size limit of 4 MiB.
 */
export const listedTransactionsMax = 500;
export const listedTransactionPartitionsMax = 20;
/**
 * The maximum value of the Kafka timeout settings: 24 days. Kafka requests and Node's timers store milliseconds as
 * signed 32-bit integers, which overflow just before 25 days.
 */
export const kafkaTimeoutSettingMsMax: number = 24 * 24 * 60 * 60 * 1000;
/** The lowest value of `kafka-transaction-timeout-max`. */
export const kafkaTransactionTimeoutSettingMsMin = 1_000;

/** The default of `compaction-extra-bytes-per-hour`. */
export const compactionExtraBytesPerHourDefault: number = 32 * 1024 * 1024;

/** The maximum number of offset ranges in one `GiveUpRecords` response. */
export const lostRangesShownMax = 10_000;

/**
 * A worker thread exits after being idle for this long. On a busy server, the next background job normally arrives
 * sooner, so threads are not restarted between jobs.
 */
export const poolThreadIdleMs = 20_000;
/** After a pool thread has died or failed to start, no new thread is started for this long. */
export const poolRestartPauseMs = 60_000;
/**
 * The bytes charged to the memory meter for a thread's heap and code. The buffers of a job are charged to its caller.
 */
export const poolThreadBytes: number = 16 * 1024 * 1024;

/** After the stored quotas could not be read, the server tries again at this interval. */
export const quotasRetryMs = 5_000;
/** How long a starting server, or a list of clients, waits for the stored quotas. The read may need the archive. */
export const quotasLoadWaitMs = 2_000;
/** The maximum number of quota changes that wait on the leader for an earlier one. */
export const quotaChangesWaitingMax = 1_000;
/** How long a list of clients waits for the report of another server. */
export const clientReportTimeoutMs = 3_000;
/** The length of a list of clients if the request sets no limit. */
export const listedClientsDefault = 100;
/** The maximum number of topics, and of hosts and libraries, that are listed for one client. */
export const listedClientDetailsMax = 5;

/**
 * The connections of a host may be this many times what its principal has left, and those of a client id this many
 * times what its host has left. See `ConnectionShares`.
 */
export const connectionShareOfFree = 31;
/** The minimum interval between two searches for idle connections. */
export const idleConnectionsScanMs = 250;
/** How many evicted connections may wait for their clients to close them. Beyond that, the oldest is cut off. */
export const closingConnectionsMax = 8;
/** How many evictions per `connectionIdleMs` may replace a connection without making the shares more even. */
export const connectionSwapsMax = 1_000;
