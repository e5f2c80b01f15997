/**
 * Where the TypeScript and JSON forms of `cluster.proto` differ from the rules of `plain.ts`, nearly
 * always because a release has fixed them. A new message needs no entry here.
 */
import type { Field } from "../../src/api/methods/shape.ts";

/** The names of types in TypeScript. */
export const TYPE_NAMES: Readonly<Record<string, string>> = {
  Archive: "ArchiveStatus",
  DescribeGroupResponse: "GroupDetails",
  EraseKeyResponse: "ErasedKey",
  GetStatusResponse: "ClusterStatus",
  ListGroupsResponse: "GroupPage",
  ListReadersResponse: "TopicReaders",
  ListTransactionsResponse: "OpenTransactions",
  Member: "ClusterMember",
  Retention: "RetentionSettings",
  Transaction: "ListedTransaction",
  Warning: "StatusWarning",
};

/** Answers that programs get as their only field. */
export const UNWRAPPED: readonly string[] = ["SetRetentionResponse"];

/** Messages that occur only within requests, and follow their rules. */
export const REQUEST_PARTS: readonly string[] = ["GroupRecord"];

/** What an unspecified value of an enum means, and one of a later version. Without an entry, that is an error. */
export const ENUM_FALLBACKS: Readonly<Record<string, string>> = {
  // A state of a later version must not look healthy.
  ArchiveState: "stopped",
  CompactionState: "disabled",
  GroupKind: "kafka",
  GroupLaneState: "failing",
  MemberRole: "voter",
};

export const FIELDS: Readonly<Record<string, Partial<Field>>> = {
  "AbortTransactionRequest.first_index": { absent: "omitted" },
  "Archive.problem": { absent: "null" },
  "DeleteTopicRequest.topic_epoch": { absent: "omitted" },
  "DescribeGroupResponse.group_protocol": { absent: "omitted" },
  "DiskStatus.tiering": { absent: "omitted" },
  "EraseRecordsResponse.incomplete": { absent: "omitted" },
  "EraseRecordsResponse.may_revive": { absent: "omitted" },
  "EraseRecordsResponse.tombstones": { absent: "omitted" },
  "GetTopicTotalsRequest.sort": { absent: "omitted" },
  "GetStatusResponse.archive": { absent: "omitted" },
  "GetStatusResponse.storage": { absent: "omitted" },
  "GetStatusResponse.warnings": { absent: "omitted" },
  "GroupLane.running_ms": { absent: "omitted" },
  "GroupLane.state": { absent: "omitted" },
  "GroupRange.from": { isRequired: true },
  "GroupRange.to": { isRequired: true },
  "GroupSummary.paused": { absent: "omitted" },
  "GroupSummary.postponed_lanes": { absent: "omitted" },
  "GroupTopic.dead_kept_ms": { absent: "omitted" },
  "GroupTopic.paused": { absent: "omitted" },
  "GroupTopic.postponed_lanes": { absent: "omitted" },
  "GroupTopic.settled": { absent: "omitted" },
  "GroupTopic.waits": { absent: "omitted" },
  "ListGroupsRequest.after_value": { absent: "omitted" },
  "ListGroupsRequest.contains": { absent: "omitted" },
  "ListGroupsRequest.descending": { absent: "omitted" },
  "ListGroupsRequest.sort": { absent: "omitted" },
  "ListGroupsResponse.matches": { absent: "omitted" },
  "ListGroupsResponse.problem": { absent: "omitted" },
  "ListReadersResponse.problem": { absent: "omitted" },
  "ListTransactionsRequest.in_topic": { json: "topic" },
  "Member.matched_index": { absent: "undefined" },
  "Member.rpc_addr": { name: "rpcAddress" },
  "Member.silent_ms": { absent: "undefined" },
  "ResetGroupRequest.order": { absent: "undefined" },
  "ResetGroupRequest.partition": { wordForAbsent: "all" },
  "ResetGroupRequest.to": { type: "position" },
  "Storage.tiering": { absent: "omitted" },
  "TopicTotals.compaction": { absent: "omitted" },
  "TopicTotalsPage.matches": { absent: "omitted" },
  "Warning.critical": { name: "severity", json: "severity", type: "severity" },
};
