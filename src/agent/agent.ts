import type { ArchiveStatus } from "#base";
import type { Membership } from "#cluster/membership";
import { AgentCommitLog } from "./commit-log.ts";
import type { ClusterCommitLog } from "./commit-log.ts";
import { completeConfig } from "./config/config.ts";
import type { AgentConfig } from "./config/settings.ts";
import {
  joinOthers,
  openListeners,
  openStorage,
  startCluster,
  startMonitoring,
  startServices,
} from "./parts.ts";
import type { AgentOptions } from "./parts.ts";
import { ReleasedReplica } from "./released/replica.ts";
import type { Readiness } from "./status.ts";
import { StopStack } from "./stop-stack.ts";

/** A running server. */
export interface Agent extends AsyncDisposable {
  /** The address for gRPC and HTTP/1.1: `host:port`. */
  readonly rpcAddress: string;
  /** The address of the additional port for HTTP, if any. */
  readonly httpAddress: string | undefined;
  /** The address of the port for clients outside the network, if any. */
  readonly externalAddress: string | undefined;
  /** The address of the port for Kafka's clients, if any. */
  readonly kafkaAddress: string | undefined;
  /** The address by which clients reach that port. */
  readonly advertisedKafka: string | undefined;
  /** The address of the port that `registryListener` has opened. */
  readonly registryAddress?: string | undefined;
  /** The URL of the console, if it is on. */
  readonly consoleUrl: string | undefined;
  /** The address for gossip. */
  readonly gossipAddress: string;
  /** The address of the port for health checks and metrics, if any. */
  readonly healthAddress: string | undefined;
  readonly dataDir: string;
  /** Whether clients should use this server now, or the reason why not, such as a missing leader. */
  readonly readiness: Readiness;
  /** Resolves when the server is ready for the first time. */
  readonly whenReady: Promise<void>;
  /**
   * Resolves when the server begins to stop, because of `close` or because an operator made it leave (`serf leave`).
   * In both cases, `close` waits for the end.
   */
  readonly whenClosing: Promise<void>;
  /** The members that gossip knows, including this server. */
  readonly membership: Membership;
  /** The log, for a program that embeds the server. */
  readonly commitLog: ClusterCommitLog;
  /** The Raft replica of this server: leader, members, and changes of them. */
  readonly replica: ReleasedReplica;
  /** The continuous archive as this server sees it; undefined without the setting `archive`. */
  archiveStatus(): ArchiveStatus | undefined;
  /** Hands the leadership over, rejects new calls, completes running ones, and closes everything. */
  close(): Promise<void>;
}

/**
 * Starts a server, with defaults for missing settings. Rejects with `CONFIGURATION` (a setting is invalid), `LOCKED`
 * (another process has the data directory open), `ADDRESS_IN_USE`, `UNSUPPORTED_FORMAT`, `STORAGE_FAILED` or
 * `DATA_LOSS`. Nothing is left open then.
 */
export async function startAgent(
  settings: Partial<AgentConfig>,
  options: AgentOptions = {},
): Promise<Agent> {
  const config = completeConfig(settings);
  const stops = new StopStack();
  try {
    return await start(config, options, stops);
  } catch (error) {
    await stops.stop();
    throw error;
  }
}

/** Starts the parts in order. Each needs those before it, and they stop in reverse. */
async function start(config: AgentConfig, options: AgentOptions, stops: StopStack): Promise<Agent> {
  const startup = await startMonitoring(config, options, stops);
  const storage = await openStorage(startup);
  const cluster = await startCluster(startup, storage);
  const services = startServices(startup, storage, cluster);
  const listeners = await openListeners(startup, storage, cluster, services);
  const gossip = await joinOthers(startup, storage, cluster, listeners);

  const { status, health } = startup;
  const { rpcAddress, httpAddress, externalAddress, kafkaAddress, consoleUrl } = listeners;
  const whenReady = new Promise<void>((resolve) => {
    status.onChange((isReady) => {
      listeners.setServing(isReady);
      health?.setReady(isReady);
      if (isReady) resolve();
    });
  });
  health?.setStarted();
  status.listening(rpcAddress, httpAddress);
  const whenClosing = new Promise<void>((resolve) => {
    stops.started(() => {
      status.closing();
      resolve();
    });
  });
  const close = (): Promise<void> => stops.stop();
  return {
    rpcAddress,
    httpAddress,
    externalAddress,
    kafkaAddress,
    advertisedKafka: listeners.advertisedKafka,
    registryAddress: listeners.registryAddress,
    consoleUrl,
    gossipAddress: gossip.address,
    healthAddress: health?.address,
    dataDir: config.dataDir,
    commitLog: new AgentCommitLog(services.topics),
    membership: gossip.membership,
    replica: new ReleasedReplica(cluster.replica),
    archiveStatus: storage.archiveStatus,
    whenReady,
    whenClosing,
    get readiness() {
      return status.readiness;
    },
    close,
    [Symbol.asyncDispose]: close,
  };
}
