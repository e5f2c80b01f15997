/** The methods of `cluster.v1` for the consumer groups of Kafka clients. */
import { ProglogError } from "../base/index.ts";
import * as wire from "./gen/cluster/v1/cluster_pb.ts";
import { decode, encode, safe } from "./messages.ts";
import type { MethodRow } from "./messages.ts";

export interface ListGroupsRequest {
  readonly prefix: string;
  /** Only groups whose names come after this one. A name can be empty. */
  readonly after?: string | undefined;
  /** 0: as many as the server allows. */
  readonly limit: number;
}

/** A consumer group in a list. */
export interface GroupSummary {
  readonly name: string;
  /** Kafka's name of the state, such as `Stable` or `Empty`. */
  readonly state: string;
  /** The number of members. */
  readonly members: number;
  /** The sum over all partitions with a committed offset or a member. */
  readonly lagRecords: number;
  /** The subject in whose share the group is; empty if clients have no names, or if it is not known yet. */
  readonly owner: string;
  /** Its size in that share. */
  readonly sizeBytes: number;
}

export interface GroupPage {
  readonly groups: readonly GroupSummary[];
  /** There are more groups after the last one. */
  readonly more: boolean;
}

export interface GroupMember {
  readonly id: string;
  /** The name of a static member; null for others. */
  readonly instanceId: string | null;
  readonly clientId: string;
  readonly clientHost: string;
}

export interface GroupPartition {
  readonly topic: string;
  readonly partition: number;
  /** The offset of the next record to process; null if none is committed. */
  readonly committed: number | null;
  /** One past the highest committed record of the partition. */
  readonly end: number;
  /**
   * The records from `committed` on that are not deleted; all of them without a committed offset, for
   * which a server of release 0.2.0 answers null.
   */
  readonly lagRecords: number | null;
  /** The id of the member that has the partition; null if none has it. */
  readonly member: string | null;
}

export interface GroupDetails {
  readonly name: string;
  readonly state: string;
  /** `consumer` for consumers; empty for a group that has only committed offsets. */
  readonly protocolType: string;
  readonly lagRecords: number;
  readonly members: readonly GroupMember[];
  /** By topic and partition: those with a committed offset, and those that a member has. */
  readonly partitions: readonly GroupPartition[];
  /** Members and partitions that are missing, because the answer would be too large. */
  readonly omitted: number;
}

/** A position in a partition: its start or end, an offset, or the first record since a time. */
export type GroupPosition = "start" | "end" | number | Date;

export interface ResetGroupRequest {
  readonly group: string;
  readonly topic: string;
  /** Default: all partitions of the topic. */
  readonly partition?: number | undefined;
  /** `none` deletes the committed offsets, and the answer has no partitions. */
  readonly to: GroupPosition | "none";
}

export interface ResetPartition {
  readonly partition: number;
  /** Null if none was committed. */
  readonly oldOffset: number | null;
  readonly newOffset: number;
}

/** The request and the response of each method. */
export interface ConsumerGroupMethods {
  ListGroups: { readonly request: ListGroupsRequest; readonly response: GroupPage };
  DescribeGroup: {
    readonly request: { readonly group: string };
    readonly response: GroupDetails;
  };
  ResetGroup: {
    readonly request: ResetGroupRequest;
    readonly response: { readonly partitions: readonly ResetPartition[] };
  };
  DeleteGroup: { readonly request: { readonly group: string }; readonly response: object };
}

/** The latest time that a `Date` can have. */
const DATE_MS_MAX = 8.64e15;

type Rows = {
  readonly [Name in keyof ConsumerGroupMethods]: MethodRow<
    ConsumerGroupMethods[Name]["request"],
    ConsumerGroupMethods[Name]["response"]
  >;
};

export const CONSUMER_GROUP_METHODS: Rows = {
  ListGroups: {
    scope: "groups",
    changes: false,
    encodeRequest: ({ after, ...request }) =>
      encode(wire.ListGroupsRequestSchema, {
        ...request,
        ...(after !== undefined && { after }),
      }),
    decodeRequest: (bytes) => {
      const { prefix, after, limit, log } = decode(wire.ListGroupsRequestSchema, bytes);
      return { prefix, after, limit, log };
    },
    encodeResponse: ({ groups, more }) =>
      encode(wire.ListGroupsResponseSchema, {
        more,
        groups: groups.map((group) => ({ ...group, lagRecords: BigInt(group.lagRecords) })),
      }),
    decodeResponse: (bytes) => {
      const { groups, more } = decode(wire.ListGroupsResponseSchema, bytes);
      return {
        more,
        groups: groups.map(({ name, state, members, lagRecords, owner, sizeBytes }) => ({
          name,
          state,
          members,
          lagRecords: safe(lagRecords, "lag_records"),
          owner,
          sizeBytes,
        })),
      };
    },
  },
  DescribeGroup: {
    scope: "groups",
    changes: false,
    encodeRequest: (request) => encode(wire.DescribeGroupRequestSchema, { ...request }),
    decodeRequest: (bytes) => {
      const { group, log } = decode(wire.DescribeGroupRequestSchema, bytes);
      return { group, log };
    },
    encodeResponse: encodeDetails,
    decodeResponse: decodeDetails,
  },
  ResetGroup: {
    scope: "groups",
    changes: true,
    encodeRequest: ({ group, topic, partition, to, log }) =>
      encode(wire.ResetGroupRequestSchema, {
        group,
        topic,
        log,
        to: positionToWire(to),
        ...(partition !== undefined && { partition }),
      }),
    decodeRequest: (bytes) => {
      const request = decode(wire.ResetGroupRequestSchema, bytes);
      const { group, topic, partition, log } = request;
      return { group, topic, partition, log, to: positionFromWire(request.to) };
    },
    encodeResponse: ({ partitions }) =>
      encode(wire.ResetGroupResponseSchema, {
        partitions: partitions.map(({ partition, oldOffset, newOffset }) => ({
          partition,
          newOffset: BigInt(newOffset),
          ...(oldOffset !== null && { oldOffset: BigInt(oldOffset) }),
        })),
      }),
    decodeResponse: (bytes) => ({
      partitions: decode(wire.ResetGroupResponseSchema, bytes).partitions.map((each) => ({
        partition: each.partition,
        oldOffset: nullable(each.oldOffset, "old_offset"),
        newOffset: safe(each.newOffset, "new_offset"),
      })),
    }),
  },
  DeleteGroup: {
    scope: "groups",
    changes: true,
    encodeRequest: (request) => encode(wire.DeleteGroupRequestSchema, { ...request }),
    decodeRequest: (bytes) => {
      const { group, log } = decode(wire.DeleteGroupRequestSchema, bytes);
      return { group, log };
    },
    encodeResponse: () => encode(wire.DeleteGroupResponseSchema, {}),
    decodeResponse: () => ({}),
  },
};

function encodeDetails(details: GroupDetails): Buffer {
  const { name, state, protocolType, omitted } = details;
  return encode(wire.DescribeGroupResponseSchema, {
    name,
    state,
    protocolType,
    omitted,
    lagRecords: BigInt(details.lagRecords),
    members: details.members.map(({ id, instanceId, clientId, clientHost }) => ({
      id,
      clientId,
      clientHost,
      ...(instanceId !== null && { instanceId }),
    })),
    partitions: details.partitions.map(({ topic, partition, end, member, ...rest }) => ({
      topic,
      partition,
      end: BigInt(end),
      ...(rest.committed !== null && { committed: BigInt(rest.committed) }),
      ...(rest.lagRecords !== null && { lagRecords: BigInt(rest.lagRecords) }),
      ...(member !== null && { member }),
    })),
  });
}

function decodeDetails(bytes: Uint8Array): GroupDetails {
  const details = decode(wire.DescribeGroupResponseSchema, bytes);
  const { name, state, protocolType, omitted } = details;
  return {
    name,
    state,
    protocolType,
    lagRecords: safe(details.lagRecords, "lag_records"),
    members: details.members.map(({ id, instanceId, clientId, clientHost }) => ({
      id,
      instanceId: instanceId ?? null,
      clientId,
      clientHost,
    })),
    partitions: details.partitions.map(({ topic, partition, member = null, ...rest }) => ({
      topic,
      partition,
      committed: nullable(rest.committed, "committed"),
      end: safe(rest.end, "end"),
      lagRecords: nullable(rest.lagRecords, "lag_records"),
      member,
    })),
    omitted,
  };
}

function nullable(value: bigint | undefined, name: string): number | null {
  return value === undefined ? null : safe(value, name);
}

function positionToWire(to: ResetGroupRequest["to"]) {
  if (to === "none") return { case: "position", value: wire.GroupPosition.NONE } as const;
  if (to === "start") return { case: "position", value: wire.GroupPosition.START } as const;
  if (to === "end") return { case: "position", value: wire.GroupPosition.END } as const;
  const number = Number(to);
  if (!Number.isSafeInteger(number) || (typeof to === "number" && number < 0)) {
    throw new ProglogError("INVALID_ARGUMENT", `"to" is no offset and no time: ${String(to)}`);
  }
  if (typeof to === "number") return { case: "offset", value: BigInt(number) } as const;
  // All records are newer than 1970.
  return { case: "timestampMs", value: BigInt(Math.max(0, number)) } as const;
}

function positionFromWire(to: wire.ResetGroupRequest["to"]): ResetGroupRequest["to"] {
  switch (to.case) {
    case "offset":
      return safe(to.value, "offset");
    case "timestampMs":
      return new Date(Math.min(safe(to.value, "timestamp_ms"), DATE_MS_MAX));
    case "position":
      if (to.value === wire.GroupPosition.START) return "start";
      if (to.value === wire.GroupPosition.END) return "end";
      if (to.value === wire.GroupPosition.NONE) return "none";
      break;
    case undefined:
  }
  throw new ProglogError(
    "INVALID_ARGUMENT",
    '"to" is missing: give a position, an offset or a time',
  );
}
