// Generated from the files in proto/ by `npm run generate`. Do not edit.

import type { ConsumerStart, GroupPosition, LeasedRecord, RecordInput, WorkOutput, WorkRefusal } from "../field-types.ts";

export type MemberRole = "voter" | "learner";

export type ArchiveState = "standby" | "archiving" | "retrying" | "stopped";

export type MemberHealth = "healthy" | "behind" | "unready" | "unreachable";

export type TopicSort = "name" | "partitions" | "records" | "size";

export type CompactionState = "enabled" | "disabled";

export type GroupSort = "name" | "members" | "lag" | "stuck" | "dead";

/** Whether Kafka clients or proglog workers use a group. */
export type GroupKind = "kafka" | "consumer";

export type GroupLaneState = "running" | "postponed" | "failing";

/** Which records are handled in order: those of one key, those of one partition, or none. */
export type GroupOrder = "key" | "partition" | "none";

export type JobState = "waiting" | "active" | "retrying" | "finished" | "dead" | "unknown" | "cancelled";

export type ClientReportState = "reported" | "unreachable" | "unsupported";

/** What happened to the record at `offset`. All earlier records of the lease count as done. */
export type WorkOutcome = "done" | "fail" | "reject" | "release" | "extend";

/** Which records are handled in order: those of one key, those of one partition, or none. */
export type ConsumerOrder = "key" | "partition" | "none";

export type GetStatusRequest = object;

export interface RetentionSettings {
  /** The approximate maximum size of the topic, or 0 for no limit. */
  readonly retentionBytes: number;
  /** The maximum age of records, or 0 for no limit. */
  readonly retentionMs: number;
}

/** The proglog release that a server runs. */
export interface ServerRelease {
  /** The version, such as `0.9.0`. */
  readonly version: string;
  /** The highest feature level that this version supports. */
  readonly supportedLevel: number;
  /** The server's `feature-level-max` setting, if that is lower. */
  readonly heldLevel?: number;
}

/** The memory of a server's process. */
export interface MemoryStatus {
  /** Anonymous resident memory, which excludes the page cache. On systems other than Linux, all resident memory. */
  readonly usedBytes: number;
  /** The lowest of `memory-limit`, the container's limit and the machine's memory. */
  readonly limitBytes: number;
}

export interface ClusterMember {
  readonly name: string;
  readonly isLeader: boolean;
  readonly rpcAddress: string;
  readonly replicaId: number;
  readonly role: MemberRole;
  /** The last index that the member is known to have. Only the leader knows it for other members. */
  readonly matchedIndex: number | undefined;
  /** The time since the member was last heard from. Only the leader knows it for other members. */
  readonly silentMs: number | undefined;
  /** Absent if the member has not connected to the responding server since that server started. */
  readonly release?: ServerRelease;
  /** Set only in status responses. Absent if the member has not reported it. */
  readonly memory?: MemoryStatus;
  /** The member's rack. Absent if it has none, or the responding server does not know it. */
  readonly rack?: string;
}

/** The continuous archive, as the responding server sees it. */
export interface ArchiveStatus {
  /** The archive's location, without credentials. */
  readonly location: string;
  /** `standby`: the server is not the leader. `stopped`: only an operator can resolve `problem`. */
  readonly state: ArchiveState;
  /** The last index that is known to be in the archive, or 0 if there is none. */
  readonly archivedIndex: number;
  /** The age of the oldest committed entry that is not archived. Only the leader knows it. */
  readonly lagMs: number | null;
  /** The last failure. A later success clears it. */
  readonly problem: string | null;
}

export interface StatusWarning {
  /** A stable identifier, such as no-leader or disk-low. */
  readonly code: string;
  /** Whether the problem is critical, or only a warning. */
  readonly severity: "warning" | "critical";
  /** What is wrong. */
  readonly message: string;
  /** What to do. */
  readonly advice: string;
}

/** Which part of the log is on the disk of the responding server. */
export interface Tiering {
  /** The server's `local-bytes` setting. With 0, it downloads all cold segments again. */
  readonly limitBytes: number;
  /** The size of the log on the local disk. */
  readonly localBytes: number;
  /** The size of the segments whose records are only in the archive. */
  readonly coldBytes: number;
  /** The number of cold segments in which a download found missing or corrupt records. */
  readonly lostSegments: number;
  /** The number of downloads from the archive since the server started. */
  readonly fetches: number;
  /** The number of downloads that failed. */
  readonly failedFetches: number;
  /** The total size of the downloads. */
  readonly fetchedBytes: number;
  /** The total duration of the downloads. */
  readonly fetchMs: number;
}

/** Totals for all topics, including `default`, on the responding server. */
export interface Storage {
  readonly topics: number;
  readonly partitions: number;
  /** The total size of the server's segments. */
  readonly sizeBytes: number;
  /** The server's `retention-total-bytes` setting, or 0 for no limit. */
  readonly retentionTotalBytes: number;
  /** Present only if `local-bytes` is set, or while cold segments exist. */
  readonly tiering?: Tiering;
}

export interface ClusterStatus {
  readonly clusterName: string;
  readonly clusterId: string;
  /** The responding server: the leader, or the called server if it knows no leader. */
  readonly answeredBy: string;
  /** Empty if no leader is known. */
  readonly leader: string;
  /** The responding server has lost data and is being repaired. */
  readonly damaged: boolean;
  readonly term: number;
  readonly commitIndex: number;
  readonly lastIndex: number;
  /** The lowest readable offset of the topic `default`. `next` and `retention` also describe that topic. */
  readonly lowest: number;
  readonly next: number;
  readonly retention: RetentionSettings;
  readonly members: readonly ClusterMember[];
  /** Absent if the responding server has no continuous archive. */
  readonly archive?: ArchiveStatus;
  /** Problems that need attention on the responding server and, if it is the leader, in the cluster. */
  readonly warnings?: readonly StatusWarning[];
  readonly storage?: Storage;
  /** The feature level of the log. */
  readonly featureLevel?: number;
  /** The oldest release that can open the log, such as `0.9.0`. */
  readonly oldestRelease?: string;
  /** Whether the log stays below this release's highest feature level until `proglog cluster finalize` raises it. This is not a fault. */
  readonly needsFinalize?: boolean;
}

export type GetServerStatusRequest = object;

export interface MemberStatus {
  /** The server name. */
  readonly name: string;
  /** Voters elect the leader and count towards the quorum. Learners only replicate the log. */
  readonly role: MemberRole;
  /** Whether this member is the leader. */
  readonly isLeader: boolean;
  /** The gRPC address, as `host:port`. */
  readonly rpcAddress: string;
  /** The replication lag in committed entries, if the leader responded and knows it. */
  readonly behindEntries: number | null;
  /** The time since the leader last heard from this member, if the leader responded. */
  readonly silentMs: number | null;
  /** The member's release. Absent if neither this server nor the leader knows it. */
  readonly release?: ServerRelease;
  /** The member's rack. Absent if it has none, or the responding server does not know it. */
  readonly rack?: string;
  /** The member's health. Absent if the responding server cannot tell, or runs a release before 0.10. */
  readonly health?: MemberHealth;
}

export interface DiskStatus {
  /** The size of the log on this server's disk. */
  readonly logBytes: number;
  /** The free disk space, or 2^53−1 if the file system does not report it. */
  readonly freeBytes: number;
  /** Appends are rejected below this free space. */
  readonly reserveBytes: number;
  /** If it is present, `log_bytes` is the local part of the log. */
  readonly tiering?: Tiering;
}

/** A histogram since server startup. Subtract two samples to get the quantiles for an interval. */
export interface DurationCounts {
  /** The upper bounds of the buckets. */
  readonly boundsMs: readonly number[];
  /** The count in each bucket, followed by an overflow bucket. */
  readonly counts: readonly number[];
}

/** Counters since server startup. Subtract two responses to compute rates. */
export interface ServerActivity {
  /** The number of client records committed across the cluster. */
  readonly appendedRecords: number;
  /** The bytes that this server has written to its log, including the cluster's own state. */
  readonly appendedBytes: number;
  /** Records that this server has sent to readers. */
  readonly readRecords: number;
  /** The latency of client appends on this server, from request to response. */
  readonly appendLatency: DurationCounts;
  /** The fsync latency of this server's log. */
  readonly fsyncTime: DurationCounts;
}

export interface ServerStatus {
  /** The `cluster-name` setting. */
  readonly clusterName: string;
  /** The unique id of the cluster. */
  readonly clusterId: string;
  /** The name of the responding server. */
  readonly server: string;
  /** The proglog version of this server. */
  readonly version: string;
  /** The time since the server started, measured with a monotonic clock. */
  readonly uptimeMs: number;
  /** The leader, if one is known. */
  readonly leader: string | null;
  /** The current Raft term on this server. */
  readonly term: number;
  /** The index of the last log entry that this server knows to be committed. */
  readonly commitIndex: number;
  /** The servers of the cluster. */
  readonly members: readonly MemberStatus[];
  /** The number of topics, including `default` and internal topics. */
  readonly topics: number;
  /** The number of partitions in all topics. */
  readonly partitions: number;
  /** The disk usage of this server. */
  readonly disk: DiskStatus;
  readonly activity: ServerActivity;
  /** The status of the leader's continuous archive, if one is configured. */
  readonly archive: ArchiveStatus | null;
  /** Warnings from this server and the leader, critical ones first. */
  readonly warnings: readonly StatusWarning[];
  /** The feature level of the log. */
  readonly featureLevel?: number;
  /** The oldest release that can open the log, such as `0.9.0`. */
  readonly oldestRelease?: string;
  /** Whether the log stays below this release's highest feature level until `proglog cluster finalize` raises it. This is not a fault. */
  readonly needsFinalize?: boolean;
}

export interface GetPermissionsRequest {
  /** At most 50 topic names. They need not exist. */
  readonly topics?: readonly string[] | undefined;
}

export interface TopicPermissions {
  /** The topic name. */
  readonly topic: string;
  /** Whether the caller may append records. */
  readonly produce: boolean;
  /** Whether the caller may read records. */
  readonly consume: boolean;
  /** Whether the caller may change, truncate and delete the topic. */
  readonly administer: boolean;
  /** Whether the caller may reset, redrive and delete groups of this topic. */
  readonly changeGroups: boolean;
}

/** The permissions that the ACL grants a client. */
export interface ClientPermissions {
  /** The authenticated client's name. Empty without authentication. */
  readonly subject: string;
  /** Whether the caller may read the status. */
  readonly monitor: boolean;
  /** Whether the caller may create a topic under at least one name. */
  readonly createTopics: boolean;
  /** The permissions for each requested topic, in request order. */
  readonly topics: readonly TopicPermissions[];
}

export interface CallSchemaRegistryRequest {
  /** GET, POST, PUT or DELETE. */
  readonly method?: string | undefined;
  /** The path and query string, such as `/subjects?deleted=true`. */
  readonly path?: string | undefined;
  /** The JSON request body. Can be empty. */
  readonly body?: string | undefined;
}

export interface CallSchemaRegistryResponse {
  /** The HTTP status code. An error that the REST API does not define fails the call itself instead. */
  readonly status: number;
  /** The JSON response body, or the schema's text if the path ends with `/schema`. */
  readonly body: string;
}

export interface TransferLeadershipRequest {
  /** The new leader. Default: any voter that has caught up. */
  readonly to?: string | undefined;
}

export interface TransferLeadershipResponse {
  readonly leader: string;
}

export interface AddMemberRequest {
  /** Required. */
  readonly name: string;
}

export interface AddMemberResponse {
  readonly member: ClusterMember;
}

export interface RemoveMemberRequest {
  /** Required. */
  readonly name: string;
  /** Remove the server even if the remaining members have no reachable majority. */
  readonly force?: boolean | undefined;
}

export type RemoveMemberResponse = object;

export interface FinalizeUpgradeRequest {
  /** Must be true to change the log. Otherwise the call is a dry run, and the response describes what would happen. */
  readonly confirm?: boolean | undefined;
  /** The log does not rise above this level. Pass the `feature_level` of a dry run, to confirm no more than it showed. */
  readonly levelMax?: number | undefined;
}

/** A server that does not allow the highest feature level. */
export interface LevelCap {
  /** The server name. */
  readonly server: string;
  /** True if the cause is the server's `feature-level-max` setting, and false if it runs an older release. */
  readonly held: boolean;
}

export interface FinalizeUpgradeResponse {
  /** The feature level before the call. */
  readonly previousLevel: number;
  /** The feature level after the call. In a dry run, the level that a confirmed call would reach. */
  readonly featureLevel: number;
  /** The highest feature level of the leader's release. If `feature_level` is lower, the call is needed again later. */
  readonly supportedLevel: number;
  /** The oldest release that can open a log at `feature_level`, or back it up. */
  readonly oldestRelease: string;
  /** The releases that support `previous_level` but not `feature_level`, oldest first. */
  readonly lockedOutReleases: readonly string[];
  /** The servers that keep the log below `supported_level`. */
  readonly cappedBy: readonly LevelCap[];
  /** True if the request lacked `confirm`, so that the log was not changed. */
  readonly dryRun: boolean;
}

export interface GetTopicTotalsRequest {
  /** Only topics whose names begin with this prefix. */
  readonly prefix?: string | undefined;
  /** Only topics whose names come after this one, to continue a list. */
  readonly after?: string | undefined;
  /** The maximum number of results. 0 means the server's maximum. */
  readonly limit?: number | undefined;
  /** Only topics whose names contain this text, ignoring case. */
  readonly contains?: string | undefined;
  /** The sort field of the whole list. Default: the name, which also breaks ties. */
  readonly sort?: TopicSort | undefined;
  /** Sort in descending order. */
  readonly descending?: boolean | undefined;
  /** For a numeric `sort`, the sort value in the last row of the previous page. Pass it with `after`. */
  readonly afterValue?: number | undefined;
}

/** A topic with totals across its partitions. */
export interface TopicTotals {
  /** The topic name. */
  readonly name: string;
  /** A UUID; a topic that is recreated under the same name gets a new one. */
  readonly id: string;
  /** The settings that were set on the topic, by their Kafka names, such as `retention.ms`. */
  readonly settings: Readonly<Record<string, string>>;
  /** Present if `cleanup.policy` includes `compact`. If it is `disabled`, no records are removed by key until you set `compaction.enabled=true`. That setting is reported here, and not in `settings`. */
  readonly compaction?: CompactionState;
  /** Whether the server stores its own state in this topic. Clients cannot change an internal topic. */
  readonly isInternal: boolean;
  /** The number of partitions. */
  readonly partitions: number;
  /** The number of readable records, partly estimated. It excludes transaction markers and aborted records. */
  readonly records: number;
  /** The number of offsets ever assigned. Subtract two samples to compute the append rate. */
  readonly appendedRecords: number;
  /** The approximate size of the topic's records. It is not tracked for `default`. */
  readonly sizeBytes: number | null;
}

export interface TopicTotalsPage {
  /** One page of topics, in the requested order. */
  readonly topics: readonly TopicTotals[];
  /** There are more topics after the last one. */
  readonly more: boolean;
  /** The number of topics across all pages. Present if the server has applied `contains`, `sort` or `descending`. */
  readonly matches?: number;
}

export interface CreateTopicRequest {
  /** Required. The topic name. */
  readonly name: string;
  /** The number of partitions. 0 means 1. */
  readonly partitions?: number | undefined;
  /** Topic settings by their Kafka names, such as retention.ms. */
  readonly settings?: Readonly<Record<string, string>> | undefined;
}

export type CreateTopicResponse = object;

export interface SetTopicRequest {
  /** Required. The topic name. */
  readonly name: string;
  /** The new number of partitions; 0 leaves it unchanged. It cannot decrease. */
  readonly partitions?: number | undefined;
  /** An empty value removes a setting. Omitted settings keep their values. */
  readonly settings?: Readonly<Record<string, string>> | undefined;
}

export type SetTopicResponse = object;

export interface DeleteTopicRequest {
  /** Required. The topic name. */
  readonly name: string;
  /** If not 0, the call fails unless the topic has this epoch, which protects a topic that was recreated under the same name. */
  readonly topicEpoch?: number | undefined;
  /** Fail if the server stores its own state in the topic, unless that state is damaged. */
  readonly spareInternal?: boolean | undefined;
}

export type DeleteTopicResponse = object;

export interface TruncateTopicRequest {
  /** Required. The topic name. */
  readonly name: string;
}

export interface TruncatedPartition {
  /** The partition number. */
  readonly partition: number;
  /** The partition's end offset when it was truncated. All records below this offset are deleted. */
  readonly lowest: number;
}

export interface TruncatedTopic {
  /** The new start of each partition. */
  readonly partitions: readonly TruncatedPartition[];
}

export interface SetRetentionRequest {
  /** Absent fields keep their values. */
  readonly retentionBytes?: number | undefined;
  readonly retentionMs?: number | undefined;
}

export type SetRetentionResponse = RetentionSettings;

export interface DeleteBeforeRequest {
  /** Required. */
  readonly offset: number;
  readonly partition?: number | undefined;
}

export interface DeleteBeforeResponse {
  /** The lowest offset that can be read now. Only whole segments are deleted, so it may be lower than the requested offset. */
  readonly lowest: number;
}

export interface EraseRecordsRequest {
  /** Required. The first offset. */
  readonly from: number;
  /** The exclusive end offset. 0 erases only the record at `from`. */
  readonly to?: number | undefined;
  readonly partition?: number | undefined;
}

export interface EraseRecordsResponse {
  /** The number of tombstones that were appended to keep a key in a compacted topic from reverting to its previous value. They have the keys of erased records. */
  readonly tombstones?: number;
  /** True if the topic is not compacted and an erased record had a key. A table of the topic then shows the key's previous value, if there is one. */
  readonly mayRevive?: boolean;
  /** Describes any problems that remain after the records were erased, such as consumer errors that may still quote the records. */
  readonly incomplete?: readonly string[];
}

export interface EraseKeyRequest {
  /** Required. The key to erase. The empty key is valid; records without a key are never erased. */
  readonly key: Uint8Array | string;
}

/** The counts exclude previously erased records. */
export interface ErasedKey {
  /** The number of records erased in the topic, including tombstones, delayed records, outcomes, and records in open and aborted transactions. */
  readonly records: number;
  /** The number of dead letters that were erased. */
  readonly deadLetters: number;
  /** The number of erased records and dead letters that had already been deleted or compacted away, but were still stored. */
  readonly removedRecords: number;
  /** Empty if the erasure is complete. Otherwise, describes each place that may still hold records with the key. Remove the cause, and repeat the call. */
  readonly incomplete: readonly string[];
}

export interface GiveUpRecordsRequest {
  /** The call fails if more records than this are lost. 0 is a dry run, which only lists the lost records. */
  readonly recordsMax?: number | undefined;
  /** Must be true if the response has `archive_is_absent`. */
  readonly archiveIsGone?: boolean | undefined;
}

export interface LostRecords {
  readonly topic: string;
  readonly partition: number;
  readonly from: number;
  /** The exclusive end offset. */
  readonly to: number;
}

export interface GiveUpRecordsResponse {
  /** At most 10,000 ranges, sorted by topic, partition and offset. */
  readonly ranges: readonly LostRecords[];
  /** The total number of lost offsets. */
  readonly records: number;
  readonly givenUp: boolean;
  /** The leader's archive location holds no archive, or a different one. If the location is merely misconfigured, the records are not lost. */
  readonly archiveIsAbsent: boolean;
  /** Voters that do not respond. Their disks may have some of the records. */
  readonly silentServers: readonly string[];
}

export type ListDelayedRequest = object;

export interface DelayedRecord {
  /** The id of the pending record or schedule. */
  readonly id: string;
  /** When the record is due, in milliseconds since 1970. */
  readonly atMs: number;
  /** The first 256 bytes of the key, read as UTF-8. */
  readonly key: string | null;
  /** The first 256 bytes of the value, read as UTF-8. */
  readonly value: string | null;
  /** The size of the whole record. */
  readonly sizeBytes: number;
  /** The cron expression. Empty unless it is a schedule without `every_ms`. */
  readonly cron: string;
  /** The IANA time zone in which `cron` is evaluated. */
  readonly timeZone: string;
  /** Why the leader could not append the record on time. Usually empty; otherwise the leader retries at `at_ms`. */
  readonly problem: string;
  /** "wait" or "skip" for a schedule whose occurrences do not overlap. */
  readonly overlap?: string;
  /** The `job_id` with which the record was added, if any. */
  readonly jobId?: string;
  /** The interval of a schedule that has no `cron`. */
  readonly everyMs?: number;
}

export interface DelayedRecords {
  /** The number of pending records and schedules. */
  readonly count: number;
  /** `count` is an estimate, because the leader does not have all pending records in memory. */
  readonly approximate: boolean;
  /** The pending records, earliest first. */
  readonly records: readonly DelayedRecord[];
}

export interface ListPendingRequest {
  /** The `next` of the previous page. */
  readonly after?: string | undefined;
  /** The page size. Default: 100. At most 500 records are returned. */
  readonly limit?: number | undefined;
  /** List only schedules. */
  readonly schedules?: boolean | undefined;
}

export interface PendingPage {
  /** The total number of pending records and schedules in the topic. */
  readonly count: number;
  /** The number of schedules in the topic. */
  readonly scheduleCount: number;
  /** The counts may be estimates, because the leader does not have all pending records in memory. */
  readonly approximate: boolean;
  /** The pending records, earliest first. */
  readonly records: readonly DelayedRecord[];
  /** The cursor to pass as `after` for the next page. Empty on the last page. */
  readonly next: string;
}

export interface GetPendingRequest {
  /** The id of the pending record or schedule. Leave it empty if you set `job_id` or `receipt`. */
  readonly id: string;
  /** The id of a delayed job. */
  readonly jobId?: string | undefined;
  /** The receipt of a delayed job, which means that job even if its `job_id` has been reused. */
  readonly receipt?: string | undefined;
}

export interface PendingHeader {
  /** The header name. */
  readonly key: string;
  /** The header value, if it has one. */
  readonly value: Uint8Array | null;
}

export interface PendingMessage {
  /** The id of the pending record or schedule. */
  readonly id: string;
  /** When the record is due, in milliseconds since 1970. */
  readonly atMs: number;
  /** The record key, if it has one. */
  readonly key: Uint8Array | null;
  /** The record value, if it has one. */
  readonly value: Uint8Array | null;
  /** The record headers, in order. */
  readonly headers: readonly PendingHeader[];
  /** The record's timestamp, or 0 if it will be timestamped on release. */
  readonly timestampMs: number;
  /** The target partition. Not set if the key determines the partition. */
  readonly partition: number | null;
  /** The cron expression. Empty unless it is a schedule without `every_ms`. */
  readonly cron: string;
  /** The IANA time zone in which `cron` is evaluated. */
  readonly timeZone: string;
  /** Why the leader could not append the record when it was due. It retries at `at_ms`. Usually empty. */
  readonly problem: string;
  /** "wait" or "skip" for a schedule whose occurrences do not overlap. */
  readonly overlap?: string;
  /** The `job_id` with which the record was added, if any. */
  readonly jobId?: string;
  /** The interval of a schedule that has no `cron`. */
  readonly everyMs?: number;
}

export interface GetPendingResponse {
  /** The pending record. Not set if no pending record has this id. */
  readonly record: PendingMessage | null;
  /** No pending record has the given `id`, but a delayed job has it as its `job_id`. */
  readonly isJobId?: boolean;
}

/** Set either `delay_ms` or `at_ms`. */
export interface RescheduleRequest {
  /** The id of the pending record or schedule. Leave it empty if you set `job_id` or `receipt`. */
  readonly id: string;
  /** The new delay, measured from now. With 0 or less, the record is appended before the response is sent. */
  readonly delayMs?: number | undefined;
  /** The new due time, in milliseconds since 1970. */
  readonly atMs?: number | undefined;
  /** The id of a delayed job. */
  readonly jobId?: string | undefined;
  /** The receipt of a delayed job, which means that job even if its `job_id` has been reused. */
  readonly receipt?: string | undefined;
}

export interface PendingChange {
  /** If false, nothing was changed: the record was already released or cancelled, or never existed. */
  readonly wasPending: boolean;
  /** No pending record has the given `id`, but a delayed job has it as its `job_id`. */
  readonly isJobId?: boolean;
}

export interface TryCancelRequest {
  /** The id of the pending record or schedule. Leave it empty if you set `job_id` or `receipt`. */
  readonly id: string;
  /** The id of a delayed job. */
  readonly jobId?: string | undefined;
  /** The receipt of a delayed job, which means that job even if its `job_id` has been reused. */
  readonly receipt?: string | undefined;
}

export type ListRefusalsRequest = object;

export interface Refusal {
  /** The validation error, including the field. A name that is not in the schema, such as the key of a map, appears as `*`. */
  readonly reason: string;
  /** The number of appends rejected for this reason. */
  readonly count: number;
  /** The time of the last rejection, in milliseconds since 1970. */
  readonly lastAtMs: number;
}

export interface Refusals {
  /** The validation errors, newest first. */
  readonly refusals: readonly Refusal[];
}

export interface ListGroupsRequest {
  /** Only groups whose names begin with this prefix. */
  readonly prefix?: string | undefined;
  /** Only groups whose names come after this one, to continue a list. A name can be empty. */
  readonly after?: string | undefined;
  /** The maximum number of results. 0 means the server's maximum. */
  readonly limit?: number | undefined;
  /** Only groups whose names contain this text, ignoring case. */
  readonly contains?: string | undefined;
  /** The sort field of the whole list. Default: the name, which also breaks ties. */
  readonly sort?: GroupSort | undefined;
  /** Sort in descending order. */
  readonly descending?: boolean | undefined;
  /** For a numeric `sort`, the sort value in the last row of the previous page. Pass it with `after`. */
  readonly afterValue?: number | undefined;
}

/** For a worker group, the numbers are totals across its topics, and the members are the workers. */
export interface GroupSummary {
  /** The group name. */
  readonly name: string;
  /** Whether Kafka clients (`kafka`) or proglog workers (`consumer`) use the group. */
  readonly kind: GroupKind;
  /** The Kafka group state, such as Stable or Empty. */
  readonly state: string;
  /** The number of Kafka members or proglog workers. */
  readonly members: number;
  /** The total lag of all partitions with a committed offset or a member. */
  readonly lagRecords: number;
  /** The subject whose group quota this group counts against. Empty without authentication, or if it is not known yet. */
  readonly owner: string;
  /** The size that counts against the owner's group quota. */
  readonly sizeBytes: number;
  /** The number of keys whose first record is waiting for its next attempt; 0 for Kafka groups. */
  readonly waitingLanes: number;
  /** The number of dead letters that are neither redriven nor discarded; 0 for Kafka groups. */
  readonly deadRecords: number;
  /** How many of `waiting_lanes` a handler has postponed. The others are stuck keys. */
  readonly postponedLanes?: number;
  /** Whether the group is paused in at least one topic. */
  readonly paused?: boolean;
}

export interface GroupPage {
  /** One page of groups, in the requested order. */
  readonly groups: readonly GroupSummary[];
  /** There are more groups after the last one. */
  readonly more: boolean;
  /** Set if worker groups are missing from the list because their state is corrupt. Describes the problem. */
  readonly problem?: string;
  /** The number of groups across all pages. Present if the server has applied `contains`, `sort` or `descending`. */
  readonly matches?: number;
}

export interface ListReadersRequest {
  /** At most 50 topic names. They need not exist. */
  readonly topics?: readonly string[] | undefined;
}

/** A worker group, or a Kafka group that has committed an offset in the topic. */
export interface TopicReader {
  /** The topic name. */
  readonly topic: string;
  /** The group name. */
  readonly group: string;
  /** Whether Kafka clients (`kafka`) or proglog workers (`consumer`) use the group. */
  readonly kind: GroupKind;
  /** The number of records in this topic that the group has not finished. */
  readonly lagRecords: number;
}

/** An unfinished record that retention would have deleted without `retention.unfinished=keep`. */
export interface RetentionHold {
  /** The topic name. */
  readonly topic: string;
  /** The group that has not finished the record. Empty if the topic has no group. */
  readonly group: string;
  /** The record's partition. */
  readonly partition: number;
  /** The record's offset. */
  readonly offset: number;
  /** When the record was appended, in milliseconds since 1970. */
  readonly sinceMs: number;
}

export interface TopicReaders {
  /** Sorted by topic in request order, and then by group. */
  readonly readers: readonly TopicReader[];
  /** The topics whose group lists are truncated. */
  readonly incomplete: readonly string[];
  /** Set if worker groups are missing from the list because their state is corrupt. Describes the problem. */
  readonly problem?: string;
  /** The oldest unfinished record of each topic that keeps such records beyond a retention limit. */
  readonly holds?: readonly RetentionHold[];
}

export interface DescribeGroupRequest {
  /** Required. The group name. */
  readonly group: string;
}

export interface GroupMember {
  /** The Kafka member id. */
  readonly id: string;
  /** The name of a static member. */
  readonly instanceId: string | null;
  /** The member's `client.id`. */
  readonly clientId: string;
  /** The address from which the member connected. */
  readonly clientHost: string;
}

/** The first record of a lane. */
export interface GroupLane {
  /** The record's partition. */
  readonly partition: number;
  /** The record's offset. */
  readonly offset: number;
  /** The record is a redriven dead letter, so `partition` and `offset` refer to `dead_topic`. */
  readonly redriven: boolean;
  /** The worker that holds the lease. Not set while the lane is waiting. */
  readonly worker: string | null;
  /** The number of failed attempts. */
  readonly failures: number;
  /** The number of times that the record's lease has expired. */
  readonly expiries: number;
  /** The time until the next attempt. */
  readonly waitMs: number;
  /** The time since the record was first leased. */
  readonly ageMs: number;
  /** The beginning of the last error, as the worker reported it. */
  readonly error: string;
  /** The lane's state. */
  readonly state?: GroupLaneState;
  /** How long the worker has held the record. A leader change resets it. */
  readonly runningMs?: number;
  /** The first 256 bytes of the record's key, read as UTF-8. Absent if the record has no key, the client may not consume it, or the leader could not read it promptly. */
  readonly key?: string;
}

/** Why records of a group are not delivered. */
export interface GroupWait {
  /** `paused`, `keys-full`, `no-room`, `slow-handler`, `open-transaction`, `unreadable`, `unknown-job-id` or `redrive-behind`. Later versions may add reasons. */
  readonly reason: string;
  /** A sentence with the details and the remedy. */
  readonly message: string;
}

/** Offsets of dead letters. */
export interface GroupRange {
  /** The first offset. */
  readonly from: number;
  /** The exclusive end offset. */
  readonly to: number;
}

/** The leader keeps these counters in memory. Subtract two responses only if they have the same `since_ms`. */
export interface GroupCounters {
  /** When counting began, in milliseconds since 1970. The counters start from 0 again after a leader change or a restart, and when the group is recreated. */
  readonly sinceMs: number;
  /** The number of records that were handled successfully. */
  readonly completedRecords: number;
  /** The number of attempts that failed, rejected their record, or let their lease expire. */
  readonly failedAttempts: number;
}

/** The state of a worker group in one topic. A lane is a sequence of unfinished records that must keep their order. */
export interface GroupTopic {
  /** The topic name. */
  readonly topic: string;
  /** Which records are handled in order: those of one key, those of one partition, or none. */
  readonly order: GroupOrder;
  /** The workers that hold a lease or have polled recently. */
  readonly workers: readonly string[];
  /** The number of records in this topic that the group has not finished. */
  readonly lagRecords: number;
  /** The number of records that are currently leased to workers. */
  readonly leasedRecords: number;
  /** The number of lanes whose first record is waiting for its next attempt. */
  readonly waitingLanes: number;
  /** The topic that is the group's dead-letter queue. It may not exist yet. */
  readonly deadTopic: string;
  /** The number of dead letters that are neither redriven nor discarded. */
  readonly deadRecords: number;
  /** How long `dead_topic` is kept after the group is deleted. Absent if deleting the group does not affect it. */
  readonly deadKeptMs?: number;
  /** The number of records that were erased, or removed by retention, before the group had finished them. */
  readonly skippedRecords: number;
  /** The leased and waiting lanes, oldest first. Slow handlers come before all others, and postponed records last. */
  readonly lanes: readonly GroupLane[];
  /** Whether the group is paused in this topic, so that workers get no new leases. */
  readonly paused?: boolean;
  /** How many of `waiting_lanes` a handler has postponed. The others are failing. */
  readonly postponedLanes?: number;
  /** Why records are not being delivered. */
  readonly waits?: readonly GroupWait[];
  /** The offsets in `dead_topic` that are redriven or discarded, in ascending order. */
  readonly settled?: readonly GroupRange[];
  /** Counters from which you can compute rates. */
  readonly counters?: GroupCounters;
  /** True if this is the topic's only queue group. Deleting it only hides it, so no job runs again. */
  readonly queue?: boolean;
}

export interface GroupPartition {
  /** The topic name. */
  readonly topic: string;
  /** The partition number. */
  readonly partition: number;
  /** The offset of the next record to process, if one is committed. */
  readonly committed: number | null;
  /** One past the highest committed record of the partition. */
  readonly end: number;
  /** The number of records from `committed`, or from the lowest offset, to `end`. Deleted records do not count. */
  readonly lagRecords: number | null;
  /** The id of the member that the partition is assigned to, if any. */
  readonly member: string | null;
  /** The problem that prevents consumers from reading the partition, if any. */
  readonly problem: string | null;
}

export interface GroupDetails {
  /** The group name. */
  readonly name: string;
  /** Whether Kafka clients (`kafka`) or proglog workers (`consumer`) use the group. */
  readonly kind: GroupKind;
  /** The membership state by its Kafka name, such as Stable or Empty. A Stable group can have stuck keys. */
  readonly state: string;
  /** The Kafka protocol type, which is "consumer" for consumers. Empty for a group that has only committed offsets. */
  readonly protocolType: string;
  /** Only for Kafka groups with members: their `group.protocol`, "classic" or "consumer". */
  readonly groupProtocol?: string;
  /** The number of records that the group has not finished, over all its partitions. */
  readonly lagRecords: number;
  /** The members of a Kafka group. Workers are listed in `topics` instead. */
  readonly members: readonly GroupMember[];
  /** The topics of a worker group, sorted by name. Worker groups have no `members`. */
  readonly topics: readonly GroupTopic[];
  /** The partitions that are assigned or have a committed offset, sorted by topic and partition. */
  readonly partitions: readonly GroupPartition[];
  /** The number of members, partitions, topics, workers and lanes that were omitted to limit the response size. */
  readonly omitted: number;
}

export interface ResetGroupRequest {
  /** Required. The group name. */
  readonly group: string;
  /** The topic name. Can be empty if a worker group consumes only one topic. */
  readonly topic?: string | undefined;
  /** The partition to reset. Default: all partitions of the topic. */
  readonly partition?: number | undefined;
  /** `start`, `end`, an offset or a time. `none` deletes the committed offsets. Can be absent with `order`: each partition then continues at its lowest unfinished offset. */
  readonly to?: GroupPosition | "none" | undefined;
  /** The new order of a worker group. Default: unchanged. */
  readonly order?: GroupOrder | undefined;
}

export interface ResetPartition {
  /** The partition number. */
  readonly partition: number;
  /** The offset that was committed before, if there was one. */
  readonly oldOffset: number | null;
  /** The offset at which the group continues. */
  readonly newOffset: number;
}

export interface ResetGroupResponse {
  /** The partitions that were reset. Empty if the offsets were deleted. */
  readonly partitions: readonly ResetPartition[];
  /** The topic name. */
  readonly topic: string;
}

export interface DeleteGroupRequest {
  /** Required. The group name. */
  readonly group: string;
}

export type DeleteGroupResponse = object;

export interface RedriveGroupRequest {
  /** Required. The group name. */
  readonly group: string;
  /** Optional if the group consumes only one topic. */
  readonly topic?: string | undefined;
}

export interface RedriveGroupResponse {
  /** The topic that the group consumes. */
  readonly topic: string;
  /** The number of dead letters that the group will handle again. */
  readonly records: number;
}

/** Identifies a record by the fields of its GroupLane. */
export interface SkipRecordRequest {
  /** Required. The group name. */
  readonly group: string;
  /** The topic of the group. Can be empty if the group consumes only one topic. */
  readonly topic?: string | undefined;
  /** The record's partition. Optional if the topic has only one partition. */
  readonly partition?: number | undefined;
  /** Required. The record's offset. */
  readonly offset: number;
  /** The record is a redriven dead letter, so `partition` and `offset` refer to the dead-letter queue. */
  readonly redriven?: boolean | undefined;
}

export interface SkipRecordResponse {
  /** The topic that has the dead letter. */
  readonly deadTopic: string;
}

/** Identifies a record by the fields of its GroupLane. */
export interface GroupRecord {
  /** The record's partition. Optional if the topic has only one partition. */
  readonly partition?: number | undefined;
  /** Required. The record's offset. */
  readonly offset: number;
  /** The record is a redriven dead letter, so `partition` and `offset` refer to the dead-letter queue. */
  readonly redriven?: boolean | undefined;
}

/** The changes are atomic: if one is rejected, none is applied. */
export interface ChangeGroupRequest {
  /** Required. The group name. */
  readonly group: string;
  /** Optional if the group consumes only one topic. */
  readonly topic?: string | undefined;
  /** True stops new leases, and false resumes them. Running handlers can finish. */
  readonly paused?: boolean | undefined;
  /** Retries this failing or postponed record immediately. */
  readonly retry?: GroupRecord | undefined;
  /** Retries all failing and postponed records immediately. */
  readonly retryAll?: boolean | undefined;
  /** Dead letters to handle again; at most 1,000 ranges. Those that are already redriven or discarded are ignored. */
  readonly redrive?: readonly GroupRange[] | undefined;
  /** Dead letters to exclude from future redrives, with the same rules as `redrive`. They stay in their topic. */
  readonly discard?: readonly GroupRange[] | undefined;
  /** The `cutoff` of GetJobCounts. It limits `retry_all` to the retrying jobs of that count, and `redrive` and `discard` to its dead jobs. */
  readonly cutoff?: string | undefined;
}

export interface ChangeGroupResponse {
  /** The topic that the group consumes. */
  readonly topic: string;
  /** Whether the group is paused after this call. */
  readonly paused: boolean;
  /** The number of waiting records that this call made due. */
  readonly retried: number;
  /** The number of dead letters that this call redrove. */
  readonly redriven: number;
  /** The number of dead letters that this call discarded. */
  readonly discarded: number;
}

export interface GetJobStateRequest {
  /** Required. The group name. */
  readonly group: string;
  /** The record's partition. Optional if the topic has only one partition. */
  readonly partition?: number | undefined;
  /** The record's offset. Omit it with `job_id`, or if the append returned only a receipt. */
  readonly offset?: number | undefined;
  /** The receipt that the append returned. With it, a record that was lost in a restore or with its topic is `unknown`, even if another record now has its offset. */
  readonly receipt?: string | undefined;
  /** Instead of an offset and a receipt: the newest unfinished job with this id, or else the newest. */
  readonly jobId?: string | undefined;
}

/** The state of a record in a worker group. */
export interface JobReport {
  /** `unknown` if there is no such job, or the server has no record of its outcome. */
  readonly state: JobState;
  /** The record's partition. */
  readonly partition: number;
  /** The record's offset. */
  readonly offset: number;
  /** The attempts so far, including a running one. Absent for a finished job that the server does not remember. */
  readonly attempts?: number;
  /** The last error, or why the server has cancelled the job. To see a dead letter's error, you need the permission `consume` for the dead-letter queue. */
  readonly error?: string;
  /** For a delayed, retrying or postponed job: when its next attempt is due, in milliseconds since 1970. */
  readonly nextAttemptAtMs?: number;
  /** The receipt in the request, if any. In a list, only delayed jobs have one. */
  readonly receipt?: string;
  /** The job's id, if it has one. */
  readonly jobId?: string;
  /** For a dead job: the offset of its letter in the dead-letter queue. Absent once the letter is deleted. GetJob also sets it for a redriven job. */
  readonly letterOffset?: number;
  /** For an active job: the JSON text that its handler last reported. */
  readonly progress?: string;
  /** True if the job has no partition and offset, for example because it is still delayed. */
  readonly noPosition?: boolean;
  /** True if the group does not exist. Its jobs wait until a worker creates it. */
  readonly groupMissing?: boolean;
  /** In the response to a wait: the index of this job in the request. */
  readonly index?: number;
  /** The job was cancelled. Only servers of release 0.9.0 set this, over HTTP, together with the state `unknown`. */
  readonly cancelled?: boolean;
  /** Only from GetJob and ListJobs, in a topic with priorities: `high`, `normal` or `low`. */
  readonly priority?: string;
  /** Only from GetJob and ListJobs: when the job was added, in milliseconds since 1970. The server knows that while it remembers the job's id. For other jobs, this is the timestamp of the record, which a delayed job gets when it is due. */
  readonly addedAtMs?: number;
  /** For an ended job that has run: when its first attempt began, in milliseconds since 1970. */
  readonly startedAtMs?: number;
  /** For an ended job: when it ended, in milliseconds since 1970. Like `started_at_ms`, it is known while the server remembers the job. */
  readonly endedAtMs?: number;
  /** The message in `error`, without the class, the causes and the stack. */
  readonly errorMessage?: string;
  /** Only from GetJob and ListJobs, in a group that stores outcomes: the result of a finished job, as JSON text. */
  readonly result?: string;
  /** Only from GetJob and ListJobs: the job's tenant. */
  readonly tenant?: string;
}

/** A job's record. Once that is deleted, the job's dead letter takes its place, if you may read the dead-letter queue. */
export interface JobContent {
  /** The record key, if it has one. */
  readonly key: Uint8Array | null;
  /** The record value, if it has one. */
  readonly value: Uint8Array | null;
  /** The record headers, in order. */
  readonly headers: readonly PendingHeader[];
  /** The record's timestamp, or 0 if it will be timestamped on release. */
  readonly timestampMs: number;
  /** True if the content is missing, because it is too large for this response. Read the record at its offset. */
  readonly omitted?: boolean;
  /** Set if the content is that of the dead letter at this offset. */
  readonly letterOffset?: number;
}

export interface GetJobResponse {
  /** The job's state. A delayed job has a `receipt`. */
  readonly status: JobReport;
  /** Not set if the record is no longer stored. */
  readonly record: JobContent | null;
  /** True if the group does not exist. Its jobs wait until a worker creates it. */
  readonly groupMissing?: boolean;
}

/** Refers to a job. */
export interface JobPosition {
  /** The record's partition. Optional if the topic has only one partition. */
  readonly partition?: number | undefined;
  /** The record's offset. Omit it with `job_id`, or if the append returned only a receipt. */
  readonly offset?: number | undefined;
  /** The receipt that the append returned. With it, a record that was lost in a restore or with its topic is `unknown`, even if another record now has its offset. */
  readonly receipt?: string | undefined;
  /** Instead of an offset and a receipt: the newest unfinished job with this id, or else the newest. */
  readonly jobId?: string | undefined;
}

export interface WaitForJobsRequest {
  /** Required. The group name. */
  readonly group: string;
  /** From 1 to 500 records. */
  readonly jobs?: readonly JobPosition[] | undefined;
  /** The maximum time to wait, up to 30,000 ms. Default: no wait. */
  readonly waitMs?: number | undefined;
}

export interface EndedJobs {
  /** The requested jobs that are finished, dead, cancelled or unknown. Empty if the wait has timed out. */
  readonly jobs: readonly JobReport[];
  /** True if the group does not exist. Its jobs wait until a worker creates it. */
  readonly groupMissing?: boolean;
}

export interface CancelJobRequest {
  /** Required. The group name. */
  readonly group: string;
  /** The record's partition. Optional if the topic has only one partition. */
  readonly partition?: number | undefined;
  /** The record's offset. Omit it with `job_id`, or if the append returned only a receipt. */
  readonly offset?: number | undefined;
  /** The receipt that the append returned. With it, a record that was lost in a restore or with its topic is `unknown`, even if another record now has its offset. */
  readonly receipt?: string | undefined;
  /** Instead of an offset and a receipt: the newest unfinished job with this id, or else the newest. */
  readonly jobId?: string | undefined;
}

export interface JobChange {
  /** False if the job's state did not allow the change. */
  readonly changed: boolean;
}

export interface RetryJobRequest {
  /** Required. The group name. */
  readonly group: string;
  /** The record's partition. Optional if the topic has only one partition. */
  readonly partition?: number | undefined;
  /** The record's offset. Omit it with `job_id`, or if the append returned only a receipt. */
  readonly offset?: number | undefined;
  /** The receipt that the append returned. With it, a record that was lost in a restore or with its topic is `unknown`, even if another record now has its offset. */
  readonly receipt?: string | undefined;
  /** Instead of an offset and a receipt: the newest unfinished job with this id, or else the newest. */
  readonly jobId?: string | undefined;
}

export interface ListJobsRequest {
  /** Required. The group name. */
  readonly group: string;
  /** Required. One of `waiting`, `active`, `retrying`, `dead` and `finished`. Finished jobs are listed latest append first. */
  readonly state: JobState;
  /** The `next` of the previous page. */
  readonly after?: string | undefined;
  /** The maximum number of jobs, up to 1,000. Default: 100. */
  readonly limit?: number | undefined;
  /** Lists only the jobs whose id, schedule id, key or value contains this text, ignoring case. */
  readonly search?: string | undefined;
  /** Also lists the dead letters that no longer belong to a job, such as those of jobs that a reset has replayed. They have no position. Redriven jobs then have a `letter_offset` too. */
  readonly allLetters?: boolean | undefined;
  /** With the state `waiting`: `delayed` lists only the delayed and postponed jobs, which have a `next_attempt_at_ms`, and `queued` only the others. */
  readonly only?: string | undefined;
  /** Lists only the jobs of this tenant. */
  readonly tenant?: string | undefined;
}

export interface ListedJob {
  /** The job's state. A dead or redriven job has the position of its original record. */
  readonly status: JobReport;
  /** The record key, if it has one. */
  readonly key: Uint8Array | null;
  /** The record value, if it has one. */
  readonly value: Uint8Array | null;
  /** The record headers, in order. A dead or redriven job has those of its dead letter. */
  readonly headers: readonly PendingHeader[];
  /** The record's timestamp, or 0 if it will be timestamped on release. */
  readonly timestampMs: number;
  /** True if the content is missing, because it is too large for a list. Read the record at its offset. */
  readonly omitted?: boolean;
}

export interface JobPage {
  /** Each call reads a limited amount, so a page can be empty even though more jobs follow. */
  readonly jobs: readonly ListedJob[];
  /** The `after` for the next page. Empty on the last page. */
  readonly next: string;
  /** True if the group does not exist. Its jobs wait until a worker creates it. */
  readonly groupMissing?: boolean;
}

export interface CancelJobsRequest {
  /** Required. The group name. */
  readonly group: string;
  /** Required. One of `waiting`, `delayed`, `retrying` and `dead`, as GetJobCounts counts them. */
  readonly state: string;
  /** Cancels only the jobs of this tenant. */
  readonly tenant?: string | undefined;
  /** The `cutoff` of GetJobCounts. Jobs that were added or have entered the state since are left alone, so the call is safe to repeat. */
  readonly cutoff?: string | undefined;
}

export interface CancelledJobs {
  /** The number of jobs that the call has stopped. */
  readonly cancelled: number;
}

export interface GetJobCountsRequest {
  /** Required. The group name. */
  readonly group: string;
  /** Counts only the jobs of this tenant. */
  readonly tenant?: string | undefined;
  /** Asks for `stats`, which always describes the whole group. */
  readonly stats?: boolean | undefined;
  /** Asks for `cutoff`. */
  readonly cutoff?: boolean | undefined;
  /** Asks for `tenants` and `tenant_count`. */
  readonly tenants?: boolean | undefined;
}

export interface JobStats {
  /** Whether the group is paused. */
  readonly paused: boolean;
  /** The number of workers that are connected. */
  readonly workers: number;
  /** Since when the oldest waiting job has been due, in milliseconds since 1970. Absent if no job is waiting. */
  readonly oldestWaitingAtMs?: number;
  /** The number of jobs that have finished since the group was created, or migrated from release 0.9.0. */
  readonly finished: number;
  /** Like `finished`, for deaths. A redriven job can die again. */
  readonly dead: number;
  /** Like `finished`, for cancellations. */
  readonly cancelled: number;
}

/** The number of jobs in each state. */
export interface JobCounts {
  /** The jobs that are due, and wait for a worker or for an earlier job with their key. */
  readonly waiting: number;
  /** The delayed and postponed jobs, without schedules. */
  readonly delayed: number;
  /** The jobs that are leased, or whose results wait. */
  readonly active: number;
  /** The jobs that have failed and will run again. */
  readonly retrying: number;
  /** The dead letters that were neither redriven nor discarded. */
  readonly dead: number;
}

export interface TenantCounts {
  /** Empty if the record that has the name could not be read. */
  readonly name: string;
  /** The tenant's jobs. */
  readonly counts: JobCounts;
}

export interface JobCountsResponse {
  /** The jobs that are due, and wait for a worker or for an earlier job with their key. */
  readonly waiting: number;
  /** The delayed and postponed jobs, without schedules. */
  readonly delayed: number;
  /** The jobs that are leased, or whose results wait. */
  readonly active: number;
  /** The jobs that have failed and will run again. */
  readonly retrying: number;
  /** The dead letters that were neither redriven nor discarded. */
  readonly dead: number;
  /** True if the group does not exist. Its jobs wait until a worker creates it. */
  readonly groupMissing?: boolean;
  /** Present if the request asks for it. */
  readonly stats?: JobStats;
  /** Limits CancelJobs or ChangeGroup to the jobs of this count. Absent if the group does not exist. */
  readonly cutoff?: string;
  /** The 10 tenants with the most unfinished jobs, busiest first. */
  readonly tenants?: readonly TenantCounts[];
  /** The number of tenants with unfinished jobs. */
  readonly tenantCount?: number;
}

export interface ListQueuesRequest {
  /** Only queues whose names begin with this prefix. */
  readonly prefix?: string | undefined;
  /** Only queues whose names come after this one, to continue a list. */
  readonly after?: string | undefined;
  /** The maximum number of queues, up to 100. Default: 100. */
  readonly limit?: number | undefined;
  /** Only queues whose names contain this text, ignoring case. */
  readonly contains?: string | undefined;
  /** Only this queue. The call fails with UNKNOWN_LOG if there is none. */
  readonly queue?: string | undefined;
}

export interface QueueSummary {
  /** The name of the queue and its topic. */
  readonly name: string;
  /** The group that the workers share. */
  readonly group: string;
  /** True if only producers have opened the queue, or its group was deleted. The next worker creates the group. */
  readonly groupMissing?: boolean;
  /** The caller's subject, if the caller has created the group. Otherwise empty. */
  readonly owner: string;
  /** Whether the queue stores outcomes. */
  readonly outcomes: boolean;
  /** The queue's jobs. */
  readonly counts: JobCounts;
  /** Its workers and its totals. */
  readonly stats: JobStats;
  /** Counters from which you can compute rates. */
  readonly counters: GroupCounters;
  /** Why stored jobs could not be read. `counts.delayed` or `stats.oldest_waiting_at_ms` is then incomplete. */
  readonly problem?: string;
}

export interface QueuePage {
  /** One page of queues. */
  readonly queues: readonly QueueSummary[];
  /** There are more queues after the last one. */
  readonly more: boolean;
  /** The number of queues across all pages. */
  readonly matches: number;
}

export interface ListTransactionsRequest {
  /** Only transactions with records in this topic, and only that topic's partitions. Empty means all topics. */
  readonly inTopic?: string | undefined;
  /** The maximum number of results. 0 means the server's maximum. */
  readonly limit?: number | undefined;
}

export interface TransactionPartition {
  /** The topic name. */
  readonly topic: string;
  /** The partition number. */
  readonly partition: number;
  /** Readers stop here while the transaction is open. */
  readonly firstOffset: number;
}

export interface ListedTransaction {
  /** The producer's `transactional.id`. */
  readonly transactionalId: string;
  /** The authenticated client's name. Empty without authentication. */
  readonly owner: string;
  /** The Kafka producer id. */
  readonly producerId: number;
  /** The producer epoch. A higher epoch fences earlier instances of the producer. */
  readonly producerEpoch: number;
  /** Distinguishes transactions with the same transactional id. */
  readonly firstIndex: number;
  /** How long the transaction has been open. */
  readonly ageMs: number;
  /** The age at which the leader aborts the transaction. */
  readonly timeoutMs: number;
  /** Whether the transaction includes consumer group offsets. */
  readonly hasOffsets: boolean;
  /** The number of partitions in which the transaction has records. */
  readonly partitionCount: number;
  /** The first few partitions in which the transaction has records. */
  readonly partitions: readonly TransactionPartition[];
}

export interface OpenTransactions {
  /** The open transactions, oldest first. */
  readonly transactions: readonly ListedTransaction[];
  /** The total count, including transactions beyond the limit. */
  readonly total: number;
}

export interface AbortTransactionRequest {
  /** Required. The producer's `transactional.id`. */
  readonly transactionalId: string;
  /** Aborts only the transaction with this `first_index`. 0 aborts whichever transaction the producer has open. */
  readonly firstIndex?: number | undefined;
}

export interface AbortTransactionResponse {
  /** False if that transaction was not open. */
  readonly aborted: boolean;
}

export interface ListClientsRequest {
  /** The maximum number of clients, up to 1,000. 0 means 100. */
  readonly limit?: number | undefined;
}

export interface ClientActivity {
  /** Requests of all protocols. */
  readonly requests: number;
  /** Bytes that the servers have received. */
  readonly bytesIn: number;
  /** Bytes that the servers have sent. */
  readonly bytesOut: number;
  /** The time from the arrival of each append to its response, without `throttled_ms`. Concurrent appends add up. */
  readonly waitedMs: number;
  /** The time for which quotas have delayed the client. */
  readonly throttledMs: number;
}

export interface ClientTopic {
  /** The topic name. */
  readonly topic: string;
  /** The recent rate of appends. */
  readonly bytesInPerSecond: number;
  /** The recent rate of reads. */
  readonly bytesOutPerSecond: number;
}

/** What one principal does under one client id, summed over the servers. */
export interface ListedClient {
  /** The authenticated client's name. Empty without authentication. */
  readonly principal: string;
  /** The name that the client gives itself, which can contain any character. Empty if it sends none. */
  readonly clientId: string;
  /** A few of the client's addresses. */
  readonly hosts: readonly string[];
  /** The libraries that the client has named, with their versions. */
  readonly software: readonly string[];
  /** The servers that the client has used. */
  readonly servers: readonly string[];
  /** The open connections. */
  readonly connections: number;
  /** The sums since each server began to track the client. */
  readonly total: ClientActivity;
  /** The recent averages. */
  readonly perSecond: ClientActivity;
  /** The few topics with the most recent traffic, among those that the caller may monitor. */
  readonly topics: readonly ClientTopic[];
  /** The quota for appends that applies on each server, in bytes per second. */
  readonly producerByteRate?: number;
  /** The quota for reads that applies on each server, in bytes per second. */
  readonly consumerByteRate?: number;
}

/** One server's part in a list of clients. */
export interface ClientReport {
  /** The server's name. */
  readonly name: string;
  /** Whether the server has reported its clients. */
  readonly state: ClientReportState;
  /** The number of its least busy clients that did not fit into its report. */
  readonly omitted: number;
  /** How often it has dropped a client from its full table since it started. */
  readonly evicted: number;
}

export interface ClientList {
  /** The busiest first, by their recent bytes per second. */
  readonly clients: readonly ListedClient[];
  /** The number of clients that the servers have reported, including those beyond the limit. */
  readonly total: number;
  /** All servers of the cluster. The figures include only those with the state `reported`. */
  readonly servers: readonly ClientReport[];
}

export type ListQuotasRequest = object;

/** The byte rates that each server allows a user, a client id, or a combination of both. */
export interface ClientQuota {
  /** The authenticated client's name, or `anonymous`. */
  readonly user?: string;
  /** Instead of `user`: the quota applies to each user separately. */
  readonly defaultUser?: boolean;
  /** The name that the client gives itself. */
  readonly clientId?: string;
  /** Instead of `client_id`: the quota applies to each client id separately. */
  readonly defaultClientId?: boolean;
  /** The bytes per second that may be appended. A whole number. */
  readonly producerByteRate?: number;
  /** The bytes per second that may be read. A whole number. */
  readonly consumerByteRate?: number;
}

export interface QuotaList {
  /** Sorted by user, then by client id. */
  readonly quotas: readonly ClientQuota[];
}

export interface SetQuotasRequest {
  /** Required. The changes, which are applied together. An absent rate stays as it is, and a rate of 0 is deleted. */
  readonly quotas: readonly ClientQuota[];
  /** Checks the changes without applying them. */
  readonly validateOnly?: boolean | undefined;
}

export type SetQuotasResponse = object;

/** A server of the cluster. */
export interface ServerInfo {
  /** The server name. */
  readonly id: string;
  /** The gRPC address, as `host:port`. */
  readonly rpcAddress: string;
  /** Empty if the server has no HTTP port. */
  readonly httpAddress: string;
  /** Whether this server is the leader. */
  readonly isLeader: boolean;
  /** Voters elect the leader and count towards the quorum. Learners only replicate the log. */
  readonly role: "voter" | "learner";
  /** One past the highest committed offset that this server has. The leader reports it for all servers, other servers only for themselves. */
  readonly highWatermark: number | undefined;
  /** True if the server acknowledges records before the fsync. */
  readonly fsyncRelaxed: boolean;
  /** The server's rack. Absent if it has none, or the responding server does not know it. */
  readonly rack?: string;
}

export interface ServersInfo {
  /** The servers of the cluster. */
  readonly servers: readonly ServerInfo[];
  /** The unique id of the cluster. */
  readonly clusterId: string;
  /** The current Raft term on the responding server. */
  readonly term: number;
}

/** A finished compaction round in one partition. */
export interface CompactionRound {
  /** When the round took effect, in milliseconds since 1970. */
  readonly timeMs: number;
  /** The number of records that the round kept. */
  readonly keptRecords: number;
  /** The number of records that the round removed. */
  readonly removedRecords: number;
  /** The approximate size of the removed records. */
  readonly removedBytes: number;
}

export interface PartitionCompaction {
  /** The current number of records in the partition, partly estimated. */
  readonly records: number;
  /** The first offset that no compaction round has covered. */
  readonly waitingFrom: number;
  /** The approximate size of the records from `waiting_from` onwards. */
  readonly waitingBytes: number;
  readonly lastRound?: CompactionRound;
  /** Set if the waiting records cannot be compacted within `max.compaction.lag.ms`, because the topic has used its compaction budget. It is the time of the next round, in milliseconds since 1970, unless clients append more. */
  readonly deferredUntilMs?: number;
}

export interface PartitionInfo {
  /** The lowest offset that can be read. */
  readonly lowest: number;
  /** One past the highest committed offset. */
  readonly next: number;
  /** The approximate size of the partition's records. */
  readonly sizeBytes: number;
  /** The first offset of the oldest open transaction, at which reads wait; absent if there is none. */
  readonly stable?: number;
  /** Set if the topic has the policy `compact`, or if the partition was compacted before. */
  readonly compaction?: PartitionCompaction;
}

/** A topic as servers describe it. */
export interface TopicInfo {
  /** The topic name. */
  readonly name: string;
  /** A UUID. A topic that is recreated under the same name gets a new one. */
  readonly id: string;
  /** The settings that were set on the topic, by their Kafka names, such as `retention.ms`. */
  readonly settings: Readonly<Record<string, string>>;
  /** Set if `cleanup.policy` has `compact`. While compaction is disabled, no records are removed by key. The setting `compaction.enabled=true` enables it, and is reported here instead of in `settings`. */
  readonly compaction?: "disabled" | "enabled";
  /** The partitions, indexed by partition number. */
  readonly partitions: readonly PartitionInfo[];
}

/** A record needs `job_id`, `dedupe_id`, or one of `delay_ms`, `at_ms`, `cron` and `every_ms`. */
export interface ScheduleChange {
  /** The record to append. */
  readonly record?: RecordInput | undefined;
  /** Removes the pending record with `id`, or the delayed job with `job_id`. Set it instead of `record`. */
  readonly cancel?: boolean | undefined;
  /** Replaces the pending record with this id. Default: a new id. */
  readonly id?: string | undefined;
  /** How long from now until the record is due. A negative number means 0. */
  readonly delayMs?: number | undefined;
  /** When the record is due, in milliseconds since 1970. */
  readonly atMs?: number | undefined;
  /** A cron expression with five fields, or six if the first is the second. The record is appended at each matching time. Requires `id`. */
  readonly cron?: string | undefined;
  /** The time zone of `cron`. Default: "UTC". */
  readonly timeZone?: string | undefined;
  /** Further changes with this value are dropped for `dedupe_ms`; by default, for an hour. */
  readonly dedupeId?: string | undefined;
  /** The deduplication window for `dedupe_id`. Default: one hour. */
  readonly dedupeMs?: number | undefined;
  /** For a schedule. With "allow", the default, every occurrence is appended. With "wait", which queues use, an occurrence is skipped while another one is waiting. With "skip", it is skipped while a consumer group has not finished the previous one. With those two, occurrences run one at a time. The suffix ";skip" in `cron` means "skip". */
  readonly overlap?: string | undefined;
  /** The change is dropped until the job with this id has ended in the topic's oldest group. It excludes `id` and `cron`. A `cron` of ";job" is ignored. */
  readonly jobId?: string | undefined;
  /** A random string that makes a change with `job_id` safe to retry. A change with the same `job_id` and token returns the job that the first one added, even if that job has ended. */
  readonly callToken?: string | undefined;
  /** With `job_id`: cancels the unfinished job with that id, and adds this one. If that job is running, it continues, and this one runs afterwards. */
  readonly replace?: boolean | undefined;
  /** With `job_id` or a schedule: the job's tenant, of up to 256 bytes. It is stored in the header `proglog-tenant`. */
  readonly tenant?: string | undefined;
  /** Instead of `cron`: the record is appended at each multiple of this interval since 1970. At least 1,000. */
  readonly everyMs?: number | undefined;
  /** Default: the partition of the key when the record is due, or any partition if the record has no key. */
  readonly partition?: number | undefined;
  /** Whether the client assumed that the topic has priorities when it chose `partition`. If that is wrong, the whole request fails with UNKNOWN_LOG and the detail `has_priorities`. */
  readonly assumesPriorities?: boolean | undefined;
}

/** The retry settings of one record. */
export interface WorkRetries {
  /** The number of failures after which the record becomes a dead letter. */
  readonly attempts: number;
  /** The delay after the first failure. */
  readonly delayMsMin: number;
  /** The delay doubles up to this value. */
  readonly delayMsMax: number;
}

export interface WorkResult {
  /** The token of the lease that contains the record. */
  readonly lease: string;
  /** The offset of the record to which `outcome` applies. */
  readonly offset: number;
  /** What happened to the record at `offset`. All earlier records of the lease count as done. `done`: The record is finished. The lease ends if this is its last record. `fail`: The record failed, which counts as an attempt. The lease ends, and the record waits for `delay_ms` or the backoff. `reject`: The record becomes a dead letter. The lease ends. `release`: The record is released without counting an attempt. The lease ends, and the record waits for `delay_ms`, if there is one. `extend`: The handler is still running. The lease is renewed. */
  readonly outcome: WorkOutcome;
  /** The delay before redelivery, for `fail` and `release`. At most 7 days. A negative number means 0. */
  readonly delayMs?: number | undefined;
  /** Why the record failed or is rejected. */
  readonly error?: string | undefined;
  /** Records to append, allowed only with `done`. At most 10,000 records and 1 MiB per call. */
  readonly outputs?: readonly WorkOutput[] | undefined;
  /** With `extend`: the job's progress, as JSON text of at most 1 KiB. It is not stored, so repeat it with each renewal. */
  readonly progress?: string | undefined;
  /** The record that `progress` is about, if a handler runs several records of the lease at once. Default: `offset`. */
  readonly progressOffset?: number | undefined;
  /** With `done`, in a group that stores outcomes: the job's result, as JSON text of at most 960 KiB. Other text makes the job dead. */
  readonly result?: string | undefined;
  /** The message in `error`, without the class, the causes and the stack. Default: all of `error`. */
  readonly errorMessage?: string | undefined;
  /** Replaces the call's retry settings if this result fails its record, with `fail` or through a rejected output. */
  readonly retries?: WorkRetries | undefined;
}

/** `from` and `order` are stored with a new group. The other settings apply to the leases and results of this call. If a call reports a result but omits the attempts or delays, the values of the result's lease apply. */
export interface WorkSettings {
  /** Where a new group begins. Default: the start. */
  readonly from?: ConsumerStart | undefined;
  /** Which records are handled in order. Default: the group's order, or `key` for a new group. An order that differs from the group's is rejected. */
  readonly order?: ConsumerOrder | undefined;
  readonly attempts?: number | undefined;
  /** The delay after the first failure. Default: 1 s. */
  readonly delayMsMin?: number | undefined;
  /** The delay doubles up to this value. Default: 5 min. */
  readonly delayMsMax?: number | undefined;
  /** The duration of a lease, from 1 s to 1 h. Default: 30 s. */
  readonly leaseMs?: number | undefined;
  /** The rate limit in leased records per second, shared by all calls with this setting. At least 0.001. */
  readonly ratePerSecond?: number | undefined;
  /** The call gets no lease while the group holds this many leases. With `max_records`, all leases of one call count as one. */
  readonly groupConcurrency?: number | undefined;
  /** Marks the group as that of a queue. It then has the topic's job ids, and keeps its progress if it is deleted. */
  readonly queue?: boolean | undefined;
  /** With `queue`: the group stores how each job ends in the topic `<topic>.<group>.outcomes`, from now on and until that topic is deleted. */
  readonly outcomes?: boolean | undefined;
  /** With `queue`: the call gets no job of a tenant that has this many leased jobs. */
  readonly tenantConcurrency?: number | undefined;
  /** With `queue`: like `rate_per_second`, for each tenant. */
  readonly tenantRatePerSecond?: number | undefined;
}

export interface WorkRequest {
  /** The name of the group. The first call creates it. */
  readonly group: string;
  /** The worker's name, which must be the same in all its calls and unique in its group. If it is empty, each call counts as a separate worker. Workers whose names are equal up to their last "#" share a process. */
  readonly worker: string;
  /** Identifies the call across retries. A retry returns the leases of the original call, and ends that call if it is still waiting. Leave it empty if you never retry the call. */
  readonly requestId: string;
  /** At most 1,000 results. They are applied in this order, before leases are chosen. */
  readonly results: readonly WorkResult[];
  /** The maximum number of leases to acquire, up to 1,000. Default: 0, which takes no lease. */
  readonly maxLeases: number;
  /** The maximum number of records per lease, up to 1,000; 0 means 1. `none` allows only one. With `key` and more than one, a record can be redelivered after later records with its key were handled. */
  readonly runRecords: number;
  /** The maximum number of records across all leases, which the worker handles as one batch. From 1 to 1,000. */
  readonly maxRecords?: number | undefined;
  /** How long to wait for a lease, up to 30,000 ms. A call with results does not wait. */
  readonly waitMs: number;
  readonly settings: WorkSettings;
  /** The name of the topic. Empty means "default". */
  readonly topic: string;
  /** The expected topic epoch. The request fails if the topic has since been recreated. */
  readonly topicEpoch?: number | undefined;
}

export interface Lease {
  /** The token that identifies this lease in results. */
  readonly lease: string;
  /** The group's topic, or its dead-letter topic for redriven records. */
  readonly topic: string;
  /** The partition of `topic` that has the records. */
  readonly partition: number;
  /** The attempt number of the first record, starting at 1. The other records are at their first attempt. */
  readonly attempt: number;
  /** At least one record, in offset order. Erased records leave gaps. */
  readonly records: readonly LeasedRecord[];
  /** True if the first record was once released with a delay. Its handler should then start a new trace. */
  readonly wasPostponed?: boolean | undefined;
}

/** Offsets of a partition that a read has left out. Some of them have committed records. */
export interface HeldRange {
  /** The partition number. */
  readonly partition: number;
  /** The first offset that is held back. */
  readonly from: number;
  /** The offset after the last committed record. */
  readonly to: number;
}

/** Why records of the group are not delivered. */
export interface WorkWait {
  /** "paused", "keys-full", "no-room", "slow-handler", "open-transaction", "unreadable", "unknown-job-id" or "records-deleted". Later versions may add reasons. */
  readonly reason: string;
  /** A sentence with the details and the remedy. */
  readonly message: string;
}

/** Sent after the results and the leases are committed. */
export interface WorkResponse {
  /** The leases that this call acquired. Empty if no record was available. */
  readonly leases: readonly Lease[];
  /** Results that were not applied as they were sent: the error is LEASE_LOST, or says why an output cannot be appended. In the latter case, the record has failed, unless the result only waits for room. */
  readonly refused: readonly WorkRefusal[];
  /** The number of records that the group has not finished. */
  readonly lagRecords: number;
  /** The records that the group will receive once open transactions end. Present only if there is no lag. */
  readonly heldBack?: readonly HeldRange[] | undefined;
  /** Why records of the group are not delivered. */
  readonly waits?: readonly WorkWait[] | undefined;
  /** True if the group stores outcomes, so the worker should report each job's `result`. */
  readonly outcomes?: boolean | undefined;
  /** True if a result of the call had `retries`. Release 0.9.0 ignores that field, and never sets this one. */
  readonly retriesAccepted?: boolean | undefined;
  /** Not set for the topic "default". */
  readonly topicEpoch?: number | undefined;
}

export interface ScheduleRequest {
  /** The changes are applied atomically, in this order. */
  readonly changes: readonly ScheduleChange[];
  /** Set this in a retry of changes with `call_token`: the time since the first attempt whose outcome is unknown. If the server has had to forget ended jobs that are this recent, it fails the call instead of risking a second job. */
  readonly retryAgeMs?: number | undefined;
  /** The name of the topic. It cannot be "default". */
  readonly topic: string;
  /** Create the topic, with one partition, if it does not exist. */
  readonly create?: boolean | undefined;
}

export interface ScheduleResult {
  /** The id of the pending record. Empty if the record has no delay. */
  readonly id: string;
  /** When the record is due. For a duplicate, the due time of the original record. */
  readonly atMs: number;
  /** The change was dropped, because its `dedupe_id` was already used within the deduplication window, or its `job_id` belongs to an unfinished job. The other fields then describe the original record. */
  readonly duplicate: boolean;
  /** Identifies the job in calls such as GetJobState, together with `partition` and `offset` if those are set. Empty for a schedule. */
  readonly receipt?: string;
  /** The record's offset. Not set for a delayed record. */
  readonly offset?: number;
  /** The term of the leader that appended the record. Set with `offset`. */
  readonly term?: number;
  /** The record's timestamp. Set with `offset`. */
  readonly timestampMs?: number;
  /** For a cancellation: no pending record has the given `id`, but a delayed job has it as its `job_id`. */
  readonly isJobId?: boolean;
  /** The record's partition. Set with `offset`. */
  readonly partition?: number;
  /** Distinguishes the topic from earlier ones with the same name. Set with `offset`. */
  readonly topicEpoch?: number;
}

/** The request and the response of each method. */
export interface ControlMethods {
  /** Returns the leader's view of the cluster, or the called server's view if there is no leader. */
  GetStatus: { readonly request: GetStatusRequest; readonly response: ClusterStatus };
  /** Returns the members of the cluster, the activity of the called server, and warnings. */
  GetServerStatus: { readonly request: GetServerStatusRequest; readonly response: ServerStatus };
  /** Returns the caller's ACL permissions. It needs no permission. */
  GetPermissions: { readonly request: GetPermissionsRequest; readonly response: ClientPermissions };
  /** Executes one schema registry REST request, with the same permissions. */
  CallSchemaRegistry: { readonly request: CallSchemaRegistryRequest; readonly response: CallSchemaRegistryResponse };
  /** Transfers the leadership to another voter. Responds once that voter is the leader. */
  TransferLeadership: { readonly request: TransferLeadershipRequest; readonly response: TransferLeadershipResponse };
  /** Adds a server that gossip has discovered. It joins as a learner, and becomes a voter once it has caught up. */
  AddMember: { readonly request: AddMemberRequest; readonly response: AddMemberResponse };
  /** Removes a server from the cluster permanently. The removed server is notified and shuts down. */
  RemoveMember: { readonly request: RemoveMemberRequest; readonly response: RemoveMemberResponse };
  /** Raises the log to the highest feature level that all servers allow, if the request confirms it. Older releases can then no longer open the log or back it up. Every member must respond. It is safe to repeat the call. */
  FinalizeUpgrade: { readonly request: FinalizeUpgradeRequest; readonly response: FinalizeUpgradeResponse };
  /** Lists the caller's topics, including `default`, with totals over their partitions. */
  GetTopicTotals: { readonly request: GetTopicTotalsRequest; readonly response: TopicTotalsPage };
  /** Creates a topic. Fails if it exists. */
  CreateTopic: { readonly request: CreateTopicRequest; readonly response: CreateTopicResponse };
  /** Changes the settings of a topic, or adds partitions. */
  SetTopic: { readonly request: SetTopicRequest; readonly response: SetTopicResponse };
  /** Deletes a topic with all its records. */
  DeleteTopic: { readonly request: DeleteTopicRequest; readonly response: DeleteTopicResponse };
  /** Deletes all records of a topic, and keeps the topic. All partitions are emptied atomically, including the records of open transactions. New records get the next offsets. */
  TruncateTopic: { readonly request: TruncateTopicRequest; readonly response: TruncatedTopic };
  /** Changes the retention of a topic on all servers. */
  SetRetention: { readonly request: SetRetentionRequest; readonly response: SetRetentionResponse };
  /** Deletes all records below an offset on all servers. */
  DeleteBefore: { readonly request: DeleteBeforeRequest; readonly response: DeleteBeforeResponse };
  /** Erases the content of records on all servers. They keep their offsets and timestamps, but lose their keys, values and headers. */
  EraseRecords: { readonly request: EraseRecordsRequest; readonly response: EraseRecordsResponse };
  /** Erases all records of a key in all partitions of a topic, with their dead letters. It reads the whole topic, so allow for a long deadline. After a failure, repeat the call. */
  EraseKey: { readonly request: EraseKeyRequest; readonly response: ErasedKey };
  /** Lists the cold records that are missing from the archive and from all voters, and abandons them if the request confirms the loss. It reads the remains of their segments, so allow for a long deadline. After a failure, repeat the call. */
  GiveUpRecords: { readonly request: GiveUpRecordsRequest; readonly response: GiveUpRecordsResponse };
  /** Returns a topic's next 100 delayed records, and the total count. It needs the permission `read` or `consume`. */
  ListDelayed: { readonly request: ListDelayedRequest; readonly response: DelayedRecords };
  /** Lists the pending records or the schedules of a topic, in pages. It needs the permission `read` or `consume`. ListPending, GetPending, Reschedule and TryCancel may read all pending records of the topic, so allow for a long deadline. */
  ListPending: { readonly request: ListPendingRequest; readonly response: PendingPage };
  /** Returns the complete pending record or schedule with the given id. It needs the permission `read` or `consume`. */
  GetPending: { readonly request: GetPendingRequest; readonly response: GetPendingResponse };
  /** Reschedules a pending record, or the next occurrence of a schedule. It needs the permission `produce`. */
  Reschedule: { readonly request: RescheduleRequest; readonly response: PendingChange };
  /** Removes a pending record or a schedule, and reports whether it was pending. It needs the permission `produce`. */
  TryCancel: { readonly request: TryCancelRequest; readonly response: PendingChange };
  /** Returns a topic's last 10 schema validation errors on the leader. They contain no record content. Each server keeps its own list, in memory. */
  ListRefusals: { readonly request: ListRefusalsRequest; readonly response: Refusals };
  /** Lists proglog and Kafka consumer groups, by name. */
  ListGroups: { readonly request: ListGroupsRequest; readonly response: GroupPage };
  /** Lists the groups that read the given topics, with their lag in each. */
  ListReaders: { readonly request: ListReadersRequest; readonly response: TopicReaders };
  /** Returns the members of a consumer group, its committed offsets, its lag and its stuck keys. */
  DescribeGroup: { readonly request: DescribeGroupRequest; readonly response: GroupDetails };
  /** Changes the committed offsets of a consumer group without members, so that its next consumers continue there. */
  ResetGroup: { readonly request: ResetGroupRequest; readonly response: ResetGroupResponse };
  /** Deletes a consumer group without members, with its committed offsets. If a worker group consumes several topics, delete it from each topic by calling ResetGroup with GROUP_POSITION_NONE. A queue's group is only hidden, and keeps its progress. */
  DeleteGroup: { readonly request: DeleteGroupRequest; readonly response: DeleteGroupResponse };
  /** Redrives all records that are now in a group's dead-letter queue. */
  RedriveGroup: { readonly request: RedriveGroupRequest; readonly response: RedriveGroupResponse };
  /** Moves the first record of a stuck key to the dead-letter queue, which unblocks the key. */
  SkipRecord: { readonly request: SkipRecordRequest; readonly response: SkipRecordResponse };
  /** Pauses or resumes a group, retries waiting records, or redrives or discards selected dead letters. */
  ChangeGroup: { readonly request: ChangeGroupRequest; readonly response: ChangeGroupResponse };
  /** Returns the state of a record in a worker group. It needs the permission `read` or `consume`. */
  GetJobState: { readonly request: GetJobStateRequest; readonly response: JobReport };
  /** Like GetJobState, with the job's record and priority. It needs the permission `read` or `consume`. */
  GetJob: { readonly request: GetJobStateRequest; readonly response: GetJobResponse };
  /** Waits until at least one of the given jobs is finished, dead, cancelled or unknown. It needs the permission `read` or `consume`. */
  WaitForJobs: { readonly request: WaitForJobsRequest; readonly response: EndedJobs };
  /** Stops an unfinished job. A running job ends when its worker reports it, or its lease expires. A delayed job is cancelled for all groups, which needs the permission `produce`. Other jobs need the same permission as SkipRecord. */
  CancelJob: { readonly request: CancelJobRequest; readonly response: JobChange };
  /** Redrives a dead job, or runs a retrying or postponed job now. It needs the same permissions as RedriveGroup. */
  RetryJob: { readonly request: RetryJobRequest; readonly response: JobChange };
  /** Returns one page of a group's jobs in one state. It needs the permission `read` or `consume`, for dead jobs also on the dead-letter queue. */
  ListJobs: { readonly request: ListJobsRequest; readonly response: JobPage };
  /** Stops all of a group's jobs in one state, and leaves running jobs, schedules and later appends alone. It needs the same permission as CancelJob: for delayed jobs also `produce`, and for dead jobs also on the dead-letter queue. If it fails midway, some jobs are cancelled. */
  CancelJobs: { readonly request: CancelJobsRequest; readonly response: CancelledJobs };
  /** Counts a group's jobs by state. It needs the permission `read` or `consume`. Unless it asks about tenants, `monitor` suffices. */
  GetJobCounts: { readonly request: GetJobCountsRequest; readonly response: JobCountsResponse };
  /** Returns one page of the queues whose jobs the client may count, ordered by name. */
  ListQueues: { readonly request: ListQueuesRequest; readonly response: QueuePage };
  /** Lists open Kafka transactions, oldest first. */
  ListTransactions: { readonly request: ListTransactionsRequest; readonly response: OpenTransactions };
  /** Aborts an open transaction and fences its producer, as the timeout would. */
  AbortTransaction: { readonly request: AbortTransactionRequest; readonly response: AbortTransactionResponse };
  /** Lists the busiest clients of all servers. It needs the permission `monitor`. */
  ListClients: { readonly request: ListClientsRequest; readonly response: ClientList };
  /** Lists the client quotas. Without the permission `monitor`, it lists only those of the caller and the defaults. */
  ListQuotas: { readonly request: ListQuotasRequest; readonly response: QuotaList };
  /** Sets or deletes client quotas. */
  SetQuotas: { readonly request: SetQuotasRequest; readonly response: SetQuotasResponse };
}
