/**
 * Tracks each Kafka consumer's group membership, so that the member's details are available when it departs. The
 * coordinator cannot supply them, because it discards a departed member's state.
 */
import { onAbort, systemClock, type TopicPartition } from "#base";
import {
  type ConsumerHeartbeatResponse,
  decodeAssignment,
  type KafkaCall,
  subscribedTopics,
} from "#protocols/kafka";
import type { Topics } from "#server/service";
import type { GroupRequest, GroupResponse } from "./members.ts";
import { remember } from "./recent.ts";

export interface Session {
  readonly group: string;
  readonly memberId: string;
  readonly clientId: string;
  /** The member's open connections to the coordinator. */
  readonly connections: Set<object>;
  topics: readonly string[];
  /**
   * The member's latest non-empty assignment. Empty assignments are ignored, because a member may give up its
   * partitions just before it leaves.
   */
  partitions: readonly TopicPartition[];
  /** The monotonic time at which the client closed its last connection without leaving the group. */
  disconnectedAtMs: number | undefined;
  /** Whether the member's disconnect has been reported to the test as a failure. */
  isReported: boolean;
}

export type DepartureKind = "left" | "disconnected" | "expired";

export interface Broker {
  readonly coordinator: KafkaCall["coordinator"] | undefined;
  readonly topics: Topics;
}

type DepartureListener = (session: Session, kind: DepartureKind, broker: Broker) => void;

export class Sessions {
  readonly #byMemberId = new Map<string, Session>();
  readonly #onDeparture: DepartureListener;

  constructor(onDeparture: DepartureListener) {
    this.#onDeparture = onDeparture;
  }

  get all(): Session[] {
    return [...this.#byMemberId.values()];
  }

  get connected(): Session[] {
    return this.all.filter(({ disconnectedAtMs }) => disconnectedAtMs === undefined);
  }

  of(memberId: string): Session | undefined {
    return this.#byMemberId.get(memberId);
  }

  isDisconnected(memberId: string): boolean {
    return this.of(memberId)?.disconnectedAtMs !== undefined;
  }

  /** The connected members that a fetch with this client id can belong to. */
  ownersOf(clientId: string, { topic, partition }: TopicPartition): Session[] {
    return this.connected.filter(
      (session) =>
        session.clientId === clientId &&
        session.partitions.some((each) => each.topic === topic && each.partition === partition),
    );
  }

  note(call: KafkaCall, request: GroupRequest, response: GroupResponse = {}): void {
    const isModern = call.api === "ConsumerGroupHeartbeat";
    if (call.api === "LeaveGroup" || (isModern && (request.memberEpoch ?? 0) < 0)) {
      for (const { memberId = "" } of [request, ...(request.members ?? [])]) {
        this.#leave(memberId, call.services);
      }
      return;
    }
    const memberId = response.memberId ?? request.memberId;
    if (!memberId) return;
    const isMember = response.errorCode === 0 && (isModern || request.protocolType === "consumer");
    const session = this.of(memberId) ?? (isMember && this.#add(memberId, call, request));
    if (session === false) return;
    if (request.protocols) session.topics = [...subscribedTopics(request.protocols)];
    if (request.subscribedTopicNames) session.topics = request.subscribedTopicNames;
    const partitions = assignmentIn(response, call);
    if (partitions.length > 0) session.partitions = partitions;
    this.#watch(session, call);
  }

  /** Ends the sessions of the members that the coordinator has removed. */
  expire(broker: Broker): void {
    const { coordinator } = broker;
    if (coordinator?.table === undefined) return;
    const idsByGroup = new Map<string, ReadonlySet<string>>();
    for (const session of this.all) {
      const { group } = session;
      const ids =
        idsByGroup.get(group) ??
        new Set(coordinator.describe(group)?.members.map(({ memberId }) => memberId));
      idsByGroup.set(group, ids);
      if (ids.has(session.memberId)) continue;
      this.#byMemberId.delete(session.memberId);
      // Report the expired session only if the group is now empty. If a member remains, it may be the same consumer,
      // which has rejoined with a new member id.
      if (ids.size === 0 && session.disconnectedAtMs === undefined) {
        this.#onDeparture(session, "expired", broker);
      }
    }
  }

  /** Stops tracking the current connections, so that closing them does not count as a departure. */
  forgetConnections(): void {
    for (const { connections } of this.all) connections.clear();
  }

  #add(memberId: string, { clientId }: KafkaCall, { groupId = "" }: GroupRequest): Session {
    const session: Session = {
      group: groupId,
      memberId,
      clientId,
      connections: new Set(),
      topics: [],
      partitions: [],
      disconnectedAtMs: undefined,
      isReported: false,
    };
    remember(this.#byMemberId, memberId, session);
    return session;
  }

  #leave(memberId: string, broker: Broker): void {
    const session = this.of(memberId);
    if (session === undefined) return;
    this.#byMemberId.delete(memberId);
    this.#onDeparture(session, "left", broker);
  }

  #watch(session: Session, { connection, ending, services }: KafkaCall): void {
    const { connections, memberId } = session;
    if (ending.aborted || connections.has(connection)) return;
    connections.add(connection);
    session.disconnectedAtMs = undefined;
    session.isReported = false;
    onAbort(ending, () => {
      const wasLast = connections.delete(connection) && connections.size === 0;
      if (!wasLast || this.of(memberId) !== session) return;
      session.disconnectedAtMs = systemClock.monotonic();
      this.#onDeparture(session, "disconnected", services);
    });
  }
}

function assignmentIn(response: GroupResponse, call: KafkaCall): TopicPartition[] {
  if (!response.assignment) return [];
  if (call.api === "SyncGroup") return [...decodeAssignment(response.assignment as Uint8Array)];
  const topics = (response as ConsumerHeartbeatResponse).assignment?.topicPartitions ?? [];
  return topics.flatMap(({ topicId, partitions }) => {
    const topic = call.topicWithId(topicId);
    return topic === undefined ? [] : partitions.map((partition) => ({ topic, partition }));
  });
}
