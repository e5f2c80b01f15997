import { setTimeout as sleep } from "node:timers/promises";
import { type Client, ClusterClient, connect } from "../../../src/clients/node/index.ts";
import { LimitedServer } from "./limited-server.ts";

const POLL_MS = 200;

/** Servers under a memory limit that join the first one. */
export class LimitedCluster implements AsyncDisposable {
  readonly servers: LimitedServer[] = [];
  readonly #directory: string;
  readonly #limitMiB: number;
  readonly #flags: string[];

  constructor(directory: string, limitMiB: number, flags: readonly string[]) {
    this.#directory = directory;
    this.#limitMiB = limitMiB;
    this.#flags = [...flags];
  }

  /** Starts three servers, and resolves with a client when they are voters. */
  async start(): Promise<Client> {
    const { gossipAddress } = await this.add("a");
    this.#flags.push(`--start-join-addrs=${gossipAddress}`);
    await this.add("b");
    await this.add("c");
    const client = connect(this.servers.map(({ address }) => address).join(","));
    await this.untilVoters(client);
    return client;
  }

  /** A name that was used before starts on that server's data. */
  async add(name: string, limitMiB = this.#limitMiB): Promise<LimitedServer> {
    const server = await LimitedServer.start(this.#directory, name, limitMiB, this.#flags);
    this.servers.push(server);
    return server;
  }

  async makeLeader({ name, address }: LimitedServer): Promise<void> {
    await using operator = new ClusterClient(address);
    await operator.ask("TransferLeadership", { to: name });
  }

  /** The proof's time limit ends the wait. */
  async untilVoters(client: Client): Promise<void> {
    const countVoters = async (): Promise<number> =>
      (await client.servers()).servers.filter(({ role }) => role === "voter").length;
    while ((await countVoters()) < this.servers.length) await sleep(POLL_MS);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.servers.map((server) => server[Symbol.asyncDispose]()));
  }
}
