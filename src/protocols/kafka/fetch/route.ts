/**
 * Decides which server serves a Fetch request (KIP-392). The leader redirects a consumer by naming a follower as its
 * preferred read replica, and the follower sends it back by naming the leader.
 *
 * A follower reports no errors about topics or offsets, because it may merely be behind, and kafkajs would reset its
 * group's offset. It sends the partition back instead, and the leader decides.
 */
import { sleep, systemClock } from "#base";
import { WORKAROUNDS } from "#server/service";
import type { PartitionReader } from "#server/service";
import { brokerId } from "../brokers.ts";
import type { Brokers } from "../brokers.ts";
import type { KafkaCall } from "../call.ts";
import { KAFKA_ERROR } from "../errors.ts";
import * as limits from "../limits.ts";
import { replicasOf, statedFactors } from "../replicas.ts";
import type { OwnReadLease, ReadOffer, ReadReplica, ReadReplicas } from "./read-replicas.ts";
import type { PartitionResponse } from "./watched-partitions.ts";

/** The first version of Fetch whose response can name a preferred read replica. */
const PREFERRED_REPLICA_SINCE = 11;

/** The errors that a follower passes on, because the leader would report them too. */
const FINAL_ERRORS: ReadonlySet<number> = new Set([
  KAFKA_ERROR.topicDenied,
  KAFKA_ERROR.fencedLeaderEpoch,
]);

/** For each server, the number of connections that it has redirected. */
const tickets = new WeakMap<ReadReplicas, number>();

/**
 * What this server is to the client.
 *
 * - `stranger`: a follower that does not serve this client, and responds with `NOT_LEADER_OR_FOLLOWER`.
 * - `guide`: a stranger whose client keeps asking, and is now told the leader. kafkajs keeps a preferred replica even
 *   after that error, so it cannot leave a former leader to which it was sent back.
 */
export type FetchRole = "leader" | "follower" | "stranger" | "guide";

export class FetchRoute {
  readonly role: FetchRole;
  readonly #call: KafkaCall;
  readonly #rack: string;
  readonly #lease: OwnReadLease | undefined;
  #candidates: readonly ReadReplica[] | undefined;
  #brokers: Brokers | undefined;
  #hasCaughtUp = false;

  /** `rack` is the client's, and is empty if it has none. */
  constructor(rack: string, call: KafkaCall) {
    this.#call = call;
    this.#rack = rack;
    this.#lease = call.services.readReplicas?.lease;
    this.role = this.#roleNow();
    const { redirects } = call.connection;
    redirects.wasRejected = this.role === "stranger" || this.role === "guide";
    if (this.role !== "follower") return;
    redirects.hasFollowed = true;
    this.#lease?.noteFetch();
  }

  #roleNow(): FetchRole {
    const { topics, version, connection } = this.#call;
    const lease = this.#lease;
    if (topics.isLeading) return "leader";
    if (lease === undefined || version < PREFERRED_REPLICA_SINCE) return "stranger";
    if (this.#matches(lease)) return "follower";
    const hasRacks = this.#rack !== "" && lease.rack !== "";
    const isLost = hasRacks && connection.redirects.wasRejected && lease.state === "serving";
    return isLost ? "guide" : "stranger";
  }

  /** Whether a server with these settings serves this client as a follower. */
  #matches({ rack, spreadsReads }: ReadOffer): boolean {
    if (this.#rack !== "") return this.#rack === rack;
    return spreadsReads && WORKAROUNDS.spreadReads(this.#call.traits);
  }

  /** Whether this server looks up the partitions, instead of rejecting them all. */
  get isReplica(): boolean {
    return this.role === "leader" || this.role === "follower";
  }

  /** Whether the response may contain records. This can change at any time, so check it again before responding. */
  get maySend(): boolean {
    return this.#lease === undefined || this.#lease.state === "serving";
  }

  /** Whether this follower must send all partitions back to the leader, including the idle ones. */
  get sendsAllBack(): boolean {
    return this.role === "follower" && this.#lease?.state === "unavailable";
  }

  /** How long the fetch may wait for records before it checks `maySend` again. */
  get waitMsMax(): number {
    return this.#lease === undefined ? Infinity : limits.kafkaLeaseCheckMs;
  }

  /** Whether the fetch should call `untilResumed` before it reads. */
  get isPaused(): boolean {
    return this.isReplica && this.#lease?.state === "paused";
  }

  /** Holds the fetch during an election. Sending the client back would name a leader that may be dead. */
  async untilResumed(endMs: number): Promise<void> {
    const { ending } = this.#call;
    while (this.isPaused && !ending.aborted && performance.now() < endMs) {
      await sleep(systemClock, limits.kafkaPausedCheckMs, ending);
    }
  }

  /** Whether `catchUp` could make an unknown topic, partition or leader epoch known. True at most once. */
  get mayCatchUp(): boolean {
    return this.role === "follower" && !this.#hasCaughtUp && this.maySend;
  }

  async catchUp(): Promise<void> {
    this.#hasCaughtUp = true;
    await this.#call.catchUp();
  }

  /** On the leader, the broker id of the follower that should serve the partition, if there is one. */
  followerFor(log: PartitionReader, offset: number): number | undefined {
    const candidates = (this.#candidates ??= this.#findCandidates());
    if (candidates.length === 0) return undefined;
    if (offset < log.lowestOffset || offset > log.highWatermark) return undefined;
    const { redirects } = this.#call.connection;
    const nowMs = performance.now();
    if (!redirects.allows(log, offset, nowMs)) return undefined;
    const ids = this.#listed(
      log,
      candidates.map(({ name }) => brokerId(name)),
    );
    if (ids.length === 0) return undefined;
    redirects.add(log, offset, nowMs);
    // All partitions of a connection go to one follower, which keeps its fetches few and large.
    redirects.ticket ??= nextTicket(this.#call.services.readReplicas as ReadReplicas);
    return ids[redirects.ticket % ids.length];
  }

  #findCandidates(): readonly ReadReplica[] {
    const { services, version, connection } = this.#call;
    if (this.role !== "leader" || version < PREFERRED_REPLICA_SINCE) return [];
    const isLeadersRack = this.#rack !== "" && this.#rack === this.#lease?.rack;
    const isUnspread = this.#rack === "" && this.#lease?.spreadsReads !== true;
    if (isLeadersRack || isUnspread) return [];
    const servingMsMin = WORKAROUNDS.avoidNewFollowers(this.#call.traits)
      ? Math.min(connection.redirects.ageMs(performance.now()), limits.kafkaClientMetadataAgeMs)
      : 0;
    return (services.readReplicas?.followers() ?? []).filter(
      (follower) =>
        this.#matches(follower) &&
        follower.servingMs >= servingMsMin &&
        services.addressOf(follower.name) !== undefined,
    );
  }

  /** Keeps the brokers that Metadata lists as replicas of the partition. Clients do not follow a redirect to others. */
  #listed({ topicId, partition }: PartitionReader, ids: number[]): number[] {
    const stated = statedFactors(this.#call.topics.withId(topicId)?.settings ?? {});
    const factor = stated[partition] ?? stated.at(-1);
    if (factor === undefined) return ids;
    if (factor === 1) return [];
    const { replicaNodes } = replicasOf(factor, (this.#brokers ??= this.#call.brokers));
    return ids.filter((id) => replicaNodes.includes(id));
  }

  /** On a follower, replaces the error of a partition with a redirect to the leader. */
  sentBack(response: PartitionResponse): PartitionResponse {
    const isOwn = this.role === "follower" || this.role === "guide";
    if (!isOwn || FINAL_ERRORS.has(response.errorCode)) return response;
    const { state, leaderName } = this.#lease as OwnReadLease;
    if (state === "paused") return { ...response, errorCode: KAFKA_ERROR.none };
    if (leaderName === undefined) return { ...response, errorCode: KAFKA_ERROR.notLeader };
    return { ...response, errorCode: KAFKA_ERROR.none, preferredReadReplica: brokerId(leaderName) };
  }
}

function nextTicket(server: ReadReplicas): number {
  const ticket = tickets.get(server) ?? 0;
  tickets.set(server, ticket + 1);
  return ticket;
}
