import type { ServerListings } from "#api/codecs";
import * as limits from "../limits.ts";
import { withFields } from "#base";
import { formatHostPort, type HostPort, parseHostPort } from "./addresses.ts";

/** A server as the cluster lists it. */
export interface ListedServer extends HostPort {
  readonly address: string;
  readonly role: "voter" | "learner";
  readonly rack: string | undefined;
}

/**
 * The client's view of the cluster's servers and leader, built from `GetServers` responses. These can be outdated or
 * wrong. A response from an older term is therefore ignored, as long as the known leader is connected and has not
 * reported that it is no longer the leader.
 */
export class Directory {
  #servers: ReadonlyMap<string, ListedServer> = new Map();
  #leader: string | undefined;
  #term = 0;

  /** Servers by address. Empty until the first response. */
  get servers(): ReadonlyMap<string, ListedServer> {
    return this.#servers;
  }

  /** The leader's address. */
  get leader(): string | undefined {
    return this.#leader;
  }

  /** Processes a response of `GetServers`. */
  learn({ term, servers }: ServerListings, isLeaderReached: boolean): void {
    if (this.#leader !== undefined && isLeaderReached && term < this.#term) return;
    const listed = new Map<string, ListedServer>();
    const leaders: string[] = [];
    for (const { rpcAddress, role, isLeader, rack } of servers.slice(0, limits.clientServersMax)) {
      const where = parseHostPort(rpcAddress);
      if (where === undefined) continue;
      const address = formatHostPort(where);
      listed.set(address, withFields(where, { address, role, rack }));
      if (isLeader) leaders.push(address);
    }
    // A term has at most one leader: a list with two is wrong.
    this.#leader = leaders.length === 1 ? leaders[0] : undefined;
    this.#term = term;
    if (listed.size > 0) this.#servers = listed;
  }

  /** Records a server's denial that it is the leader. Returns true if the directory had it as the leader. */
  refute(address: string): boolean {
    if (address !== this.#leader) return false;
    this.#leader = undefined;
    this.#term = 0;
    return true;
  }
}
