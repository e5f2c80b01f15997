import type { ServerCredentials } from "@grpc/grpc-js";
import type { ServerListing } from "#api/codecs";
import { ProglogError } from "#base";
import { FakeLogServer } from "./fake-log-server.ts";

/** Fake servers that report themselves as one cluster with one leader. Their logs are not replicated. */
export class FakeCluster implements AsyncDisposable {
  readonly servers: FakeLogServer[] = [];
  /** The address under which a server is listed, if it differs from its own. */
  readonly listedAt = new Map<FakeLogServer, string>();
  /** Servers that are listed as learners. */
  readonly learners = new Set<FakeLogServer>();
  readonly racks = new Map<FakeLogServer, string>();
  term = 7;
  leader: FakeLogServer | undefined;

  static async start(
    count: number,
    credentials: readonly ServerCredentials[] = [],
  ): Promise<FakeCluster> {
    const cluster = new FakeCluster();
    for (let i = 0; i < count; i++) {
      const server = await FakeLogServer.start(credentials[i]);
      cluster.servers.push(server);
      server.onGetServers = () => ({
        clusterId: "c",
        term: cluster.term,
        servers: cluster.servers.map((one) => cluster.listing(one)),
      });
      const rejectUnlessLeader = (): void => {
        if (server === cluster.leader) return;
        throw new ProglogError("NOT_LEADER", "this server is not the leader", {
          notAppended: true,
        });
      };
      server.onCall = (name) => {
        if (name === "Produce" || name === "CreateProducer") rejectUnlessLeader();
      };
    }
    cluster.leader = cluster.servers[0];
    return cluster;
  }

  get address(): string {
    return this.servers.map(({ address }) => address).join(",");
  }

  /** The number of calls that each server received. */
  calls(method: string): number[] {
    return this.servers.map(({ calls }) => calls.get(method) ?? 0);
  }

  listing(server: FakeLogServer, isLeader: boolean = server === this.leader): ServerListing {
    const rack = this.racks.get(server);
    return {
      id: server.address,
      rpcAddress: this.listedAt.get(server) ?? server.address,
      httpAddress: "",
      isLeader,
      role: this.learners.has(server) ? "learner" : "voter",
      highWatermark: server.next,
      fsyncRelaxed: false,
      ...(rack !== undefined && { rack }),
    };
  }

  elect(leader: FakeLogServer | undefined): void {
    this.leader = leader;
    this.term += 1;
  }

  [Symbol.asyncDispose](): Promise<void> {
    for (const server of this.servers) server.kill();
    return Promise.resolve();
  }
}
