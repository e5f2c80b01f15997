import { silentObserver } from "../base/index.ts";
import type { ArchiveStatus, ProglogError } from "../base/index.ts";
import type { Profile } from "../gossip/index.ts";
import { directoryState } from "../log/index.ts";
import type { Disk } from "../log/index.ts";
import type { Membership } from "../membership/index.ts";
import type { Replica, ReplicaTiming } from "../replica/index.ts";
import { Tails } from "../service/index.ts";
import { Archiving, storeOf } from "./archive/archiving.ts";
import { backupsOf } from "./archive/backups.ts";
import { nameRestored, restoreForStart } from "./archive/restore.ts";
import type { StartOptions } from "./archive/restore.ts";
import { Cluster, LOG_NAME } from "./cluster/cluster.ts";
import { openClusterLog } from "./cluster/forwarding.ts";
import { AgentGossip, hadOthers } from "./cluster/gossip.ts";
import { seedRetention } from "./cluster/retention-seed.ts";
import { AgentCommitLog } from "./commit-log.ts";
import type { ClusterCommitLog } from "./commit-log.ts";
import { compactionOptionsOf } from "./compaction.ts";
import { completeConfig } from "./config/config.ts";
import { warnOfFormerDataDir } from "./config/default-data-dir.ts";
import { defaultNodeName } from "./config/settings.ts";
import type { AgentConfig } from "./config/settings.ts";
import { openDataLog } from "./data-log.ts";
import { startGroups } from "./groups.ts";
import { Listeners, HealthListener } from "./listeners.ts";
import type { KafkaListener } from "./listeners.ts";
import { AppendSpans, hearingSyncs, startObservation } from "./observation.ts";
import type { ObservationOptions } from "./observation.ts";
import { ServerReport } from "./report/server-report.ts";
import { Security } from "./security.ts";
import { Status } from "./status.ts";
import type { Readiness } from "./status.ts";
import { StopStack } from "./stop-stack.ts";

export interface AgentOptions extends ObservationOptions {
  /**
   * Called once when this server cannot continue: its disk failed, it was removed from its cluster, or with
   * `archiveRestore`, another server took its archive. After a failed
   * fsync, a retry could report data as durable that is lost, so the process should end immediately, without `close`.
   */
  readonly onFailure?: ((error: ProglogError) => void) | undefined;
  /** Default: the disk of this machine. The data directory is locked only there. */
  readonly disk?: Disk | undefined;
  /** Replaces the usual timing of the replica. */
  readonly timing?: Partial<ReplicaTiming> | undefined;
  /** Timing of gossip, which should be the same on all servers of a cluster. Default: `PROFILES.lan`. */
  readonly gossipProfile?: Profile | undefined;
  /**
   * Gives the port for Kafka's clients another host than that of `bindAddr`. Beyond loopback and without TLS, every
   * client that reaches the port can read and write everything.
   */
  readonly kafkaListener?: KafkaListener | undefined;
  /** Cancels the start, and stops the parts that have started. Has no effect after the start. */
  readonly signal?: AbortSignal | undefined;
}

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
  readonly replica: Replica;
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

/** Reads the certificates before the data directory is created, so that an error in them leaves no files. */
async function checkSecurity(config: AgentConfig): Promise<void> {
  const { clusterName } = config;
  const options = { clusterName, logName: LOG_NAME, observer: silentObserver };
  (await Security.open(config, options)).close();
}

/** Restores an empty data directory if the settings ask for it, and gives a restored one its names. */
async function prepareDirectory(
  config: AgentConfig,
  store: StartOptions["store"] | undefined,
  options: Omit<StartOptions, "store">,
): Promise<void> {
  const state = await directoryState(config.dataDir, options.disk);
  const restores = store && config.archiveRestore && (state === "none" || state === "incomplete");
  if (restores === true) await restoreForStart(config, { store, ...options });
  if (restores === true || state === "unnamed") await nameRestored(config, options);
}

/** Starts the parts in order. Each needs those before it. */
async function start(config: AgentConfig, options: AgentOptions, stops: StopStack): Promise<Agent> {
  const { signal, disk } = options;
  const telemetry = startObservation(config, config.nodeName || defaultNodeName(), options);
  stops.started(() => telemetry.close());
  const { observer, observesCalls } = telemetry;
  if (disk === undefined) warnOfFormerDataDir(config.dataDir, observer);
  const status = new Status(config, options.onFailure);
  signal?.throwIfAborted();

  const onFailure = (error: ProglogError): void => status.failed(error);
  const spans = new AppendSpans();
  let drain = (): Promise<void> => Promise.resolve();
  let collectLag = (): Promise<void> => Promise.resolve();
  let warningsOf: ServerReport["warnings"] = () => Promise.resolve([]);
  let rewriteGroups: (topic: string) => Promise<boolean> = () => Promise.resolve(false);
  const { render } = telemetry;
  // Other gauges are set at once. The lag of many consumer groups takes several turns of the event loop.
  const metrics =
    render &&
    (async (): Promise<string> => {
      await collectLag();
      return render();
    });
  const heard = hearingSyncs(observer, (seconds) => spans.synced(seconds));
  const health = await HealthListener.open(config, {
    observer,
    readiness: () => status.readiness,
    metrics,
  });
  stops.started(() => health?.close() ?? Promise.resolve());
  await checkSecurity(config);
  const store = storeOf(config, options.env ?? process.env, observer);
  await prepareDirectory(config, store, { observer, disk, signal });
  const data = await openDataLog(config, { observer: heard, disk, onFailure, ...startsAs(config) });
  stops.started(() => data.close());
  status.opened(data);
  const archiving = store && new Archiving(config, { store, data, observer, onFailure });
  stops.started(async () => archiving?.close());
  const archiveStatus = (): ArchiveStatus | undefined => archiving?.status;
  signal?.throwIfAborted();

  const { clusterName, name, replicaId } = data.directory.meta;
  const security = await Security.open(config, { clusterName, name, logName: LOG_NAME, observer });
  stops.started(() => {
    security.close();
    return Promise.resolve();
  });
  const cluster = await Cluster.start(data, {
    security,
    gate: security.gate,
    status,
    warnings: (own) => warningsOf(own),
    observer,
    onFailure,
    onRemoved: (error) => {
      status.closing();
      const end = (): void => onFailure(error);
      // Running calls are completed first, as at every other stop.
      drain().then(end, end);
    },
    expect: expectedBy(config),
    autopilot: {
      removeAfterMs: config.autopilotRemoveAfter,
      votersMin: config.autopilotVotersMin,
    },
    catchUpBytesPerSecond: config.catchUpBytesPerSecond,
    totalRetention: {
      bytesMax: config.retentionTotalBytes,
      rewriteGroups: (topic) => rewriteGroups(topic),
    },
    compaction: compactionOptionsOf(config),
    lastSource: archiving?.entries,
    archiveStatus,
    timing: options.timing,
  });
  stops.started(() => cluster.close());
  const { replica } = cluster;
  archiving?.follow(replica);
  let hasServed = false;
  stops.started(async () => (hasServed ? archiving?.finish() : archiving?.close()));
  await seedRetention(replica, config, observer);
  signal?.throwIfAborted();

  const { appendDrain } = cluster;
  const { calls } = cluster.links;
  const topics = openClusterLog({ replica, calls, appendDrain }, observer, {
    trace: (call) => spans.begin(() => call.child("log.append")),
    resumeTrace: (traceparent) =>
      spans.begin(() => telemetry.resumeTrace(traceparent, "log.forwarded")),
    readRefusal: () => cluster.readiness.readRefusal,
  });
  security.gate?.useTopics(topics);
  const tails = new Tails(topics);
  tails.onRead = (records) => observer.count("read_records_total", records);
  cluster.readiness.dismissReads = (error) => tails.dismiss(error);
  const {
    groups,
    work,
    rewrite,
    close: closeGroups,
  } = startGroups(config, cluster, topics, observer);
  stops.started(closeGroups);
  collectLag = () => groups.updateMetrics();
  rewriteGroups = rewrite;
  const report = new ServerReport({
    config,
    version: options.version ?? "",
    status,
    log: data.log,
    cluster,
    read: telemetry.read,
    updateGroups: collectLag,
  });
  warningsOf = (own) => report.warnings(own);
  const listeners = new Listeners(config, {
    status: () => report.status(),
    tails,
    transactions: topics.transactions,
    backups: backupsOf(data, replica),
    name,
    control: cluster.control,
    security,
    peers: cluster.links.protocol,
    externalOf: (name) => cluster.externalOf(name),
    kafkaOf: (name) => cluster.kafkaOf(name),
    kafkaListener: options.kafkaListener,
    groups,
    work,
    observer,
    readiness: () => status.readiness,
    calls: observesCalls ? observer : undefined,
    metrics,
  });
  drain = () => listeners.drain();
  telemetry.onCollect(() => {
    cluster.collect();
    archiving?.collect();
    const gauges = {
      ...status.gauges(replica),
      followers: tails.count,
      connections: listeners.connections,
      appends_in_flight: appendDrain.inFlight,
    };
    for (const [name, value] of Object.entries(gauges)) observer.gauge(name, value);
  });
  stops.started(() => listeners.close());
  await listeners.open();
  const { rpcAddress, httpAddress, externalAddress, kafkaAddress } = listeners;
  signal?.throwIfAborted();

  const addressed = status.advertised(rpcAddress, httpAddress);
  const facts = { name, replicaId, ...addressed, kafkaAddress: listeners.advertisedKafka };
  const gossip = await AgentGossip.start(config, facts, {
    observer,
    onConflictLost: onFailure,
    profile: options.gossipProfile,
    // A failure is reported by the promise of `close`.
    onLeaveAsked: () => void stops.stop().catch(() => undefined),
  });
  stops.started(() => gossip.close());
  signal?.throwIfAborted();
  cluster.begin(gossip.membership, facts.rpcAddress, gossip.firstJoin);
  // A stop begins with the last of these: not ready, hand over the leadership, complete running calls.
  stops.started(() => listeners.drain());
  stops.started(() => cluster.retire());
  stops.started(async () => archiving?.flushBeforeHandOver());

  const whenReady = new Promise<void>((resolve) => {
    status.onChange((isReady) => {
      listeners.setServing(isReady);
      health?.setReady(isReady);
      if (isReady) resolve();
    });
  });
  hasServed = true;
  health?.setStarted();
  status.listening(rpcAddress, httpAddress);
  const whenClosing = new Promise<void>((resolve) => {
    stops.started(() => {
      status.closing();
      resolve();
      return Promise.resolve();
    });
  });
  const close = (): Promise<void> => stops.stop();
  const { dataDir } = config;
  const { membership, address: gossipAddress } = gossip;
  const healthAddress = health?.address;
  const forClients = { rpcAddress, httpAddress, externalAddress, kafkaAddress };
  const inside = { commitLog: new AgentCommitLog(topics), membership, replica, archiveStatus };
  return {
    ...forClients,
    consoleUrl: listeners.consoleUrl,
    gossipAddress,
    healthAddress,
    dataDir,
    ...inside,
    whenReady,
    whenClosing,
    get readiness() {
      return status.readiness;
    },
    close,
    [Symbol.asyncDispose]: close,
  };
}

/**
 * How to open the data directory. A new server with seeds does not create a cluster, because it should join theirs.
 * The server that created the cluster has no seeds, so gossip's memory (`hadOthers`) says whether it has others.
 */
function startsAs({ startJoinAddrs, bootstrapExpect, dataDir }: AgentConfig) {
  const hasOthers = startJoinAddrs.length > 0;
  return {
    hasOthers,
    waitsIfNew: hasOthers || bootstrapExpect > 0,
    hadOthers: (name: string) => hadOthers(dataDir, name),
  };
}

/** How many servers create a cluster together. With `--bootstrap`, this server does so alone. */
function expectedBy({ bootstrap, bootstrapExpect }: AgentConfig): number {
  return bootstrap ? 1 : bootstrapExpect;
}
