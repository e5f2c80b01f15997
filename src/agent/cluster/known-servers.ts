import type { ConfigurationMember } from "#base";
import { replicaOf } from "#cluster/membership";
import type { Membership } from "#cluster/membership";
import type { PeerDescription } from "#cluster/replica";
import type { PeerAddress } from "#cluster/transport";
import { parseAddress } from "../config/values.ts";
import { REPLICA_ROLE, TAG } from "./gossip-tags.ts";

/** The part of `Membership` that lists members. */
export type MembersSeen = Pick<Membership, "name" | "members" | "subscribe">;

/**
 * The current addresses of the other servers. The log stores members only by name, because addresses can change. They
 * come from gossip, or else from DNS names that follow the pattern of this server's own name.
 */
export class PeerAddresses {
  #membership: MembersSeen | undefined;
  #ownName = "";
  #ownAddress = "";

  /** Starts to use gossip. `ownAddress` is the pattern for addresses that gossip does not know. */
  begin(membership: MembersSeen, ownAddress: string): void {
    this.#membership = membership;
    this.#ownName = membership.name;
    this.#ownAddress = ownAddress;
  }

  /** The address to connect to. Throws if it is unknown. */
  addressOf(member: ConfigurationMember): PeerAddress {
    const told = parseAddress(this.#tagsOf(member.name)?.[TAG.rpcAddress] ?? "");
    const address = told ?? this.#guess(member.name);
    if (address === undefined)
      throw new Error(`the address of ${member.name} is unknown: gossip has not reported it`);
    return address;
  }

  /** The description of a server in gossip. */
  describe = ({ name }: ConfigurationMember): PeerDescription | undefined => {
    const tags = this.#tagsOf(name);
    if (tags === undefined) return undefined;
    return {
      rpcAddress: tags[TAG.rpcAddress] ?? "",
      httpAddress: tags[TAG.httpAddress] ?? "",
      fsyncRelaxed: tags[TAG.fsync] === "relaxed",
    };
  };

  /** The address of the named server for clients outside the network. */
  externalOf = (name: string): string | undefined => this.#tagsOf(name)?.[TAG.externalAddress];

  /** The address of the named server for Kafka's clients. */
  kafkaOf = (name: string): string | undefined => this.#tagsOf(name)?.[TAG.kafkaAddress];

  #tagsOf(name: string): Readonly<Record<string, string>> | undefined {
    return this.#membership?.members().find((member) => member.name === name)?.tags;
  }

  /** In a StatefulSet, host names begin with the name of the server and are otherwise the same. */
  #guess(name: string): PeerAddress | undefined {
    const own = parseAddress(this.#ownAddress);
    if (own === undefined) return undefined;
    const isNamed = own.host === this.#ownName || own.host.startsWith(`${this.#ownName}.`);
    if (!isNamed) return undefined;
    return { host: `${name}${own.host.slice(this.#ownName.length)}`, port: own.port };
  }
}

const NAMED = { role: TAG.role, isRole: REPLICA_ROLE, replicaId: TAG.replicaId };

/** The other servers that gossip reports as alive; none before gossip has started. */
export function replicasSeen(membership: MembersSeen | undefined): readonly ConfigurationMember[] {
  if (membership === undefined) return [];
  return membership
    .members()
    .filter(({ status, name }) => status === "alive" && name !== membership.name)
    .map((member) => replicaOf(member, NAMED))
    .filter((replica) => replica !== undefined);
}
