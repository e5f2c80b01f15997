/**
 * The methods of `cluster.v1`, the operator's API, with their codecs. For a new method in the proto
 * file, the compiler demands its types and its row here, its permission, and its handler in the agent.
 */
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { ArchiveStatus, StatusWarning, TopicSettings } from "../base/index.ts";
import { CONSUMER_GROUP_METHODS } from "./consumer-group-codec.ts";
import type { ConsumerGroupMethods } from "./consumer-group-codec.ts";
import * as wire from "./schemas.ts";
import { decode, encode, safe } from "./messages.ts";
import type { MethodRow, Named } from "./messages.ts";
import { TRANSACTION_METHODS } from "./transaction-codec.ts";
import type { TransactionMethods } from "./transaction-codec.ts";

/** The retention of the log; 0 means unlimited. */
export interface RetentionSettings {
  readonly retentionBytes: number;
  readonly retentionMs: number;
}

/** A server that replicates the log. */
export interface ClusterMember {
  readonly name: string;
  readonly replicaId: number;
  readonly role: "voter" | "learner";
  readonly isLeader: boolean;
  readonly rpcAddress: string;
  /**
   * The last index that the member is known to have; undefined if the answering server does not
   * know it.
   */
  readonly matchedIndex: number | undefined;
  /** The time since the member was last heard from. */
  readonly silentMs: number | undefined;
}

export interface ClusterStatus {
  readonly clusterName: string;
  readonly clusterId: string;
  /** The server that answered. */
  readonly answeredBy: string;
  /** Empty if no leader is known. */
  readonly leader: string;
  readonly term: number;
  readonly commitIndex: number;
  readonly lastIndex: number;
  /** The offsets and the retention of the topic `default`. */
  readonly lowest: number;
  readonly next: number;
  readonly retention: RetentionSettings;
  /** All topics, `default` included, on the server that answered. Absent if that is of 0.2.0 or earlier. */
  readonly storage?: {
    readonly topics: number;
    readonly partitions: number;
    readonly sizeBytes: number;
    /** 0: no limit. */
    readonly retentionTotalBytes: number;
  };
  /** Absent if the server that answered has no continuous archive. */
  readonly archive?: ArchiveStatus;
  readonly damaged: boolean;
  readonly members: readonly ClusterMember[];
  /** Those of the server that answered. Absent if it has none. */
  readonly warnings?: readonly StatusWarning[];
}

/** A message without fields. */
export type Nothing = object;

export interface TopicSettingsRequest {
  readonly name: string;
  /** 0: one for a new topic, and no change for others. */
  readonly partitions: number;
  /** An empty value removes a setting. */
  readonly settings: TopicSettings;
}

/** The request and the response of each method. */
export interface ControlMethods extends ConsumerGroupMethods, TransactionMethods {
  GetStatus: { readonly request: Nothing; readonly response: ClusterStatus };
  /** `to`: the new leader; empty: any voter that has caught up. */
  TransferLeadership: {
    readonly request: { readonly to: string };
    readonly response: { readonly leader: string };
  };
  AddMember: {
    readonly request: { readonly name: string };
    readonly response: { readonly member: ClusterMember };
  };
  RemoveMember: {
    readonly request: { readonly name: string; readonly force: boolean };
    readonly response: Nothing;
  };
  /** `creator`: the subject whose first use creates the topic. It is not encoded, so clients cannot set it. */
  CreateTopic: {
    readonly request: TopicSettingsRequest & { readonly creator?: string | undefined };
    readonly response: Nothing;
  };
  SetTopic: { readonly request: TopicSettingsRequest; readonly response: Nothing };
  /** With `topicEpoch`, a later topic with the same name is not deleted. */
  DeleteTopic: {
    readonly request: { readonly name: string; readonly topicEpoch?: number | undefined };
    readonly response: Nothing;
  };
  /** Of the topic `log`. */
  SetRetention: {
    readonly request: {
      readonly retentionBytes: number | undefined;
      readonly retentionMs: number | undefined;
    };
    readonly response: RetentionSettings;
  };
  DeleteBefore: {
    readonly request: { readonly offset: number; readonly partition?: number | undefined };
    readonly response: { readonly lowest: number };
  };
  /** From `from` up to but not including `to`; without `to`, one record. */
  EraseRecords: {
    readonly request: {
      readonly from: number;
      readonly to?: number | undefined;
      readonly partition?: number | undefined;
    };
    readonly response: Nothing;
  };
}
export type ControlMethodName = keyof ControlMethods;

/** `log` names the topic if the scope of the method is `records`. Absent or empty: `default`. */
export type ControlRequest<Name extends ControlMethodName> = ControlMethods[Name]["request"] & {
  readonly log?: string | undefined;
};
export type ControlResponse<Name extends ControlMethodName> = ControlMethods[Name]["response"];

export type ControlMethod<Name extends ControlMethodName> = MethodRow<
  ControlMethods[Name]["request"],
  ControlMethods[Name]["response"]
>;

export const CONTROL_METHODS: { readonly [Name in ControlMethodName]: ControlMethod<Name> } = {
  GetStatus: {
    scope: "cluster",
    changes: false,
    encodeRequest: ({ log }) => encode(wire.GetStatusRequestSchema, { log }),
    decodeRequest: (bytes) => ({ log: decode(wire.GetStatusRequestSchema, bytes).log }),
    encodeResponse: encodeStatus,
    decodeResponse: decodeStatus,
  },
  TransferLeadership: {
    scope: "cluster",
    changes: true,
    encodeRequest: (request) => encode(wire.TransferLeadershipRequestSchema, request),
    decodeRequest: (bytes) => {
      const { to, log } = decode(wire.TransferLeadershipRequestSchema, bytes);
      return { to, log };
    },
    encodeResponse: (response) => encode(wire.TransferLeadershipResponseSchema, response),
    decodeResponse: (bytes) => ({
      leader: decode(wire.TransferLeadershipResponseSchema, bytes).leader,
    }),
  },
  AddMember: {
    scope: "cluster",
    changes: true,
    encodeRequest: (request) => encode(wire.AddMemberRequestSchema, request),
    decodeRequest: (bytes) => {
      const { name, log } = decode(wire.AddMemberRequestSchema, bytes);
      return { name, log };
    },
    encodeResponse: ({ member }) =>
      encode(wire.AddMemberResponseSchema, { member: memberToWire(member) }),
    decodeResponse: (bytes) => ({
      member: memberFromWire(decode(wire.AddMemberResponseSchema, bytes).member),
    }),
  },
  RemoveMember: {
    scope: "cluster",
    changes: true,
    encodeRequest: (request) => encode(wire.RemoveMemberRequestSchema, request),
    decodeRequest: (bytes) => {
      const { name, force, log } = decode(wire.RemoveMemberRequestSchema, bytes);
      return { name, force, log };
    },
    encodeResponse: () => encode(wire.RemoveMemberResponseSchema, {}),
    decodeResponse: (bytes) => {
      decode(wire.RemoveMemberResponseSchema, bytes);
      return {};
    },
  },
  CreateTopic: {
    scope: "topic",
    topicOf: ({ name }) => name,
    allowsInternal: false,
    changes: true,
    encodeRequest: (request) => encode(wire.CreateTopicRequestSchema, { ...request }),
    decodeRequest: (bytes) => topicRequestOf(decode(wire.CreateTopicRequestSchema, bytes)),
    encodeResponse: () => encode(wire.CreateTopicResponseSchema, {}),
    decodeResponse: () => ({}),
  },
  SetTopic: {
    scope: "topic",
    topicOf: ({ name }) => name,
    allowsInternal: false,
    changes: true,
    encodeRequest: (request) => encode(wire.SetTopicRequestSchema, { ...request }),
    decodeRequest: (bytes) => topicRequestOf(decode(wire.SetTopicRequestSchema, bytes)),
    encodeResponse: () => encode(wire.SetTopicResponseSchema, {}),
    decodeResponse: () => ({}),
  },
  DeleteTopic: {
    scope: "topic",
    topicOf: ({ name }) => name,
    // Nothing else helps if an internal topic is damaged.
    allowsInternal: true,
    changes: true,
    encodeRequest: ({ name, log, topicEpoch = 0 }) =>
      encode(wire.DeleteTopicRequestSchema, { name, log, topicEpoch: BigInt(topicEpoch) }),
    decodeRequest: (bytes) => {
      const { name, log, topicEpoch } = decode(wire.DeleteTopicRequestSchema, bytes);
      return topicEpoch === 0n
        ? { name, log }
        : { name, log, topicEpoch: safe(topicEpoch, "topic_epoch") };
    },
    encodeResponse: () => encode(wire.DeleteTopicResponseSchema, {}),
    decodeResponse: () => ({}),
  },
  SetRetention: {
    scope: "records",
    changes: true,
    encodeRequest: ({ retentionBytes, retentionMs, log }) =>
      encode(wire.SetRetentionRequestSchema, {
        log,
        ...(retentionBytes !== undefined && { retentionBytes: BigInt(retentionBytes) }),
        ...(retentionMs !== undefined && { retentionMs: BigInt(retentionMs) }),
      }),
    decodeRequest: (bytes) => {
      const { retentionBytes, retentionMs, log } = decode(wire.SetRetentionRequestSchema, bytes);
      return {
        retentionBytes: optional(retentionBytes, "retention_bytes"),
        retentionMs: optional(retentionMs, "retention_ms"),
        log,
      };
    },
    encodeResponse: (response) =>
      encode(wire.SetRetentionResponseSchema, { retention: retentionToWire(response) }),
    decodeResponse: (bytes) =>
      retentionFromWire(decode(wire.SetRetentionResponseSchema, bytes).retention),
  },
  DeleteBefore: {
    scope: "records",
    changes: true,
    encodeRequest: ({ offset, log, partition = 0 }) =>
      encode(wire.DeleteBeforeRequestSchema, { offset: BigInt(offset), log, partition }),
    decodeRequest: (bytes) => {
      const { offset, log, partition } = decode(wire.DeleteBeforeRequestSchema, bytes);
      return { offset: safe(offset, "offset"), log, partition };
    },
    encodeResponse: ({ lowest }) =>
      encode(wire.DeleteBeforeResponseSchema, { lowest: BigInt(lowest) }),
    decodeResponse: (bytes) => ({
      lowest: safe(decode(wire.DeleteBeforeResponseSchema, bytes).lowest, "lowest"),
    }),
  },
  EraseRecords: {
    scope: "records",
    changes: true,
    encodeRequest: ({ from, to = 0, log, partition = 0 }) =>
      encode(wire.EraseRecordsRequestSchema, {
        from: BigInt(from),
        to: BigInt(to),
        log,
        partition,
      }),
    decodeRequest: (bytes) => {
      const request = decode(wire.EraseRecordsRequestSchema, bytes);
      const from = safe(request.from, "from");
      const to = safe(request.to, "to") || from + 1;
      return { from, to, log: request.log, partition: request.partition };
    },
    encodeResponse: () => encode(wire.EraseRecordsResponseSchema, {}),
    decodeResponse: () => ({}),
  },
  ...CONSUMER_GROUP_METHODS,
  ...TRANSACTION_METHODS,
};

/** A record with a value for each method. */
export function mapControlMethods<Value>(
  valueOf: (name: ControlMethodName) => Value,
): Record<ControlMethodName, Value> {
  const names = Object.keys(CONTROL_METHODS) as ControlMethodName[];
  const entries = names.map((name) => [name, valueOf(name)]);
  return Object.fromEntries(entries) as Record<ControlMethodName, Value>;
}

function topicRequestOf(request: Named<TopicSettingsRequest>): Named<TopicSettingsRequest> {
  const { name, partitions, settings, log } = request;
  return { name, partitions, settings, log };
}

function encodeStatus(status: ClusterStatus): Buffer {
  const { clusterName, clusterId, answeredBy, leader, damaged, storage } = status;
  return encode(wire.GetStatusResponseSchema, {
    clusterName,
    clusterId,
    answeredBy,
    leader,
    damaged,
    term: BigInt(status.term),
    commitIndex: BigInt(status.commitIndex),
    lastIndex: BigInt(status.lastIndex),
    lowest: BigInt(status.lowest),
    next: BigInt(status.next),
    retention: retentionToWire(status.retention),
    members: status.members.map(memberToWire),
    ...(status.archive !== undefined && { archive: archiveToWire(status.archive) }),
    warnings: (status.warnings ?? []).map(({ severity, ...texts }) => ({
      ...texts,
      critical: severity === "critical",
    })),
    ...(storage !== undefined && {
      storage: {
        topics: storage.topics,
        partitions: storage.partitions,
        sizeBytes: BigInt(storage.sizeBytes),
        retentionTotalBytes: BigInt(storage.retentionTotalBytes),
      },
    }),
  });
}

function decodeStatus(bytes: Uint8Array): ClusterStatus {
  const status = decode(wire.GetStatusResponseSchema, bytes);
  const { clusterName, clusterId, answeredBy, leader, damaged, storage } = status;
  return {
    clusterName,
    clusterId,
    answeredBy,
    leader,
    damaged,
    term: safe(status.term, "term"),
    commitIndex: safe(status.commitIndex, "commit_index"),
    lastIndex: safe(status.lastIndex, "last_index"),
    lowest: safe(status.lowest, "lowest"),
    next: safe(status.next, "next"),
    retention: retentionFromWire(status.retention),
    members: status.members.map(memberFromWire),
    ...(status.archive !== undefined && { archive: archiveFromWire(status.archive) }),
    ...(status.warnings.length > 0 && { warnings: status.warnings.map(warningFromWire) }),
    ...(storage !== undefined && {
      storage: {
        topics: storage.topics,
        partitions: storage.partitions,
        sizeBytes: safe(storage.sizeBytes, "size_bytes"),
        retentionTotalBytes: safe(storage.retentionTotalBytes, "retention_total_bytes"),
      },
    }),
  };
}

const ARCHIVE_STATES = {
  standby: "STANDBY",
  archiving: "ARCHIVING",
  retrying: "RETRYING",
  stopped: "STOPPED",
} as const;

function archiveToWire(archive: ArchiveStatus): MessageInitShape<typeof wire.ArchiveSchema> {
  const { location, state, archivedIndex, lagMs, problem } = archive;
  return {
    location,
    state: wire.ArchiveState[ARCHIVE_STATES[state]],
    archivedIndex: BigInt(archivedIndex),
    ...(lagMs !== null && { lagMs: BigInt(Math.max(0, Math.floor(lagMs))) }),
    problem: problem ?? "",
  };
}

function archiveFromWire(archive: wire.Archive): ArchiveStatus {
  const states = Object.keys(ARCHIVE_STATES) as ArchiveStatus["state"][];
  return {
    location: archive.location,
    // A state of a later version must not look healthy.
    state:
      states.find((each) => wire.ArchiveState[ARCHIVE_STATES[each]] === archive.state) ?? "stopped",
    archivedIndex: safe(archive.archivedIndex, "archived_index"),
    lagMs: optional(archive.lagMs, "lag_ms") ?? null,
    problem: archive.problem || null,
  };
}

function warningFromWire({ code, critical, message, advice }: wire.Warning): StatusWarning {
  return { code, severity: critical ? "critical" : "warning", message, advice };
}

function memberToWire(member: ClusterMember): MessageInitShape<typeof wire.MemberSchema> {
  const { name, replicaId, role, isLeader, rpcAddress, matchedIndex, silentMs } = member;
  return {
    name,
    isLeader,
    rpcAddr: rpcAddress,
    replicaId: BigInt(replicaId),
    role: role === "voter" ? wire.MemberRole.VOTER : wire.MemberRole.LEARNER,
    ...(matchedIndex !== undefined && { matchedIndex: BigInt(matchedIndex) }),
    ...(silentMs !== undefined && { silentMs: BigInt(Math.floor(silentMs)) }),
  };
}

function memberFromWire(member: wire.Member | undefined): ClusterMember {
  const { name = "", replicaId = 0n, role, isLeader = false, rpcAddr = "" } = member ?? {};
  return {
    name,
    isLeader,
    rpcAddress: rpcAddr,
    replicaId: safe(replicaId, "replica_id"),
    role: role === wire.MemberRole.LEARNER ? "learner" : "voter",
    matchedIndex: optional(member?.matchedIndex, "matched_index"),
    silentMs: optional(member?.silentMs, "silent_ms"),
  };
}

function retentionToWire({ retentionBytes, retentionMs }: RetentionSettings) {
  return { retentionBytes: BigInt(retentionBytes), retentionMs: BigInt(retentionMs) };
}

function retentionFromWire(retention: wire.Retention | undefined): RetentionSettings {
  const { retentionBytes = 0n, retentionMs = 0n } = retention ?? {};
  return {
    retentionBytes: safe(retentionBytes, "retention_bytes"),
    retentionMs: safe(retentionMs, "retention_ms"),
  };
}

function optional(value: bigint | undefined, name: string): number | undefined {
  return value === undefined ? undefined : safe(value, name);
}
