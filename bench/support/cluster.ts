import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../src/clients/node/index.ts";
import type { Client, ClientTls, ServerListing } from "../../src/clients/node/index.ts";
import type { AgentConfig } from "../../src/agent/index.ts";
import { AgentServer } from "./servers.ts";

const LOOK_MS = 20;
const PATIENCE_MS = 30_000;

interface ClusterOptions {
  /** A command that runs the first server's Node. */
  readonly wrapper?: readonly string[] | undefined;
  /** The `proglog/agent` of another version. */
  readonly agentUrl?: string | undefined;
  /** A client's certificate, if the servers require one. */
  readonly tls?: ClientTls | undefined;
}

/** A cluster of complete servers in their own processes, on one machine and one disk. */
export class AgentCluster implements AsyncDisposable {
  readonly servers: readonly AgentServer[];
  readonly #tls: ClientTls | undefined;

  private constructor(servers: readonly AgentServer[], tls: ClientTls | undefined) {
    this.servers = servers;
    this.#tls = tls;
  }

  /** Resolves when all servers are voters. The first one is the leader. */
  static async start(
    directory: string,
    count = 3,
    more: Partial<AgentConfig> | ((at: number) => Partial<AgentConfig>) = {},
    { wrapper, agentUrl, tls }: ClusterOptions = {},
  ): Promise<AgentCluster> {
    const servers: AgentServer[] = [];
    const cluster = new AgentCluster(servers, tls);
    try {
      let startJoinAddrs: readonly string[] = [];
      for (let at = 0; at < count; at++) {
        const nodeName = nameAt(at);
        const bootstrap = at === 0;
        const own = typeof more === "function" ? more(at) : more;
        const settings = { nodeName, bootstrap, startJoinAddrs, ...own };
        const server = await AgentServer.start(
          join(directory, nodeName),
          settings,
          bootstrap ? wrapper : undefined,
          agentUrl,
        );
        servers.push(server);
        startJoinAddrs = [...startJoinAddrs, await server.gossipAddress()];
      }
      await cluster.untilVoters();
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
    return cluster;
  }

  /** All addresses, for a client. */
  get address(): string {
    return this.servers.map(({ address }) => address).join(",");
  }

  /** The processor time of all processes so far. */
  get cpuSeconds(): number {
    return this.servers.reduce((sum, { cpuSeconds }) => sum + cpuSeconds, 0);
  }

  async leader(): Promise<AgentServer> {
    const end = performance.now() + PATIENCE_MS;
    for (;;) {
      const leader = (await this.#listing()).find(({ isLeader }) => isLeader);
      const found = this.servers.find((_, at) => nameAt(at) === leader?.id);
      if (found !== undefined) return found;
      if (performance.now() > end) throw new Error("the cluster has no leader");
      await sleep(LOOK_MS);
    }
  }

  async followers(): Promise<readonly AgentServer[]> {
    const leader = await this.leader();
    return this.servers.filter((server) => server !== leader);
  }

  async untilVoters(): Promise<void> {
    const end = performance.now() + PATIENCE_MS;
    const { length } = this.servers;
    for (;;) {
      const servers = await this.#listing();
      const voters = servers.filter(({ role }) => role === "voter");
      if (voters.length === length && servers.some(({ isLeader }) => isLeader)) return;
      if (performance.now() > end) {
        throw new Error(`${voters.length} of ${length} servers are voters`);
      }
      await sleep(LOOK_MS);
    }
  }

  /** Resolves when all servers have the same records. */
  async untilEven(): Promise<void> {
    const end = performance.now() + PATIENCE_MS;
    const clients = this.servers.map((server) => only(server, this.#tls));
    try {
      for (;;) {
        const ends = await Promise.all(
          clients.map(async (client) => (await client.offsets({ consistency: "stale" })).next),
        );
        if (ends.every((next) => next === ends[0])) return;
        if (performance.now() > end) {
          throw new Error(`the servers have different records: ${ends.join(", ")}`);
        }
        await sleep(LOOK_MS);
      }
    } finally {
      await Promise.all(clients.map((client) => client.close()));
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.servers.map((server) => server[Symbol.asyncDispose]()));
  }

  async #listing(): Promise<readonly ServerListing[]> {
    const [first] = this.servers;
    if (first === undefined) return [];
    await using client = only(first, this.#tls);
    return (await client.servers()).servers;
  }
}

export function nameAt(at: number): string {
  return `server-${at}`;
}

/** A client of one server, which does not look for others. */
export function only({ address }: AgentServer, tls?: ClientTls): Client {
  return connect(`ipv4:${address}`, { tls });
}
