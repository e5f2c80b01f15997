import { crc32c } from "#base";
import type { ServersInfo } from "#base";

/** Where clients reach a server. */
export interface HostPort {
  readonly host: string;
  readonly port: number;
}

/** The node id and address under which a server is advertised to Kafka clients. */
export interface Broker extends HostPort {
  readonly nodeId: number;
  readonly rack?: string;
}

/** A server's view of the availability of the other servers. */
export interface Availability {
  /** Whether this server is connected to the named server. */
  readonly isConnected: (name: string) => boolean;
  /** Whether another server is connected and serves clients. A server that is catching up does not. */
  readonly isAvailable: (name: string) => boolean;
  /** Updates the server states that `isAvailable` reports. It waits only briefly for the update. */
  readonly refresh: () => Promise<void>;
  /** Whether this server has had no known leader for longer than an election takes. */
  readonly isCutOff: () => boolean;
}

/**
 * The cluster's brokers and its leader, as all Kafka responses report them. The leader leads every partition. Broker
 * ids are unique.
 *
 * As in Kafka, a server is omitted if it has no address for the listener that the client uses. Another listener's
 * address is no substitute, because on the client's network that address may belong to a different cluster.
 */
export interface Brokers {
  readonly all: readonly Broker[];
  /**
   * The brokers to advertise. As in Kafka, unavailable brokers are omitted, because admin clients query every listed
   * broker for its groups, and franz-go keeps using a coordinator as long as it is listed. There are two exceptions:
   *
   * - A server that knows no leader lists all brokers, because it may be the one that is partitioned.
   * - If the available voters are not a majority, servers that are connected but still catching up stay listed. The
   *   leader needs them for a quorum, so they will be available soon. Clients cache the list for minutes, and a client
   *   that knew only the leader would have no broker left if the leader failed. Java's consumer would then bootstrap
   *   again, which rebalances its group.
   */
  readonly live: readonly Broker[];
  /** The ids of the servers that are down or out of service. Their replicas are not in sync. */
  readonly unavailable: ReadonlySet<number>;
  /** The ids of all voters, including voters that `all` omits. */
  readonly voters: readonly number[];
  /** −1 if there is no leader, or if clients cannot reach it. */
  readonly leaderId: number;
  /** The leader's Raft term, which is reported as the leader epoch of every partition. */
  readonly term: number;
  readonly clusterId: string;
}

/**
 * Keeps broker ids below 2^30. Java clients give their extra connections ids that count down from 2^31−1, and broker
 * ids must not collide with those.
 */
const ID_MASK = 0x3fff_ffff;

/**
 * Derives a broker id from the server's name, so that a replacement server keeps the id. Two names collide with a
 * probability of one in a billion.
 */
export function brokerId(name: string): number {
  return crc32c(new TextEncoder().encode(name), 0) & ID_MASK;
}

/**
 * Returns a placeholder broker id that cannot belong to a real server. Placeholders pad a partition's replica list when
 * the replication factor exceeds the number of voters.
 */
export function absentBrokerId(index: number): number {
  return ID_MASK + 1 + index;
}

interface BrokerSources {
  /** The name of this server. */
  readonly name: string;
  readonly addressOf: (name: string) => HostPort | undefined;
  readonly rackOf?: ((name: string) => string | undefined) | undefined;
  readonly availability?: Availability | undefined;
}

export function brokersOf(
  { servers, term, clusterId }: ServersInfo,
  { name: ownName, addressOf, rackOf, availability }: BrokerSources,
): Brokers {
  // Deduplicate by id: while a replacement server catches up, its name is listed as both a learner and a voter.
  const all = new Map<number, Broker>();
  const voters = new Set<number>();
  const unavailable = new Set<number>();
  const connected = new Set<number>();
  let leaderId = -1;
  for (const { id: name, role, isLeader } of servers) {
    const nodeId = brokerId(name);
    const address = addressOf(name);
    if (role === "voter") voters.add(nodeId);
    if (name !== ownName && availability?.isAvailable(name) === false) unavailable.add(nodeId);
    if (availability?.isConnected(name) === true) connected.add(nodeId);
    if (address === undefined) continue;
    const rack = rackOf?.(name);
    all.set(nodeId, { nodeId, ...address, ...(rack !== undefined && { rack }) });
    if (isLeader) leaderId = nodeId;
  }
  unavailable.delete(leaderId);
  const hasMajority = 2 * [...voters].filter((id) => !unavailable.has(id)).length > voters.size;
  const live = [...all.values()].filter(
    ({ nodeId }) =>
      leaderId === -1 || !unavailable.has(nodeId) || (!hasMajority && connected.has(nodeId)),
  );
  return {
    all: [...all.values()],
    live,
    unavailable,
    voters: [...voters],
    leaderId,
    term,
    clusterId,
  };
}
