import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client, ClientTls, ServerListing } from "../../../src/clients/node/index.ts";
import { AgentProcess } from "./agent.ts";
import { freePort } from "./ports.ts";
import type { Front } from "./front.ts";
import type { Network, NetworkHost } from "./netns.ts";

export interface ClusterOptions {
  readonly folder: string;
  readonly count?: number;
  /** Additional command line arguments for every server. */
  readonly flags?: readonly string[];
  /** Additional command line arguments for each single server. */
  readonly ownFlags?: readonly (readonly string[])[];
  /** The compiled command line of another version. Default: that of this checkout. */
  readonly main?: string;
  /** One front for each server, whose address the server announces instead of its own. */
  readonly fronts?: readonly Front[];
  /** Runs each server on its own simulated host with a permanent address. Default: loopback. */
  readonly network?: Network;
  /** Each server has a port for Kafka's clients. */
  readonly hasKafka?: boolean;
  /** Additional environment variables for every server. */
  readonly env?: Readonly<Record<string, string>>;
  /** For the clients of this class, if `flags` turn on TLS. */
  readonly tls?: ClientTls;
}

interface Place {
  readonly name: string;
  readonly dataDir: string;
  readonly host: NetworkHost;
  port: number;
  /** 0: none. */
  kafkaPort: number;
  bindAddr: string;
  server: AgentProcess | undefined;
  main: string | undefined;
  flags: readonly string[];
}

const LOOPBACK: NetworkHost = { address: "127.0.0.1", under: [] };
/** The ports on a simulated host, where no other program listens. */
export const OWN_PORT = 8400;
const OWN_GOSSIP_PORT = 8401;
export const OWN_KAFKA_PORT = 9092;
/** The interval for requests of the leader while there is none. */
const LOOK_MS = 20;
const PATIENCE_MS = 60_000;
/** Enough retries until a lost disk has been restored. */
const PATIENT = { attemptsMax: 1_000, delayMsMin: 10, delayMsMax: 100 };

/** A cluster of servers in their own processes. The first one forms it. */
export class ClusterProcesses implements AsyncDisposable {
  readonly #places: Place[] = [];
  readonly #flags: readonly string[];
  readonly #fronts: readonly Front[];
  readonly #hasKafka: boolean;
  readonly #env: Readonly<Record<string, string>>;
  readonly #tls: ClientTls | undefined;
  /** After the start, a server with an emptied directory must not form another cluster. */
  #isMade = false;

  private constructor({
    flags = [],
    fronts = [],
    network,
    hasKafka = false,
    env = {},
    tls,
  }: ClusterOptions) {
    this.#flags = [...flags, ...flagsOn(network)];
    this.#fronts = fronts;
    this.#hasKafka = hasKafka;
    this.#env = env;
    this.#tls = tls;
  }

  /** Resolves when all servers are voters. */
  static async start(options: ClusterOptions): Promise<ClusterProcesses> {
    const { folder, count = 3, network, main } = options;
    const cluster = new ClusterProcesses(options);
    for (let at = 0; at < count; at++) {
      cluster.addPlace(folder, network ? (network.hosts[at] ?? assert.fail()) : LOOPBACK, main);
      cluster.install(at, main, options.ownFlags?.[at]);
    }
    if (network === undefined) await cluster.move();
    try {
      for (let at = 0; at < count; at++) await cluster.run(at);
      await cluster.untilVoters(count);
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
    return cluster;
  }

  /** Adds a server that `run` can start. On loopback, it has no ports before `move`. */
  addPlace(folder: string, host: NetworkHost, main?: string): void {
    const name = `server-${this.count}`;
    const own = { name, dataDir: join(folder, name), host, main, flags: [], server: undefined };
    const kafkaPort = this.#hasKafka ? OWN_KAFKA_PORT : 0;
    const bindAddr = `${host.address}:${OWN_GOSSIP_PORT}`;
    this.#places.push({ ...own, port: OWN_PORT, kafkaPort, bindAddr });
  }

  /** Forgets the last server, which was removed from the cluster, when it has exited. */
  async removePlace(): Promise<void> {
    await this.server(this.count - 1).ended;
    this.#places.pop();
  }

  get count(): number {
    return this.#places.length;
  }

  /** The address of each server, whether it is running or not. */
  get addresses(): readonly string[] {
    return this.#places.map(({ host, port }) => `${host.address}:${port}`);
  }

  /** The addresses for Kafka's clients, separated by commas. */
  get kafkaAddresses(): string {
    return this.#places.map(({ host, kafkaPort }) => `${host.address}:${kafkaPort}`).join(",");
  }

  /** A client of one server, which does not look for others. */
  only(at: number): Client {
    return connect(`ipv4:${this.addresses[at] ?? ""}`, { retry: PATIENT, tls: this.#tls });
  }

  dataDir(at: number): string {
    return this.#place(at).dataDir;
  }

  server(at: number): AgentProcess {
    const { server } = this.#place(at);
    assert.ok(server !== undefined, `server ${at} runs`);
    return server;
  }

  /** Assigns new addresses to all servers. Only for stopped servers on loopback. */
  async move(): Promise<void> {
    for (const place of this.#places) {
      assert.equal(place.server, undefined);
      assert.equal(place.host, LOOPBACK);
      place.port = await freePort();
      if (this.#hasKafka) place.kafkaPort = await freePort();
      place.bindAddr = `127.0.0.1:${await freePort()}`;
    }
  }

  /** Sets the command line with which a server starts from now on, and its own flags. Default: that of this checkout. */
  install(at: number, main?: string, flags: readonly string[] = []): void {
    Object.assign(this.#place(at), { main, flags });
  }

  /** The command line that `install` has set. Undefined: that of this checkout. */
  mainOf(at: number): string | undefined {
    return this.#place(at).main;
  }

  /** Starts or restarts a server, and waits until it is ready. */
  async run(at: number): Promise<void> {
    const place = this.#place(at);
    const seeds = this.#places.filter((other) => other !== place).map(({ bindAddr }) => bindAddr);
    const { name, dataDir, port, kafkaPort, bindAddr, host, main } = place;
    const { under } = host;
    const join = ["--start-join-addrs", seeds.join(",")];
    const flags = [...this.#flags, ...place.flags, "--node-name", name, ...join];
    if (this.#hasKafka) flags.push("--kafka-port", `${kafkaPort}`);
    if (!this.#isMade) flags.push("--bootstrap");
    const front = this.#fronts[at];
    if (front !== undefined) {
      front.port = port;
      flags.push("--advertise-rpc-addr", front.address);
    }
    place.server = new AgentProcess({
      dataDir,
      port,
      bindAddr,
      flags,
      under,
      main,
      env: this.#env,
    });
    await place.server.ready;
    this.#isMade = true;
  }

  /** Ends a server, and returns its exit code or signal. */
  async end(at: number, signal: NodeJS.Signals): Promise<number | NodeJS.Signals> {
    const place = this.#place(at);
    const server = this.server(at);
    server.signal(signal);
    const how = await server.ended;
    place.server = undefined;
    return how;
  }

  /** Deletes the data directory of a stopped server. */
  wipe(at: number): void {
    assert.equal(this.#place(at).server, undefined);
    rmSync(this.dataDir(at), { recursive: true });
  }

  /** The leader according to a majority of the cluster. */
  async leader(): Promise<number> {
    const end = performance.now() + PATIENCE_MS;
    for (;;) {
      const named = await Promise.all(this.#running().map((at) => this.#leaderOf(at)));
      for (const at of this.#running()) {
        const { name } = this.#place(at);
        if (named.filter((each) => each === name).length * 2 > this.count) return at;
      }
      assert.ok(performance.now() < end, `there is no leader: ${JSON.stringify(named)}`);
      await sleep(LOOK_MS);
    }
  }

  /** Resolves when the leader lists exactly this number of voters. */
  async untilVoters(count: number): Promise<void> {
    const end = performance.now() + PATIENCE_MS;
    for (;;) {
      const servers = await this.#listing(await this.leader());
      const voters = servers.filter(({ role }) => role === "voter");
      if (voters.length === count && servers.length === count) return;
      assert.ok(performance.now() < end, `not ${count} voters: ${JSON.stringify(servers)}`);
      await sleep(LOOK_MS);
    }
  }

  /** Resolves when all running servers have the same records. */
  async untilEven(): Promise<number> {
    const end = performance.now() + PATIENCE_MS;
    for (;;) {
      const marks = await Promise.all(this.#running().map((at) => this.#next(at)));
      const [first = 0] = marks;
      if (marks.every((mark) => mark === first)) return first;
      assert.ok(performance.now() < end, `the servers have different records: ${marks.join(", ")}`);
      await sleep(LOOK_MS);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const running = this.#places.flatMap(({ server }) => (server === undefined ? [] : [server]));
    for (const place of this.#places) place.server = undefined;
    await Promise.all(running.map((server) => server[Symbol.asyncDispose]()));
  }

  #place(at: number): Place {
    const place = this.#places[at];
    assert.ok(place !== undefined, `there is a server ${at}`);
    return place;
  }

  #running(): number[] {
    return [...this.#places.keys()].filter((at) => this.#places[at]?.server !== undefined);
  }

  async #leaderOf(at: number): Promise<string | undefined> {
    const servers = await this.#listing(at);
    return servers.find(({ isLeader }) => isLeader)?.id;
  }

  /** Empty if the server does not answer. */
  async #listing(at: number): Promise<readonly ServerListing[]> {
    await using client = this.only(at);
    try {
      return (await client.servers({ signal: AbortSignal.timeout(2_000) })).servers;
    } catch {
      return [];
    }
  }

  async #next(at: number): Promise<number> {
    await using client = this.only(at);
    return (await client.offsets({ consistency: "stale" })).next;
  }
}

/** Outside of loopback, plaintext must be allowed explicitly. */
function flagsOn(network: Network | undefined): readonly string[] {
  if (network === undefined) return [];
  return ["--insecure", "--gossip-key", randomBytes(32).toString("base64")];
}
