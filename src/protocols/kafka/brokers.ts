import { crc32c } from "#base";
import type { ServersInfo } from "#base";

/** Where clients reach a server. */
export interface HostPort {
  readonly host: string;
  readonly port: number;
}

/** A server as Kafka's clients know it. */
export interface Broker extends HostPort {
  readonly nodeId: number;
}

/**
 * The servers with an address for the client's port, and the leader, which leads all partitions. As in Kafka, the
 * others are left out: in the client's network, an address of another network may lead to another cluster.
 */
export interface Brokers {
  readonly list: readonly Broker[];
  /** The ids of all voters, also of those that are left out. */
  readonly voters: readonly number[];
  /** −1 if there is no leader, or if clients cannot reach it. */
  readonly leaderId: number;
  /** The term of the leader, which is the epoch of all partitions. */
  readonly term: number;
  readonly clusterId: string;
}

/**
 * Ids are int32, and Java's clients count down from 2^31−1 for connections of their own, so ours are
 * lower.
 */
const ID_MASK = 0x3fff_ffff;

/**
 * The id of a server, made from its name: a replaced server keeps it. Two servers of a cluster get the
 * same one with a probability of one in a billion.
 */
export function brokerId(name: string): number {
  return crc32c(new TextEncoder().encode(name), 0) & ID_MASK;
}

/** An id that no server has. */
export function absentBrokerId(index: number): number {
  return ID_MASK + 1 + index;
}

export function brokersOf(
  { servers, term, clusterId }: ServersInfo,
  addressOf: (name: string) => HostPort | undefined,
): Brokers {
  const list: Broker[] = [];
  const voters: number[] = [];
  let leaderId = -1;
  for (const { id: name, role, isLeader } of servers) {
    const nodeId = brokerId(name);
    const address = addressOf(name);
    if (role === "voter") voters.push(nodeId);
    if (address === undefined) continue;
    list.push({ nodeId, ...address });
    if (isLeader) leaderId = nodeId;
  }
  return { list, voters, leaderId, term, clusterId };
}
