import { isIP } from "node:net";
import type { ConfigurationMember } from "#base";
import type { Member, Tags } from "#cluster/gossip";
import { replicaOf } from "#cluster/membership";
import type { Membership } from "#cluster/membership";
import type { PeerDescription, ServerDescription } from "#cluster/replica";
import { formatIp } from "#cluster/transport";
import type { PeerAddress } from "#cluster/transport";
import type { DataDirectory } from "#storage/log";
import { parseAddress } from "../config/values.ts";
import { REPLICA_ROLE, TAG } from "./gossip-tags.ts";
import type { ClientAddress } from "./gossip-tags.ts";

/** The part of `Membership` that lists members. */
export type MembersSeen = Pick<Membership, "name" | "members" | "subscribe">;

/** The addresses that this server announces. An address is empty if the server has no such port. */
export type OwnAddresses = Pick<ServerDescription, "rpcAddress" | "httpAddress">;

/**
 * The current addresses of this server and of the others. The log stores members only by name, because addresses can
 * change. Addresses come from gossip, or else from DNS names that follow the pattern of this server's own name.
 *
 * The replica needs this object, the ports need the replica, and gossip announces the ports. So this object is created
 * before gossip starts, and knows no addresses until `follow` is called.
 */
export class KnownServers {
  readonly #directory: Pick<DataDirectory, "meta">;
  readonly #fsyncRelaxed: boolean;
  /** The last addresses that gossip has reported for each member, and whether its IP address has ever changed. */
  readonly #seen = new Map<string, { ip: string; rpcAddress: string; hasMoved: boolean }>();
  /** Each member's tags, from its latest event. Requests look them up, and `members()` would decode all of them. */
  readonly #tags = new Map<string, Tags>();
  readonly #addressListeners: ((name: string) => void)[] = [];
  #membership: MembersSeen | undefined;
  #own: OwnAddresses = { rpcAddress: "", httpAddress: "" };

  constructor(directory: Pick<DataDirectory, "meta">, fsyncRelaxed: boolean) {
    this.#directory = directory;
    this.#fsyncRelaxed = fsyncRelaxed;
  }

  /**
   * Subscribes to gossip for the addresses of other servers. `own` is also used to guess the address of a server that
   * gossip has not reported (see `#guess`).
   */
  follow(membership: MembersSeen, own: OwnAddresses): void {
    this.#membership = membership;
    this.#own = own;
    for (const member of membership.members()) this.#note(member);
    membership.subscribe((event) => {
      if (event.kind === "reap") {
        this.#seen.delete(event.member.name);
        this.#tags.delete(event.member.name);
      } else if ("member" in event) {
        this.#note(event.member);
      }
    });
  }

  /** Calls back when gossip reports the first address of a server, or a changed address. */
  onAddress(listener: (name: string) => void): void {
    this.#addressListeners.push(listener);
  }

  describeOwn(): ServerDescription {
    const { clusterId, name: id } = this.#directory.meta;
    const { rpcAddress, httpAddress } = this.#own;
    const rack = this.rackOf(id);
    return { clusterId, id, rpcAddress, httpAddress, fsyncRelaxed: this.#fsyncRelaxed, rack };
  }

  /** The other servers that gossip reports as alive. */
  alive(): readonly ConfigurationMember[] {
    return this.#membership === undefined ? [] : replicasSeen(this.#membership);
  }

  /**
   * Returns the address at which to connect to a member. Throws if it is unknown.
   *
   * After a server restarts, DNS can return its old IP address for minutes. So if the server advertises a host name,
   * the result also includes the IP address that gossip reports. The host name is normally tried first, because it may
   * deliberately route through another network. Once the gossiped IP address has changed, that address is tried first.
   *
   * Either route may reach the wrong server. Its identity is verified by its certificate and its hello message.
   */
  addressOf({ name }: ConfigurationMember): PeerAddress {
    const seen = this.#seen.get(name);
    const address = parseAddress(seen?.rpcAddress ?? "") ?? this.#guess(name);
    if (address === undefined) {
      throw new Error(`the address of ${name} is unknown: gossip has not reported it`);
    }
    const { host, port } = address;
    if (seen === undefined || isIP(host) !== 0 || host === "localhost") return address;
    return seen.hasMoved
      ? { host: seen.ip, port, otherHost: host }
      : { host, port, otherHost: seen.ip };
  }

  /** Describes a server from its gossip tags. */
  describe = ({ name }: ConfigurationMember): PeerDescription | undefined => {
    const tags = this.#tags.get(name);
    if (tags === undefined) return undefined;
    return {
      rpcAddress: tags[TAG.rpcAddress] ?? "",
      httpAddress: tags[TAG.httpAddress] ?? "",
      fsyncRelaxed: tags[TAG.fsync] === "relaxed",
      rack: tags[TAG.rack],
    };
  };

  /** The address that the named server announces; undefined if it has no such port. */
  clientAddressOf = (name: string, kind: ClientAddress): string | undefined =>
    this.#tags.get(name)?.[TAG[kind]];

  /** The rack of the named server, which may be this one; undefined if it has none, or gossip has not reported it. */
  rackOf = (name: string): string | undefined => this.#tags.get(name)?.[TAG.rack];

  #note({ name, address, tags }: Member): void {
    this.#tags.set(name, tags);
    const previous = this.#seen.get(name);
    const ip = formatIp(address.ip);
    const rpcAddress = tags[TAG.rpcAddress] ?? "";
    if (previous?.ip === ip && previous.rpcAddress === rpcAddress) return;
    const hasMoved = previous !== undefined && (previous.hasMoved || previous.ip !== ip);
    this.#seen.set(name, { ip, rpcAddress, hasMoved });
    for (const listener of this.#addressListeners) listener(name);
  }

  /**
   * Guesses a server's address by replacing this server's name in its own address. This works in a StatefulSet, whose
   * host names differ only in the leading server name, such as `proglog-0.proglog` and `proglog-1.proglog`.
   */
  #guess(name: string): PeerAddress | undefined {
    const own = parseAddress(this.#own.rpcAddress);
    if (own === undefined) return undefined;
    const ownName = this.#directory.meta.name;
    const isNamed = own.host === ownName || own.host.startsWith(`${ownName}.`);
    if (!isNamed) return undefined;
    return { host: `${name}${own.host.slice(ownName.length)}`, port: own.port };
  }
}

const NAMED = { role: TAG.role, isRole: REPLICA_ROLE, replicaId: TAG.replicaId };

/** The other servers that gossip reports as alive. */
export function replicasSeen(membership: MembersSeen): readonly ConfigurationMember[] {
  return membership
    .members()
    .filter(({ status, name }) => status === "alive" && name !== membership.name)
    .map((member) => replicaOf(member, NAMED))
    .filter((replica) => replica !== undefined);
}
