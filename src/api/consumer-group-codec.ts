/** The methods of `cluster.v1` for consumer groups. */
import { ProglogError } from "../base/index.ts";
import type {
  ConsumerOrder,
  GroupDetails,
  GroupKind,
  GroupPage,
  GroupPosition,
  GroupTopic,
  ResetPartition,
  TopicReaders,
} from "../base/index.ts";
import * as wire from "./schemas.ts";
import { decode, encode, safe } from "./messages.ts";
import type { MethodRow } from "./messages.ts";

export interface ListGroupsRequest {
  readonly prefix: string;
  /** Only groups whose names come after this one. A name can be empty. */
  readonly after?: string | undefined;
  /** 0: as many as the server allows. */
  readonly limit: number;
}

export interface GroupTopicRequest {
  readonly group: string;
  /** Can be missing if consumers use the name for only one topic. */
  readonly topic?: string | undefined;
}

export interface ResetGroupRequest extends GroupTopicRequest {
  /** Default: all partitions of the topic. */
  readonly partition?: number | undefined;
  /**
   * `none` deletes the committed offsets, and the answer has no partitions. Can be missing with `order`:
   * each partition then continues at its lowest unfinished offset.
   */
  readonly to?: GroupPosition | "none" | undefined;
  /** The new order of a group of consumers. */
  readonly order?: ConsumerOrder | undefined;
}

/** Names a record as `GroupLane` does. */
export interface SkipRecordRequest extends GroupTopicRequest {
  /** Can be missing if there is only one. */
  readonly partition?: number | undefined;
  readonly offset: number;
  readonly redriven?: boolean | undefined;
}

/** The request and the response of each method. */
export interface ConsumerGroupMethods {
  ListGroups: { readonly request: ListGroupsRequest; readonly response: GroupPage };
  ListReaders: {
    readonly request: { readonly topics: readonly string[] };
    readonly response: TopicReaders;
  };
  DescribeGroup: {
    readonly request: { readonly group: string };
    readonly response: GroupDetails;
  };
  ResetGroup: {
    readonly request: ResetGroupRequest;
    readonly response: { readonly topic: string; readonly partitions: readonly ResetPartition[] };
  };
  DeleteGroup: { readonly request: { readonly group: string }; readonly response: object };
  RedriveGroup: {
    readonly request: GroupTopicRequest;
    /** `records`: the dead letters that the group will handle again. */
    readonly response: { readonly topic: string; readonly records: number };
  };
  SkipRecord: {
    readonly request: SkipRecordRequest;
    readonly response: { readonly deadTopic: string };
  };
}

/** The latest time that a `Date` can have. */
const DATE_MS_MAX = 8.64e15;

const UINT32_MAX = 2 ** 32 - 1;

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
        groups: groups.map((group) => ({
          ...group,
          kind: kindToWire(group.kind),
          lagRecords: BigInt(group.lagRecords),
          deadRecords: BigInt(group.deadRecords),
        })),
      }),
    decodeResponse: (bytes) => {
      const { groups, more } = decode(wire.ListGroupsResponseSchema, bytes);
      return {
        more,
        groups: groups.map((group) => ({
          name: group.name,
          kind: kindFromWire(group.kind),
          state: group.state,
          members: group.members,
          lagRecords: safe(group.lagRecords, "lag_records"),
          owner: group.owner,
          sizeBytes: group.sizeBytes,
          waitingLanes: group.waitingLanes,
          deadRecords: safe(group.deadRecords, "dead_records"),
        })),
      };
    },
  },
  ListReaders: {
    scope: "groups",
    changes: false,
    encodeRequest: ({ topics, log }) =>
      encode(wire.ListReadersRequestSchema, { topics: [...topics], log }),
    decodeRequest: (bytes) => {
      const { topics, log } = decode(wire.ListReadersRequestSchema, bytes);
      return { topics, log };
    },
    encodeResponse: ({ readers, incomplete }) =>
      encode(wire.ListReadersResponseSchema, {
        incomplete: [...incomplete],
        readers: readers.map(({ topic, group, kind, lagRecords }) => ({
          topic,
          group,
          kind: kindToWire(kind),
          lagRecords: BigInt(lagRecords),
        })),
      }),
    decodeResponse: (bytes) => {
      const { readers, incomplete } = decode(wire.ListReadersResponseSchema, bytes);
      return {
        incomplete,
        readers: readers.map(({ topic, group, kind, lagRecords }) => ({
          topic,
          group,
          kind: kindFromWire(kind),
          lagRecords: safe(lagRecords, "lag_records"),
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
    encodeRequest: ({ group, topic = "", partition, to, order, log }) =>
      encode(wire.ResetGroupRequestSchema, {
        group,
        topic,
        log,
        ...(to !== undefined && { to: positionToWire(to) }),
        ...(order !== undefined && { order: orderToWire(order) }),
        ...(partition !== undefined && { partition }),
      }),
    decodeRequest: (bytes) => {
      const request = decode(wire.ResetGroupRequestSchema, bytes);
      const { group, topic, partition, log } = request;
      const order =
        request.order === wire.GroupOrder.UNSPECIFIED ? undefined : orderFromWire(request.order);
      const isOnlyOrder = order !== undefined && request.to.case === undefined;
      const to = isOnlyOrder ? undefined : positionFromWire(request.to);
      return { group, topic, partition, to, order, log };
    },
    encodeResponse: ({ topic, partitions }) =>
      encode(wire.ResetGroupResponseSchema, {
        topic,
        partitions: partitions.map(({ partition, oldOffset, newOffset }) => ({
          partition,
          newOffset: BigInt(newOffset),
          ...(oldOffset !== null && { oldOffset: BigInt(oldOffset) }),
        })),
      }),
    decodeResponse: (bytes) => {
      const { topic, partitions } = decode(wire.ResetGroupResponseSchema, bytes);
      return {
        topic,
        partitions: partitions.map((each) => ({
          partition: each.partition,
          oldOffset: nullable(each.oldOffset, "old_offset"),
          newOffset: safe(each.newOffset, "new_offset"),
        })),
      };
    },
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
  RedriveGroup: {
    scope: "groups",
    changes: true,
    encodeRequest: ({ group, topic = "", log }) =>
      encode(wire.RedriveGroupRequestSchema, { group, topic, log }),
    decodeRequest: (bytes) => {
      const { group, topic, log } = decode(wire.RedriveGroupRequestSchema, bytes);
      return { group, topic, log };
    },
    encodeResponse: ({ topic, records }) =>
      encode(wire.RedriveGroupResponseSchema, { topic, records: BigInt(records) }),
    decodeResponse: (bytes) => {
      const { topic, records } = decode(wire.RedriveGroupResponseSchema, bytes);
      return { topic, records: safe(records, "records") };
    },
  },
  SkipRecord: {
    scope: "groups",
    changes: true,
    encodeRequest: ({ group, topic = "", partition, offset, redriven = false, log }) =>
      encode(wire.SkipRecordRequestSchema, {
        group,
        topic,
        offset: BigInt(whole(offset, "offset", Number.MAX_SAFE_INTEGER)),
        redriven,
        log,
        ...(partition !== undefined && { partition: whole(partition, "partition", UINT32_MAX) }),
      }),
    decodeRequest: (bytes) => {
      const request = decode(wire.SkipRecordRequestSchema, bytes);
      const { group, topic, partition, redriven, log } = request;
      if (request.offset === undefined) {
        throw new ProglogError("INVALID_ARGUMENT", '"offset" is missing: give that of the record');
      }
      const offset = safe(request.offset, "offset");
      return { group, topic, partition, offset, redriven, log };
    },
    encodeResponse: ({ deadTopic }) => encode(wire.SkipRecordResponseSchema, { deadTopic }),
    decodeResponse: (bytes) => ({
      deadTopic: decode(wire.SkipRecordResponseSchema, bytes).deadTopic,
    }),
  },
};

function encodeDetails(details: GroupDetails): Buffer {
  const { name, state, protocolType, omitted } = details;
  return encode(wire.DescribeGroupResponseSchema, {
    name,
    state,
    protocolType,
    omitted,
    kind: kindToWire(details.kind),
    lagRecords: BigInt(details.lagRecords),
    topics: details.topics.map(topicToWire),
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
      ...(rest.problem !== null && { problem: rest.problem }),
    })),
  });
}

function decodeDetails(bytes: Uint8Array): GroupDetails {
  const details = decode(wire.DescribeGroupResponseSchema, bytes);
  const { name, state, protocolType, omitted } = details;
  return {
    name,
    kind: kindFromWire(details.kind),
    state,
    protocolType,
    lagRecords: safe(details.lagRecords, "lag_records"),
    members: details.members.map(({ id, instanceId, clientId, clientHost }) => ({
      id,
      instanceId: instanceId ?? null,
      clientId,
      clientHost,
    })),
    topics: details.topics.map(topicFromWire),
    partitions: details.partitions.map(({ topic, partition, member = null, ...rest }) => ({
      topic,
      partition,
      committed: nullable(rest.committed, "committed"),
      end: safe(rest.end, "end"),
      lagRecords: nullable(rest.lagRecords, "lag_records"),
      member,
      problem: rest.problem ?? null,
    })),
    omitted,
  };
}

function topicToWire(topic: GroupTopic) {
  return {
    topic: topic.topic,
    order: orderToWire(topic.order),
    workers: [...topic.workers],
    lagRecords: BigInt(topic.lagRecords),
    leasedRecords: BigInt(topic.leasedRecords),
    waitingLanes: topic.waitingLanes,
    deadTopic: topic.deadTopic,
    deadRecords: BigInt(topic.deadRecords),
    skippedRecords: BigInt(topic.skippedRecords),
    lanes: topic.lanes.map(({ offset, worker, waitMs, ageMs, ...lane }) => ({
      ...lane,
      offset: BigInt(offset),
      waitMs: BigInt(waitMs),
      ageMs: BigInt(ageMs),
      ...(worker !== null && { worker }),
    })),
  };
}

function topicFromWire(topic: wire.GroupTopic): GroupTopic {
  return {
    topic: topic.topic,
    order: orderFromWire(topic.order),
    workers: topic.workers,
    lagRecords: safe(topic.lagRecords, "lag_records"),
    leasedRecords: safe(topic.leasedRecords, "leased_records"),
    waitingLanes: topic.waitingLanes,
    deadTopic: topic.deadTopic,
    deadRecords: safe(topic.deadRecords, "dead_records"),
    skippedRecords: safe(topic.skippedRecords, "skipped_records"),
    lanes: topic.lanes.map((lane) => ({
      partition: lane.partition,
      offset: safe(lane.offset, "offset"),
      redriven: lane.redriven,
      worker: lane.worker ?? null,
      failures: lane.failures,
      expiries: lane.expiries,
      waitMs: safe(lane.waitMs, "wait_ms"),
      ageMs: safe(lane.ageMs, "age_ms"),
      error: lane.error,
    })),
  };
}

function kindToWire(kind: GroupKind): wire.GroupKind {
  return kind === "consumer" ? wire.GroupKind.CONSUMER : wire.GroupKind.KAFKA;
}

function kindFromWire(kind: wire.GroupKind): GroupKind {
  return kind === wire.GroupKind.CONSUMER ? "consumer" : "kafka";
}

function orders(): ReadonlyMap<ConsumerOrder, wire.GroupOrder> {
  return new Map([
    ["key", wire.GroupOrder.KEY],
    ["partition", wire.GroupOrder.PARTITION],
    ["none", wire.GroupOrder.NONE],
  ]);
}

function orderToWire(order: ConsumerOrder): wire.GroupOrder {
  const known = orders().get(order);
  if (known === undefined) throw unknownOrder(order);
  return known;
}

function orderFromWire(value: wire.GroupOrder): ConsumerOrder {
  for (const [order, known] of orders()) if (known === value) return order;
  throw unknownOrder(value);
}

function unknownOrder(order: string | number): ProglogError {
  const text = `"order" must be key, partition or none, not ${String(order)}`;
  return new ProglogError("INVALID_ARGUMENT", text);
}

function whole(value: number, name: string, max: number): number {
  if (Number.isInteger(value) && value >= 0 && value <= max) return value;
  const text = `"${name}" must be a whole number from 0 to ${max}, not ${String(value)}`;
  throw new ProglogError("INVALID_ARGUMENT", text);
}

function nullable(value: bigint | undefined, name: string): number | null {
  return value === undefined ? null : safe(value, name);
}

function positionToWire(to: GroupPosition | "none") {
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

function positionFromWire(to: wire.ResetGroupRequest["to"]): GroupPosition | "none" {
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
