// Generated from the files in proto/ by `npm run generate`. Do not edit.

import type { ConsumerStart, GroupPosition, LeasedRecord, RecordInput, WorkOutput, WorkRefusal } from "../field-types.ts";

export type MemberRole = "voter" | "learner";

export type ArchiveState = "standby" | "archiving" | "retrying" | "stopped";

export type TopicSort = "name" | "partitions" | "records" | "size";

export type CompactionState = "enabled" | "disabled";

export type GroupSort = "name" | "members" | "lag" | "stuck" | "dead";

/** Whether Kafka clients or proglog workers use a group. */
export type GroupKind = "kafka" | "consumer";

export type GroupLaneState = "running" | "postponed" | "failing";

/** Which records wait for each other: those of one key, those of one partition, or none. */
export type GroupOrder = "key" | "partition" | "none";

export type JobState = "waiting" | "active" | "retrying" | "finished" | "dead" | "unknown";

/** What happened to the record at `offset`. The records of the lease below it are done. */
export type WorkOutcome = "done" | "fail" | "reject" | "release" | "extend";

/** Which records wait for each other: those of one key, those of one partition, or none. */
export type ConsumerOrder = "key" | "partition" | "none";

export type GetStatusRequest = object;

export interface RetentionSettings {
  /** The approximate maximum size of the topic; 0: unlimited. */
  readonly retentionBytes: number;
  /** The maximum age of records; 0: unlimited. */
  readonly retentionMs: number;
}

/** The proglog release that a server runs. */
export interface ServerRelease {
  /** Empty for release 0.4.0 and earlier, which do not report their version. */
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
  /** Only in a status. Absent if the member has not reported it, as with release 0.6.0 and earlier. */
  readonly memory?: MemoryStatus;
}

/** The continuous archive, as the responding server sees it. */
export interface ArchiveStatus {
  /** Without credentials. */
  readonly location: string;
  /** `standby`: the server is not the leader. `stopped`: only an operator can resolve `problem`. */
  readonly state: ArchiveState;
  /** The last index that is known to be in the archive; 0: none. */
  readonly archivedIndex: number;
  /** The age of the oldest committed entry that is not archived. Only the leader knows it. */
  readonly lagMs: number | null;
  /** The last failure, unless a success has followed it. */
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
  /** The segments whose records are only in the archive. */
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

/** All topics together, `default` included, on the responding server. */
export interface Storage {
  readonly topics: number;
  readonly partitions: number;
  /** The size of its segments. */
  readonly sizeBytes: number;
  /** The server's `retention-total-bytes` setting, or 0 for no limit. */
  readonly retentionTotalBytes: number;
  /** Only with the setting `local-bytes`, or while segments are cold. */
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
  /** What needs attention on the responding server and, if it is the leader, in the cluster. */
  readonly warnings?: readonly StatusWarning[];
  /** Absent if the responding server runs release 0.2.0 or earlier. */
  readonly storage?: Storage;
  /** The feature level of the log. Absent if the responding server runs release 0.4.0 or earlier. */
  readonly featureLevel?: number;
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
  /** The replication lag in committed entries, if the leader responded. */
  readonly behindEntries: number | null;
  /** The time since the leader last heard from this member, if the leader responded. */
  readonly silentMs: number | null;
  /** Absent if neither this server nor the leader knows it. */
  readonly release?: ServerRelease;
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
  /** The feature level of the log. Absent if the server runs release 0.4.0. */
  readonly featureLevel?: number;
}

export interface GetPermissionsRequest {
  /** At most 50. They need not exist. */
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
  /** Whether it may reset, redrive and delete groups of this topic. */
  readonly changeGroups: boolean;
}

/** The permissions that the ACL grants a client. */
export interface ClientPermissions {
  /** The authenticated client's name. Empty without authentication. */
  readonly subject: string;
  /** Whether it may read the status. */
  readonly monitor: boolean;
  /** Whether the caller may create a topic under at least one name. */
  readonly createTopics: boolean;
  /** For each topic that the request names, in that order. */
  readonly topics: readonly TopicPermissions[];
}

export interface CallSchemaRegistryRequest {
  /** GET, POST, PUT or DELETE. */
  readonly method?: string | undefined;
  /** With its query, such as `/subjects?deleted=true`. */
  readonly path?: string | undefined;
  /** JSON, or empty. */
  readonly body?: string | undefined;
}

export interface CallSchemaRegistryResponse {
  /** The status of HTTP. Errors that the REST API does not define are those of the call. */
  readonly status: number;
  /** JSON, but the text of a schema if the path ends with `/schema`. */
  readonly body: string;
}

export interface TransferLeadershipRequest {
  /** The new leader. Empty: any voter that has caught up. */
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

export interface GetTopicTotalsRequest {
  /** Only topics whose names begin with this. */
  readonly prefix?: string | undefined;
  /** Only topics whose names come after this one, to continue a list. */
  readonly after?: string | undefined;
  /** 0: as many as the server allows. */
  readonly limit?: number | undefined;
  /** Only topics whose names contain this, in upper or lower case. */
  readonly contains?: string | undefined;
  /** What all topics are sorted by. Default: the name, which also orders equal numbers. */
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
  /** Present if `cleanup.policy` has `compact`. `disabled`: no records are removed by key until the topic gets `compaction.enabled=true`. That value is reported here, and not in `settings`. */
  readonly compaction?: CompactionState;
  /** The server stores its own state there, and clients cannot change it. */
  readonly isInternal: boolean;
  /** The number of partitions. */
  readonly partitions: number;
  /** The number of readable records, partly estimated. It excludes transaction markers and aborted records. */
  readonly records: number;
  /** The number of offsets ever assigned. Subtract two samples to compute the append rate. */
  readonly appendedRecords: number;
  /** The approximate size of its records. The log does not count it for `default`. */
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
  /** 0 means 1. */
  readonly partitions?: number | undefined;
  /** With the names of Kafka's settings, such as retention.ms. */
  readonly settings?: Readonly<Record<string, string>> | undefined;
}

export type CreateTopicResponse = object;

export interface SetTopicRequest {
  /** Required. The topic name. */
  readonly name: string;
  /** The new number of partitions; 0 keeps it. It cannot decrease. */
  readonly partitions?: number | undefined;
  /** An empty value removes a setting. Others keep their values. */
  readonly settings?: Readonly<Record<string, string>> | undefined;
}

export type SetTopicResponse = object;

export interface DeleteTopicRequest {
  /** Required. The topic name. */
  readonly name: string;
  /** If not 0, the call fails unless the topic has this epoch, so a later topic with the name stays. 0.2.0 ignores it. */
  readonly topicEpoch?: number | undefined;
  /** Fail if the server stores its own state in the topic, unless that state is damaged. 0.4.0 ignores it. */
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
  /** The offset after the last one; 0: only one record. */
  readonly to?: number | undefined;
  readonly partition?: number | undefined;
}

export interface EraseRecordsResponse {
  /** The tombstones that were appended, so that no former value of a key in a compacted topic is current again. They have the keys of erased records. Servers up to version 0.3.0 append none. */
  readonly tombstones?: number;
  /** The topic is not compacted, and a record had a key. A table of the topic shows the key's former value, if there is one. */
  readonly mayRevive?: boolean;
  /** The records are erased, but these sentences name a tombstone that is missing, or errors of consumers that may still quote them. */
  readonly incomplete?: readonly string[];
}

export interface EraseKeyRequest {
  /** Required. The empty key is a key too; records without a key are never erased. */
  readonly key: Uint8Array | string;
}

/** The counts exclude previously erased records. */
export interface ErasedKey {
  /** The erased records of the topic, with tombstones, delayed records, and those of open and aborted transactions. */
  readonly records: number;
  /** The number of dead letters that were erased. */
  readonly deadLetters: number;
  /** Erased records and dead letters that were deleted or compacted away before, and still stored. */
  readonly removedRecords: number;
  /** Empty if the erasure is complete. Otherwise, the places that may still have records of the key, as sentences. Remove the cause, and repeat the call. */
  readonly incomplete: readonly string[];
}

export interface GiveUpRecordsRequest {
  /** The call fails if more records than this are lost. 0 changes nothing, and only names them. */
  readonly recordsMax?: number | undefined;
  /** Required if the answer has `archive_is_absent`. */
  readonly archiveIsGone: boolean;
}

export interface LostRecords {
  readonly topic: string;
  readonly partition: number;
  readonly from: number;
  /** The first offset after them. */
  readonly to: number;
}

export interface GiveUpRecordsResponse {
  /** At most 10,000, by topic, partition and offset. */
  readonly ranges: readonly LostRecords[];
  /** The number of all lost offsets. */
  readonly records: number;
  readonly givenUp: boolean;
  /** The leader's location has no archive, or another one. With a wrong setting, the records are not lost. */
  readonly archiveIsAbsent: boolean;
  /** Voters that do not answer. Their disks may have some of the records. */
  readonly silentServers: readonly string[];
}

export type ListDelayedRequest = object;

export interface DelayedRecord {
  /** The id of the pending record or schedule. */
  readonly id: string;
  /** When it is due, in milliseconds since 1970. */
  readonly atMs: number;
  /** The first 256 bytes of the key, read as UTF-8. */
  readonly key: string | null;
  /** The first 256 bytes of the value, read as UTF-8. */
  readonly value: string | null;
  /** The size of the whole record. */
  readonly sizeBytes: number;
  /** The cron expression. Empty unless it is a schedule. */
  readonly cron: string;
  /** The IANA time zone in which `cron` is evaluated. */
  readonly timeZone: string;
  /** Why the leader could not append it on time. Usually empty; otherwise the leader retries at `at_ms`. */
  readonly problem: string;
  /** "skip" for a schedule that leaves out occurrences while the previous one is unfinished. */
  readonly overlap?: string;
}

export interface DelayedRecords {
  /** The pending records and schedules. */
  readonly count: number;
  /** `count` is an estimate, because the leader does not have all of them in memory. */
  readonly approximate: boolean;
  /** The earliest first. */
  readonly records: readonly DelayedRecord[];
}

export interface ListPendingRequest {
  /** The `next` of the previous page. */
  readonly after?: string | undefined;
  /** Default: 100. At most 500 are returned. */
  readonly limit?: number | undefined;
  /** Only the schedules. */
  readonly schedules?: boolean | undefined;
}

export interface PendingPage {
  /** All pending records and schedules of the topic. */
  readonly count: number;
  /** The number of schedules in the topic. */
  readonly scheduleCount: number;
  /** The counts may be estimates, because the leader does not have all of them in memory. */
  readonly approximate: boolean;
  /** The earliest first. */
  readonly records: readonly DelayedRecord[];
  /** Empty on the last page. */
  readonly next: string;
}

export interface GetPendingRequest {
  /** Required. The id of the pending record or schedule. */
  readonly id: string;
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
  /** When it is due, in milliseconds since 1970. */
  readonly atMs: number;
  /** The record key, if it has one. */
  readonly key: Uint8Array | null;
  /** The record value, if it has one. */
  readonly value: Uint8Array | null;
  /** The record headers, in order. */
  readonly headers: readonly PendingHeader[];
  /** 0 if it gets the time of its release. */
  readonly timestampMs: number;
  /** It has no value if the key chooses the partition. */
  readonly partition: number | null;
  /** The cron expression. Empty unless it is a schedule. */
  readonly cron: string;
  /** The IANA time zone in which `cron` is evaluated. */
  readonly timeZone: string;
  /** Why the leader could not append the record when it was due. It retries at `at_ms`. Usually empty. */
  readonly problem: string;
  /** "skip" for a schedule that skips occurrences while the previous one is unfinished. */
  readonly overlap?: string;
}

export interface GetPendingResponse {
  /** It has no value unless the record is pending. */
  readonly record: PendingMessage | null;
}

/** It needs either `delay_ms` or `at_ms`. */
export interface RescheduleRequest {
  /** Required. The id of the pending record or schedule. */
  readonly id: string;
  /** From now on. With 0, the record is in the topic before the answer. */
  readonly delayMs?: number | undefined;
  /** In milliseconds since 1970. */
  readonly atMs?: number | undefined;
}

export interface PendingChange {
  /** If false, nothing was changed: the record was released or cancelled before, or has never existed. */
  readonly wasPending: boolean;
}

export interface TryCancelRequest {
  /** Required. The id of the pending record or schedule. */
  readonly id: string;
}

export type ListRefusalsRequest = object;

export interface Refusal {
  /** The validation error, including the field. A name that is not in the schema, such as the key of a map, appears as `*`. */
  readonly reason: string;
  /** The number of appends rejected for this reason. */
  readonly count: number;
  /** The time of the last one, in milliseconds since 1970. */
  readonly lastAtMs: number;
}

export interface Refusals {
  /** The newest first. */
  readonly refusals: readonly Refusal[];
}

export interface ListGroupsRequest {
  /** Only groups whose names begin with this. */
  readonly prefix?: string | undefined;
  /** Only groups whose names come after this one, to continue a list. A name can be empty. */
  readonly after?: string | undefined;
  /** 0: as many as the server allows. */
  readonly limit?: number | undefined;
  /** Only groups whose names contain this, in upper or lower case. */
  readonly contains?: string | undefined;
  /** What all groups are sorted by. Default: the name, which also orders equal numbers. */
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
  /** The sum over all partitions with a committed offset or a member. */
  readonly lagRecords: number;
  /** The subject whose group quota it counts against. Empty without authentication, or if it is not known yet. */
  readonly owner: string;
  /** The size that counts against that quota. */
  readonly sizeBytes: number;
  /** The number of keys whose first record is waiting for its next attempt; 0 for Kafka groups. */
  readonly waitingLanes: number;
  /** The number of dead letters that are neither redriven nor discarded; 0 for Kafka groups. */
  readonly deadRecords: number;
  /** How many of `waiting_lanes` a handler has postponed. The others are stuck keys. */
  readonly postponedLanes?: number;
  /** It is paused in at least one topic. */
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
  /** At most 50. They need not exist. */
  readonly topics?: readonly string[] | undefined;
}

/** A group of consumers, or a group of Kafka clients that has committed an offset in the topic. */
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
  /** By topic, in the order of the request, and then by group. */
  readonly readers: readonly TopicReader[];
  /** The topics whose group lists are truncated. */
  readonly incomplete: readonly string[];
  /** Set if worker groups are missing from the list because their state is corrupt. Describes the problem. */
  readonly problem?: string;
  /** For each topic that keeps unfinished records beyond a retention limit: the oldest of them. */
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
  /** The record is a dead letter that is handled again: `partition` and `offset` are those in `dead_topic`. */
  readonly redriven: boolean;
  /** The worker that has the lease. Without one, the lane waits. */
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
  /** Servers up to release 0.3.0 omit it. */
  readonly state?: GroupLaneState;
  /** How long the worker has held the record. A leader change resets it. */
  readonly runningMs?: number;
  /** The first 256 bytes of the record's key, read as UTF-8. Absent if the record has no key, the client may not consume it, or the leader could not read it promptly. Servers up to release 0.5.0 omit it. */
  readonly key?: string;
}

/** Why records of a group are not delivered. */
export interface GroupWait {
  /** `paused`, `keys-full`, `slow-handler`, `open-transaction`, `unreadable` or `redrive-behind`. Later versions can have more. */
  readonly reason: string;
  /** A sentence with the details and the remedy. */
  readonly message: string;
}

/** Offsets of dead letters. */
export interface GroupRange {
  /** The first offset. */
  readonly from: number;
  /** The offset after the last one. */
  readonly to: number;
}

/** The leader keeps these in memory. Subtract two responses only if they have the same `since_ms`. */
export interface GroupCounters {
  /** When counting began, in milliseconds since 1970. The counters start from 0 again after a leader change or a restart, and when the group is recreated. */
  readonly sinceMs: number;
  /** The number of records that were handled successfully. */
  readonly completedRecords: number;
  /** The number of attempts that failed, rejected their record, or let their lease expire. */
  readonly failedAttempts: number;
}

/** The state of consumers in one topic. A lane is the unfinished records that must keep their order. */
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
  /** Lanes whose first record waits for its next attempt. */
  readonly waitingLanes: number;
  /** The topic that is the group's dead-letter queue. It may not exist yet. */
  readonly deadTopic: string;
  /** Dead letters that are neither redriven nor discarded. */
  readonly deadRecords: number;
  /** How long `dead_topic` is kept after the group is deleted. Absent if deleting the group does not affect it. */
  readonly deadKeptMs?: number;
  /** Records that were erased, or removed by retention, before the group had finished them. */
  readonly skippedRecords: number;
  /** The leased and waiting lanes, oldest first. Slow handlers come before all others, and postponed records last. */
  readonly lanes: readonly GroupLane[];
  /** Workers get no new leases. */
  readonly paused?: boolean;
  /** How many of `waiting_lanes` a handler has postponed. The others are failing. */
  readonly postponedLanes?: number;
  /** Why records are not being delivered. */
  readonly waits?: readonly GroupWait[];
  /** The offsets in `dead_topic` that are redriven or discarded, in ascending order. */
  readonly settled?: readonly GroupRange[];
  /** Counters from which you can compute rates. Servers up to release 0.5.0 omit them. */
  readonly counters?: GroupCounters;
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
  /** The records from `committed`, or from the lowest offset, to `end`. Deleted records do not count. Only a 0.2.0 server omits it, if no offset is committed. */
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
  /** "consumer" for consumers. Empty for a group that has only committed offsets. */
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
  /** Can be empty if consumers use the name for only one topic. */
  readonly topic?: string | undefined;
  /** Absent: all partitions of the topic. */
  readonly partition?: number | undefined;
  /** `start`, `end`, an offset or a time. `none` deletes the committed offsets. Can be absent with `order`: each partition then continues at its lowest unfinished offset. */
  readonly to?: GroupPosition | "none" | undefined;
  /** The new order of a group of consumers. By default it stays. */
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
  /** The topic name. Empty if the server runs 0.2.0. */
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
  /** The topic of the group. Can be empty if the name has only one. */
  readonly topic?: string | undefined;
  /** Can be absent if there is only one. */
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
  /** Can be absent if there is only one. */
  readonly partition?: number | undefined;
  /** Required. The record's offset. */
  readonly offset: number;
  /** The record is a redriven dead letter, so `partition` and `offset` refer to the dead-letter queue. */
  readonly redriven?: boolean | undefined;
}

/** If one of its changes is refused, none is made. */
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
  /** Can be absent if the topic has only one. */
  readonly partition?: number | undefined;
  /** Required. The record's offset. */
  readonly offset: number;
}

/** What has become of a record in a worker group. */
export interface JobReport {
  /** `unknown` if there is no such record, if the group has skipped it, or if the evidence has been deleted. */
  readonly state: JobState;
  /** The record's partition. */
  readonly partition: number;
  /** The record's offset. */
  readonly offset: number;
  /** The attempts so far, including a running one. Absent for a finished record. */
  readonly attempts?: number;
  /** The last error. That of a dead letter needs the permission `consume` for the dead-letter queue. */
  readonly error?: string;
  /** For a retrying or postponed record: when its next attempt is due, in milliseconds since 1970. */
  readonly nextAttemptAtMs?: number;
}

/** Where a record was appended. */
export interface JobPosition {
  /** Can be absent if the topic has only one. */
  readonly partition?: number | undefined;
  /** Required. The record's offset. */
  readonly offset: number;
}

export interface WaitForJobsRequest {
  /** Required. The group name. */
  readonly group: string;
  /** From 1 to 500 records. */
  readonly jobs?: readonly JobPosition[] | undefined;
  /** The longest wait, at most 30,000. Default: no wait. */
  readonly waitMs?: number | undefined;
}

export interface EndedJobs {
  /** The requested records that are finished, dead or unknown. Empty if the wait has timed out. */
  readonly jobs: readonly JobReport[];
}

export interface ListTransactionsRequest {
  /** Only transactions with records in this topic, and only its partitions. Empty: all. */
  readonly inTopic?: string | undefined;
  /** 0: as many as the server allows. */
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
  /** The number of partitions in which it has records. */
  readonly partitionCount: number;
  /** The first few partitions in which it has records. */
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
  /** Aborts only this transaction of the id. 0: whichever is open. */
  readonly firstIndex?: number | undefined;
}

export interface AbortTransactionResponse {
  /** False if that transaction was not open. */
  readonly aborted: boolean;
}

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
}

export interface ServersInfo {
  /** The servers of the cluster. */
  readonly servers: readonly ServerInfo[];
  /** The unique id of the cluster. */
  readonly clusterId: string;
  /** The current Raft term on the responding server. */
  readonly term: number;
}

/** A finished round of compaction in one partition. */
export interface CompactionRound {
  /** When it took effect, in milliseconds since 1970. */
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
  /** The first offset that no round of compaction has covered. */
  readonly waitingFrom: number;
  /** The approximate size of the records from there on. */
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
  /** The approximate size of its records. */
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

/** A record needs `dedupe_id`, or one of `delay_ms`, `at_ms` and `cron`, or both. */
export interface ScheduleChange {
  /** The record to append. */
  readonly record?: RecordInput | undefined;
  /** In place of `record`: removes the pending record with `id`. */
  readonly cancel?: boolean | undefined;
  /** Replaces the pending record with this id. Default: a new id. */
  readonly id?: string | undefined;
  /** How long from now until the record is due. */
  readonly delayMs?: number | undefined;
  /** When the record is due, in milliseconds since 1970. */
  readonly atMs?: number | undefined;
  /** Five fields. The record is appended at each of these times. It needs `id`. */
  readonly cron?: string | undefined;
  /** For `cron`. Default: "UTC". */
  readonly timeZone?: string | undefined;
  /** Further changes with this value are dropped for `dedupe_ms`; by default, for an hour. */
  readonly dedupeId?: string | undefined;
  /** The deduplication window for `dedupe_id`. Default: one hour. */
  readonly dedupeMs?: number | undefined;
  /** For `cron`. With "skip", an occurrence is left out while a consumer group has not finished the previous one. Over gRPC, servers up to version 0.4.0 ignore it. They refuse the change if you also append ";skip" to `cron`. */
  readonly overlap?: string | undefined;
  /** Default: the partition of the key when the record is due; for a record without a key, any. */
  readonly partition?: number | undefined;
}

export interface WorkResult {
  /** The token of the lease that contains the record. */
  readonly lease: string;
  /** The offset of the record to which `outcome` applies. */
  readonly offset: number;
  /** What happened to the record at `offset`. The records of the lease below it are done. `done`: It is finished. The lease ends if this is its last record. `fail`: It used an attempt. The lease ends, and the record waits for `delay_ms` or the backoff. `reject`: It becomes a dead letter. The lease ends. `release`: It used no attempt. The lease ends, and the record waits for `delay_ms`, if there is one. `extend`: Its handler still runs. The time of the lease begins again. */
  readonly outcome: WorkOutcome;
  /** With `fail` and `release`. At most 7 days. */
  readonly delayMs?: number | undefined;
  /** Why the record failed or is rejected. */
  readonly error?: string | undefined;
  /** Only with `done`. At most 10,000, and 1 MiB, in one call. */
  readonly outputs?: readonly WorkOutput[] | undefined;
}

/** `from` and `order` are stored with a new group. The others apply to the leases and results of the call. Attempts and delays that the call with a result does not state are those of its lease. */
export interface WorkSettings {
  /** Where a new group begins. Default: the start. */
  readonly from?: ConsumerStart | undefined;
  /** Which records wait for each other. Default: that of the group, and `key` for a new one. Another one than the group's is refused. */
  readonly order?: ConsumerOrder | undefined;
  readonly attempts?: number | undefined;
  /** The delay after the first failure. Default: 1 s. */
  readonly delayMsMin?: number | undefined;
  /** The delay doubles up to this value. Default: 5 min. */
  readonly delayMsMax?: number | undefined;
  /** The duration of a lease, from 1 s to 1 h. Default: 30 s. */
  readonly leaseMs?: number | undefined;
  /** The records that all calls with this setting lease in a second, from 0.001. Servers up to version 0.3.0 ignore it. */
  readonly ratePerSecond?: number | undefined;
  /** The call gets no lease while the group has so many; with `max_records`, so many calls with leases. Servers up to version 0.3.0 ignore it. */
  readonly groupConcurrency?: number | undefined;
}

export interface WorkRequest {
  /** The name of the group. The first call creates it. */
  readonly group: string;
  /** The same in all calls of a worker, and unique in its group. Empty: each call is a worker of its own. Workers whose names are equal up to their last "#" share a process. */
  readonly worker: string;
  /** A repeated call returns the leases of the first one, and ends it if it still waits. Empty: the call is never repeated. */
  readonly requestId: string;
  /** At most 1,000. They are applied in this order, before leases are chosen. */
  readonly results: readonly WorkResult[];
  /** At most 1,000. Default: 0, which takes no lease. */
  readonly maxLeases: number;
  /** The most records in one lease, up to 1,000; 0 means 1. Only one in the order `none`. With more in the order `key`, a record can be handled again after later ones of its key. */
  readonly runRecords: number;
  /** The most records in all leases, which the worker handles as one batch. From 1 to 1,000. Servers up to version 0.3.0 ignore it. */
  readonly maxRecords?: number | undefined;
  /** How long to wait for a lease, up to 30,000. A call with results does not wait. */
  readonly waitMs: number;
  readonly settings: WorkSettings;
  /** The name of the topic. Empty means "default". */
  readonly topic: string;
  /** Only the topic with this epoch. If another one has its name now, the request fails. */
  readonly topicEpoch?: number | undefined;
}

export interface Lease {
  /** The token for results. */
  readonly lease: string;
  /** The group's topic, or that of its dead letters after a redrive. */
  readonly topic: string;
  /** The partition of `topic` that has the records. */
  readonly partition: number;
  /** Of the first record, from 1. The other records are at their first attempt. */
  readonly attempt: number;
  /** At least one, by offset. Erased records leave gaps. */
  readonly records: readonly LeasedRecord[];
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

/** Why records of the group are not delivered. Servers up to version 0.3.0 never send it. */
export interface WorkWait {
  /** "paused", "keys-full", "slow-handler", "open-transaction", "unreadable" or "records-deleted". Later versions can have more. */
  readonly reason: string;
  /** A sentence with the details and the remedy. */
  readonly message: string;
}

/** Sent after the results and the leases are committed. */
export interface WorkResponse {
  /** The leases that this call acquired. Empty if no record was available. */
  readonly leases: readonly Lease[];
  /** Results that were not applied as they were sent: the error is LEASE_LOST, or says why an output cannot be appended. In that case, the record has failed. */
  readonly refused: readonly WorkRefusal[];
  /** The unfinished records of the group. */
  readonly lagRecords: number;
  /** Present if there is no lag: what the group gets after the end of open transactions. */
  readonly heldBack?: readonly HeldRange[] | undefined;
  /** Why records of the group are not delivered. */
  readonly waits?: readonly WorkWait[] | undefined;
  /** Not set for the topic "default". */
  readonly topicEpoch?: number | undefined;
}

export interface ScheduleRequest {
  /** Applied in this order, all or none. */
  readonly changes: readonly ScheduleChange[];
  /** The name of the topic. It cannot be "default". */
  readonly topic: string;
  /** Create the topic, with one partition, if it does not exist. */
  readonly create?: boolean | undefined;
}

export interface ScheduleResult {
  /** Empty if the record has no delay. */
  readonly id: string;
  /** When the record is due; for a duplicate, when the first one is or was. */
  readonly atMs: number;
  /** The change was dropped, because its `dedupe_id` was already used within the deduplication window. */
  readonly duplicate: boolean;
}

/** The request and the response of each method. */
export interface ControlMethods {
  /** The status of the cluster as the leader knows it; without a leader, as the called server knows it. */
  GetStatus: { readonly request: GetStatusRequest; readonly response: ClusterStatus };
  /** Returns the members of the cluster, the activity of the called server, and warnings. */
  GetServerStatus: { readonly request: GetServerStatusRequest; readonly response: ServerStatus };
  /** Returns the caller's ACL permissions. It needs no permission. */
  GetPermissions: { readonly request: GetPermissionsRequest; readonly response: ClientPermissions };
  /** Carries one request of the schema registry's REST API, with the same permissions. */
  CallSchemaRegistry: { readonly request: CallSchemaRegistryRequest; readonly response: CallSchemaRegistryResponse };
  /** Transfers the leadership to another voter. Answers when that voter is the leader. */
  TransferLeadership: { readonly request: TransferLeadershipRequest; readonly response: TransferLeadershipResponse };
  /** Adds a server that gossip knows. It joins as a learner, and becomes a voter once it has caught up. */
  AddMember: { readonly request: AddMemberRequest; readonly response: AddMemberResponse };
  /** Removes a server from the cluster permanently. The removed server is notified and shuts down. */
  RemoveMember: { readonly request: RemoveMemberRequest; readonly response: RemoveMemberResponse };
  /** Lists the caller's topics, including `default`, with totals over their partitions. */
  GetTopicTotals: { readonly request: GetTopicTotalsRequest; readonly response: TopicTotalsPage };
  /** Creates a topic. Fails if it exists. */
  CreateTopic: { readonly request: CreateTopicRequest; readonly response: CreateTopicResponse };
  /** Changes the settings of a topic, or gives it more partitions. */
  SetTopic: { readonly request: SetTopicRequest; readonly response: SetTopicResponse };
  /** Deletes a topic with all its records. */
  DeleteTopic: { readonly request: DeleteTopicRequest; readonly response: DeleteTopicResponse };
  /** Deletes all records of a topic, and keeps the topic. All partitions are emptied at once, also of the records of open transactions. New records get the next offsets. */
  TruncateTopic: { readonly request: TruncateTopicRequest; readonly response: TruncatedTopic };
  /** Changes the retention of a topic on all servers. */
  SetRetention: { readonly request: SetRetentionRequest; readonly response: SetRetentionResponse };
  /** Deletes all records below an offset on all servers. */
  DeleteBefore: { readonly request: DeleteBeforeRequest; readonly response: DeleteBeforeResponse };
  /** Erases the content of records on all servers. They keep their offsets and times, and have neither key nor value nor headers. */
  EraseRecords: { readonly request: EraseRecordsRequest; readonly response: EraseRecordsResponse };
  /** Erases all records of a key in all partitions of a topic, with their dead letters. It reads the whole topic, so allow for a long deadline. After a failure, repeat the call. */
  EraseKey: { readonly request: EraseKeyRequest; readonly response: ErasedKey };
  /** Names the cold records that neither the archive nor a voter has, and gives them up if the request confirms it. It reads what is left of their segments, so allow for a long deadline. After a failure, repeat the call. */
  GiveUpRecords: { readonly request: GiveUpRecordsRequest; readonly response: GiveUpRecordsResponse };
  /** Returns a topic's next 100 delayed records, and the total count. It needs the permission `consume`. */
  ListDelayed: { readonly request: ListDelayedRequest; readonly response: DelayedRecords };
  /** Lists the pending records or the schedules of a topic, in pages. It needs the permission `consume`. This and the next three methods can read all pending records of the topic, so allow for a long deadline. */
  ListPending: { readonly request: ListPendingRequest; readonly response: PendingPage };
  /** Returns the whole pending record or schedule with an id. It needs the permission `consume`. */
  GetPending: { readonly request: GetPendingRequest; readonly response: GetPendingResponse };
  /** Reschedules a pending record, or the next occurrence of a schedule. It needs the permission `produce`. */
  Reschedule: { readonly request: RescheduleRequest; readonly response: PendingChange };
  /** Removes a pending record or a schedule, and says whether there was one. It needs the permission `produce`. */
  TryCancel: { readonly request: TryCancelRequest; readonly response: PendingChange };
  /** Returns a topic's last 10 schema validation errors on the leader. They contain no record content. Each server keeps its own list, in memory. */
  ListRefusals: { readonly request: ListRefusalsRequest; readonly response: Refusals };
  /** Lists proglog and Kafka consumer groups, by name. */
  ListGroups: { readonly request: ListGroupsRequest; readonly response: GroupPage };
  /** Lists the groups that read some topics, with their lag in each. */
  ListReaders: { readonly request: ListReadersRequest; readonly response: TopicReaders };
  /** Returns the members of a consumer group, its committed offsets, its lag and its stuck keys. */
  DescribeGroup: { readonly request: DescribeGroupRequest; readonly response: GroupDetails };
  /** Changes the committed offsets of a consumer group without members, so that its next consumers continue there. */
  ResetGroup: { readonly request: ResetGroupRequest; readonly response: ResetGroupResponse };
  /** Deletes a consumer group without members, with its committed offsets. If consumers use the name for several topics, delete each by ResetGroup with GROUP_POSITION_NONE. */
  DeleteGroup: { readonly request: DeleteGroupRequest; readonly response: DeleteGroupResponse };
  /** Redrives all records that are now in a group's dead-letter queue. */
  RedriveGroup: { readonly request: RedriveGroupRequest; readonly response: RedriveGroupResponse };
  /** Moves the first record of a stuck key to the dead-letter queue, which unblocks the key. */
  SkipRecord: { readonly request: SkipRecordRequest; readonly response: SkipRecordResponse };
  /** Pauses or resumes a group, retries waiting records, or redrives or discards selected dead letters. The first call raises the log to feature level 5. */
  ChangeGroup: { readonly request: ChangeGroupRequest; readonly response: ChangeGroupResponse };
  /** Returns the state of a record in a worker group. It needs the permission `consume`. */
  GetJobState: { readonly request: GetJobStateRequest; readonly response: JobReport };
  /** Waits until at least one of some records is finished, dead or unknown. It needs the permission `consume`. */
  WaitForJobs: { readonly request: WaitForJobsRequest; readonly response: EndedJobs };
  /** Lists open Kafka transactions, oldest first. */
  ListTransactions: { readonly request: ListTransactionsRequest; readonly response: OpenTransactions };
  /** Aborts an open transaction and fences its producer, as the timeout would. */
  AbortTransaction: { readonly request: AbortTransactionRequest; readonly response: AbortTransactionResponse };
}
