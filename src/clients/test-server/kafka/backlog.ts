/**
 * Infers the unfinished work of Kafka consumer groups.
 *
 * A Fetch request contains no group id, and clients send it on a separate connection, so it cannot be attributed to a
 * group member. Instead, members and fetching connections are counted for each partition and client id. For example, if
 * three members with one client id are assigned a partition, three connections must have fetched to its end.
 */
import { decodeAssignment } from "#protocols/kafka";
import type { PartitionReader, Topics } from "#server/service";
import * as limits from "../limits.ts";
import { keyOf } from "../partitions.ts";
import type { Pending, Unfinished } from "../patience.ts";
import type { Controls } from "../replicas.ts";
import { describeRecord, firstUncommitted } from "./crashes.ts";
import { endOf, type Position } from "./fetches.ts";
import type { Member } from "./members.ts";
import type { Broker, Session } from "./sessions.ts";
import type { KafkaTraffic } from "./traffic.ts";

/**
 * Which records consumers must finish: all records that they can fetch (`available`), or only those that they have
 * already received (`delivered`).
 */
type Scope = "available" | "delivered";
type Coordinator = NonNullable<Controls["coordinator"]>;
type Group = NonNullable<ReturnType<Coordinator["describe"]>>;

interface Owner extends Member {
  readonly group: string;
  /** The committed offset, or −1 if there is none. */
  readonly committed: number;
}

interface Assignment {
  readonly clientId: string;
  readonly log: PartitionReader;
}

/** The group members that share a client id and are assigned the same partition. Each is in a different group. */
interface Readers extends Assignment {
  readonly owners: Owner[];
}

export function* kafkaBacklog(
  { coordinator, topics }: Controls,
  traffic: KafkaTraffic,
  scope: Scope,
): Generator<Pending, void> {
  if (coordinator === undefined || !traffic.isUsed) return;
  const { table } = coordinator;
  if (table === undefined) {
    yield { id: "coordinator", progress: 0, text: "no leader has loaded the Kafka groups yet" };
    return;
  }
  yield* traffic.running;
  yield* traffic.newConnections.awaited();
  yield* traffic.members.joining();
  yield* traffic.fetches.awaited();
  const all = new Map<string, Readers>();
  for (const name of coordinator.names()) {
    const group = coordinator.describe(name);
    if (group?.protocolType !== "consumer" || group.members.length === 0) continue;
    if (group.groupState !== "Stable") {
      const text = `the Kafka group "${name}" is rebalancing (${group.groupState})`;
      yield { id: `group ${name}`, progress: group.groupState, text };
      continue;
    }
    const hasSurvivors = hasConnectedMember(group, traffic);
    for (const { memberId, clientId, log } of assignmentsOf(coordinator, topics, group)) {
      const session = traffic.sessions.of(memberId);
      // Do not count a disconnected member as an owner of the partition. The partition is finished only when it has as
      // many caught-up connections as owners with this client id. A disconnected owner would make that impossible, so
      // other groups that use the same client id would appear unfinished too.
      if (session?.disconnectedAtMs !== undefined) {
        if (hasSurvivors || scope === "available") {
          yield* deadMemberBacklog({ coordinator, topics }, session, log, hasSurvivors);
        }
        continue;
      }
      const key = `${keyOf(log)} ${clientId}`;
      const readers = all.get(key) ?? { clientId, log, owners: [] };
      all.set(key, readers);
      const committed = table.offset(name, log)?.offset ?? -1;
      readers.owners.push({ ...traffic.members.of(memberId), group: name, committed });
    }
  }
  for (const readers of all.values()) {
    yield* new PartitionBacklog(readers, topics, traffic, scope).pending();
  }
}

/** The names of the stable groups that have a connected member. */
export function stableKafkaGroups({ coordinator }: Controls, traffic: KafkaTraffic): string[] {
  return [...(coordinator?.names() ?? [])].filter((name) => {
    const group = coordinator?.describe(name);
    return group?.groupState === "Stable" && hasConnectedMember(group, traffic);
  });
}

function hasConnectedMember({ members }: Group, { sessions }: KafkaTraffic): boolean {
  return members.some(({ memberId }) => !sessions.isDisconnected(memberId));
}

function* deadMemberBacklog(
  broker: Broker,
  { group, isReported }: Session,
  log: PartitionReader,
  hasSurvivors: boolean,
): Generator<Unfinished, void> {
  const offset = firstUncommitted(broker, group, log, { from: 0, to: Infinity });
  // If the group has no committed offset, the member that takes over may start at the end of the partition, and skip
  // the records produced until then. So wait for the takeover even if the partition has no unprocessed records.
  const maySkip = hasSurvivors && broker.coordinator?.table?.offset(group, log) === undefined;
  if (offset === undefined && !maySkip) return;
  const record = describeRecord(log, offset ?? log.highWatermark);
  yield {
    id: `${keyOf(log)} ${group}`,
    progress: record,
    text: `the Kafka group "${group}" is stuck at ${record} (its consumer has disconnected, and keeps the partition until its session expires)`,
    isAbandoned: isReported && !hasSurvivors,
  };
}

function* assignmentsOf(
  coordinator: Coordinator,
  topics: Topics,
  group: Group,
): Generator<Assignment & { readonly memberId: string }, void> {
  const members =
    coordinator.modern.describeModern(group.groupId)?.members.map((member) => ({
      ...member,
      partitions: member.assigned.flatMap(({ topicId, partitions }) =>
        partitions.map((partition) => ({ topic: topics.withId(topicId)?.name ?? "", partition })),
      ),
    })) ??
    group.members.map((member) => ({
      ...member,
      partitions: decodeAssignment(member.memberAssignment),
    }));
  for (const { memberId, clientId, partitions } of members) {
    for (const partition of partitions) {
      const log = partition.topic === "" ? undefined : topics.partition(partition);
      if (log !== undefined) yield { memberId, clientId, log };
    }
  }
}

class PartitionBacklog {
  readonly #readers: Readers;
  readonly #topics: Topics;
  readonly #traffic: KafkaTraffic;
  readonly #scope: Scope;
  readonly #assignedAtMs: number;
  /**
   * The fetch positions in this partition since it was last assigned. Older positions are excluded, because they may
   * belong to a consumer that no longer owns the partition.
   */
  readonly #positions: readonly Position[];
  /** Whether a connection has received records, and has not fetched since. */
  readonly #isHeld: boolean;

  constructor(readers: Readers, topics: Topics, traffic: KafkaTraffic, scope: Scope) {
    const { clientId, log, owners } = (this.#readers = readers);
    this.#topics = topics;
    this.#traffic = traffic;
    this.#scope = scope;
    const times = owners.map(({ assignedAtMs }) => assignedAtMs);
    this.#assignedAtMs = Math.max(...times);
    const all = traffic.fetches.positionsOf(clientId, log);
    this.#positions = all.filter(
      ({ atMs, offset }) =>
        atMs >= this.#assignedAtMs && offset >= 0 && offset <= log.highWatermark,
    );
    this.#isHeld = all.some(
      ({ atMs, heldTo }) => atMs >= Math.min(...times) && heldTo > log.lowestOffset,
    );
  }

  pending(): Pending[] {
    const { owners } = this.#readers;
    const behind = this.#positions.filter((position) => !this.#isAtEnd(position));
    const lagging = owners.filter(({ committed }) => committed < 0 || this.#lagFrom(committed) > 0);
    // Counting the caught-up connections, as below, is not enough to rule out a running handler: one of them may belong
    // to a consumer that has left its group. So also check whether any connection is still processing records.
    const isRunning =
      this.#isHeld && (this.#scope === "delivered" || (behind.length > 0 && lagging.length > 0));
    if (!isRunning && this.#positions.length - behind.length >= owners.length) {
      return this.#uncommitted();
    }
    if (
      lagging.length === 0 &&
      behind.length === 0 &&
      !this.#isHeld &&
      this.#assignedAtMs < Infinity
    ) {
      // Some member has not fetched, but the committed offsets show that all groups have caught up. That member may be
      // paused, so wait only briefly for its fetch.
      return [{ untilMs: this.#assignedAtMs + limits.nextFetchWaitMs }];
    }
    const offset = behind.length === 0 ? undefined : Math.min(...behind.map((each) => each.offset));
    const reason =
      offset === undefined && !this.#isHeld
        ? "its consumer has not fetched yet, so it is starting, paused or gone"
        : "a handler is running or failing, or its consumer is paused";
    return (lagging.length > 0 ? lagging : owners).map((owner) =>
      this.#unfinished(owner, offset ?? owner.committed, reason),
    );
  }

  #isAtEnd({ offset, heldTo, isCommittedOnly }: Position): boolean {
    const { log } = this.#readers;
    if (heldTo > log.lowestOffset) return false;
    return (
      this.#scope === "delivered" ||
      Math.max(offset, log.lowestOffset) >= endOf(log, isCommittedOnly)
    );
  }

  /**
   * Returns the members that have fetched records but not committed them. This applies only to clients that prefetch,
   * whose fetch offset does not show what they have processed. A member that started at the end of the partition and
   * has received no records is excluded.
   */
  #uncommitted(): Unfinished[] {
    const { clientId, log, owners } = this.#readers;
    const deliveredAtMs = this.#traffic.fetches.deliveredAtMs(clientId, log);
    const fetchedTo = Math.max(...this.#positions.map(({ offset }) => offset));
    const reason =
      "its client prefetches, so records count as finished only after it commits their offsets";
    return owners
      .filter(({ prefetches, joinedAtMs }) => prefetches && deliveredAtMs >= joinedAtMs)
      .filter(({ committed }) => this.#lagFrom(committed, fetchedTo) > 0)
      .filter(
        ({ committed }) =>
          committed >= 0 || !this.#areDeliveriesCommitted(deliveredAtMs, fetchedTo),
      )
      .map((owner) => this.#unfinished(owner, owner.committed, reason));
  }

  /**
   * Whether every delivery of records can be attributed to a group that has caught up. If so, the groups without a
   * committed offset have received nothing. Fetch requests contain no group id, so deliveries are matched by time: each
   * connection's last delivery needs its own caught-up group that committed after that delivery.
   */
  #areDeliveriesCommitted(latestMs: number, fetchedTo: number): boolean {
    const deliveries = this.#positions
      .flatMap(({ deliveredAtMs }) => deliveredAtMs ?? [])
      .sort((a, b) => b - a);
    const commits = this.#readers.owners
      .filter(({ committed }) => committed >= 0 && this.#lagFrom(committed, fetchedTo) === 0)
      .map(({ group }) => this.#traffic.members.committedAtMs(group))
      .sort((a, b) => b - a);
    // If no open connection received the latest delivery, it went to a connection that has since closed. Return false
    // in that case, because the consumer may still be processing those records.
    return (
      deliveries[0] === latestMs && deliveries.every((atMs, index) => (commits[index] ?? 0) > atMs)
    );
  }

  #lagFrom(offset: number, limit = Infinity): number {
    const { log } = this.#readers;
    const from = Math.max(offset, log.lowestOffset);
    const to = Math.min(limit, endOf(log, true));
    return from < to ? this.#topics.countRecords(log, from, to) : 0;
  }

  #unfinished({ group, committed }: Owner, offset: number, reason: string): Unfinished {
    const { clientId, log } = this.#readers;
    const producedAtMs = this.#traffic.producedAtMs.get(clientId);
    // Ignore a committed offset at the end of the partition. The consumer may have called `seek` to go back since that
    // commit, and the message would then wrongly show a lag of 0.
    const from = Math.max(offset, this.#lagFrom(committed) > 0 ? committed : 0, log.lowestOffset);
    return {
      id: `${keyOf(log)} ${group}`,
      progress: [offset, committed, this.#isHeld && producedAtMs].join(),
      text: `the Kafka group "${group}" has a lag of ${this.#lagFrom(from)} in partition ${log.partition} of "${log.topic}", from offset ${from} (${reason})`,
    };
  }
}
