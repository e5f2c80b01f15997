import assert from "node:assert/strict";
import { ClusterProcesses, OWN_KAFKA_PORT } from "../../support/cluster.ts";
import { Network } from "../../support/netns.ts";
import { freePort } from "../../support/ports.ts";
import { FetchTap } from "./fetch-tap.ts";

/** The servers by their first role. The consumers that name a rack are in that of `FOLLOWER`. */
export const LEADER = 0;
export const FOLLOWER = 1;
export const THIRD = 2;
export const SERVERS: readonly number[] = [LEADER, FOLLOWER, THIRD];

export const rackOf = (at: number): string => `rack-${at}`;

/** Three servers in their own network namespaces, each with a `FetchTap` as its advertised Kafka address. */
export class FollowerCluster implements AsyncDisposable {
  readonly processes: ClusterProcesses;
  readonly network: Network;
  readonly taps: readonly FetchTap[];

  private constructor(processes: ClusterProcesses, network: Network, taps: readonly FetchTap[]) {
    this.processes = processes;
    this.network = network;
    this.taps = taps;
  }

  /** The servers in `readReplicas` have a rack, and spread reads. */
  static async start(folder: string, readReplicas: readonly number[]): Promise<FollowerCluster> {
    const network = new Network(SERVERS.length);
    const taps: FetchTap[] = [];
    try {
      for (const { address } of network.hosts) {
        taps.push(new FetchTap(await freePort(), address, OWN_KAFKA_PORT));
      }
      await Promise.all(taps.map((tap) => tap.listen()));
      const processes = await ClusterProcesses.start({
        folder,
        network,
        hasKafka: true,
        flags: ["--kafka-group-delay", "0"],
        ownFlags: taps.map(({ address }, at) => [
          ...["--advertise-kafka-addr", address],
          ...(readReplicas.includes(at) ? ["--rack", rackOf(at), "--kafka-spread-reads"] : []),
        ]),
      });
      return new FollowerCluster(processes, network, taps);
    } catch (error) {
      for (const tap of taps) tap.close();
      network[Symbol.dispose]();
      throw error;
    }
  }

  get kafkaAddresses(): string {
    return this.taps.map(({ address }) => address).join();
  }

  async end(at: number, signal: NodeJS.Signals): Promise<void> {
    const tap = this.taps[at] ?? assert.fail();
    if (signal === "SIGKILL") tap.close();
    await this.processes.end(at, signal);
    tap.close();
  }

  async run(at: number): Promise<void> {
    await this.processes.run(at);
    await this.taps[at]?.listen();
  }

  /** The number of followers to which the leader can redirect consumers. */
  async readReplicas(): Promise<number> {
    const address = this.processes.addresses[await this.processes.leader()] ?? "";
    const text = await (await fetch(`http://${address}/metrics`)).text();
    return Number(/^proglog_read_replicas(?:\{.*\})? (\S+)/m.exec(text)?.[1]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const tap of this.taps) tap.close();
    await this.processes[Symbol.asyncDispose]();
    this.network[Symbol.dispose]();
  }
}
