/** Three servers with mutual TLS, of proglog or of Kafka, and the CPU time of their threads. */
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { AgentConfig } from "../../../src/agent/index.ts";
import { KafkaSetup } from "../../peers/kafka.ts";
import type { Launched } from "../../peers/programs.ts";
import { AgentCluster, nameAt } from "../../support/cluster.ts";
import { cpuSeconds, jitSeconds, mainThreadSeconds } from "../../support/processes.ts";
import { unpackRelease } from "../../support/release.ts";
import type { Security } from "../../support/security.ts";
import { metricAt } from "../../support/servers.ts";
import type { AgentServer } from "../../support/servers.ts";

const SERVERS = 3;
const LOOK_MS = 100;
const LEASE_MS_MAX = 30_000;
const FETCHED_BYTES = 'sent_bytes_total{service="kafka",method="Fetch"}';

/** The clients keep both cores busy, which must not cause an election. */
const ELECTION_TIMEOUT_MS = 3_000;
const KAFKA_PATIENCE: readonly string[] = [
  "broker.session.timeout.ms=60000",
  "controller.quorum.fetch.timeout.ms=20000",
];

/** CPU time in seconds since the servers started. */
export interface CpuTimes {
  /** By server, with the leader first. Empty for Kafka, which has no such thread. */
  readonly mainThreads: readonly number[];
  /** All threads of all servers, except for Java's compiler threads. */
  readonly total: number;
}

export interface MeasuredCluster extends AsyncDisposable {
  /** For Kafka clients. */
  readonly addresses: readonly string[];
  cpuTimes(): Promise<CpuTimes>;
}

interface OurOptions {
  /** Runs `RELEASE` instead of this checkout. */
  readonly isRelease?: boolean;
  readonly settingsAt?: (at: number) => Partial<AgentConfig>;
}

/** The first server is the leader. */
export class OurCluster implements MeasuredCluster {
  readonly addresses: readonly string[];
  readonly #cluster: AgentCluster;

  private constructor(cluster: AgentCluster, addresses: readonly string[]) {
    this.#cluster = cluster;
    this.addresses = addresses;
  }

  static async start(
    directory: string,
    security: Security,
    { isRelease = false, settingsAt }: OurOptions = {},
  ): Promise<OurCluster> {
    const folder = mkdtempSync(join(directory, "ours-"));
    const secured: Partial<AgentConfig>[] = [];
    for (let at = 0; at < SERVERS; at++) {
      secured.push(await security.serverSettings("peer", nameAt(at)));
    }
    const cluster = await AgentCluster.start(
      folder,
      SERVERS,
      (at) => ({
        kafkaPort: "auto",
        healthPort: "auto",
        electionTimeout: ELECTION_TIMEOUT_MS,
        scrubBytesPerSecond: 0,
        ...secured[at],
        ...settingsAt?.(at),
      }),
      {
        tls: security.tls,
        agentUrl: isRelease ? unpackRelease(join(folder, "release")) : undefined,
      },
    );
    const addresses = await Promise.all(cluster.servers.map((server) => server.kafkaAddress()));
    return new OurCluster(cluster, addresses);
  }

  async cpuTimes(): Promise<CpuTimes> {
    const { servers } = this.#cluster;
    if ((await metricOf(this.#leader, "leader")) !== 1) {
      throw new Error("the leader has changed");
    }
    const mainThreads = servers.map(({ pid }) => mainThreadSeconds(pid));
    return { mainThreads, total: this.#cluster.cpuSeconds };
  }

  /** Resolves when the leader may send consumers to every follower. */
  async untilFollowersServe(): Promise<void> {
    const endMs = performance.now() + LEASE_MS_MAX;
    while ((await metricOf(this.#leader, "read_replicas")) < SERVERS - 1) {
      if (performance.now() > endMs) throw new Error("the followers have no read leases");
      await sleep(LOOK_MS);
    }
  }

  /** The bytes of all Fetch responses so far, by server. */
  fetchedBytes(): Promise<number[]> {
    return Promise.all(this.#cluster.servers.map((server) => metricOf(server, FETCHED_BYTES)));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#cluster[Symbol.asyncDispose]();
  }

  get #leader(): AgentServer {
    return this.#cluster.servers[0] as AgentServer;
  }
}

async function metricOf(server: AgentServer, name: string): Promise<number> {
  return metricAt(await server.healthAddress(), name);
}

/** Throws `PeerAbsent` without Java or Kafka's jars. */
export async function startKafka(directory: string, security: Security): Promise<MeasuredCluster> {
  const setups = await KafkaSetup.formatCluster(join(directory, "kafka"), SERVERS, [
    ...(await security.brokerSettings()),
    ...KAFKA_PATIENCE,
    `offsets.topic.replication.factor=${SERVERS}`,
    "offsets.topic.num.partitions=12",
  ]);
  const brokers: Launched[] = await Promise.all(setups.map((setup) => setup.start()));
  return {
    addresses: setups.map(({ address }) => address),
    cpuTimes: () => {
      const total = brokers.reduce((sum, { pid }) => sum + cpuSeconds(pid) - jitSeconds(pid), 0);
      return Promise.resolve({ mainThreads: [], total });
    },
    [Symbol.asyncDispose]: async () => {
      await Promise.all(brokers.map((broker) => broker[Symbol.asyncDispose]()));
    },
  };
}
