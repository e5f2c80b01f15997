/** The parts of a server, in the order of their start. Each registers how it stops. */
import { SCHEMAS_LEVEL, silentObserver } from "#base";
import type { ArchiveStatus, ProglogError } from "#base";
import type { Profile } from "#cluster/gossip";
import { directoryState } from "#storage/log";
import type { Disk } from "#storage/log";
import type { ClusterLog, ReplicaTiming } from "#cluster/replica";
import { SchemaRegistry } from "#schemas/registry";
import { Tails } from "#server/service";
import { Archiving, storeOf } from "./archive/archiving.ts";
import { checkNewCluster, hasUnreadablePacks, prepareJoin } from "./archive/join.ts";
import { backupsOf } from "./archive/pack-source.ts";
import { nameRestored, restoreForStart } from "./archive/restore.ts";
import type { StartOptions } from "./archive/restore.ts";
import { checkColdArchive } from "./archive/cold-source-setup.ts";
import { Cluster, LOG_NAME } from "./cluster/cluster.ts";
import { openClusterLog } from "./cluster/forwarding.ts";
import { type AgentGossip, hadOthers, startGossip } from "./cluster/gossip.ts";
import { seedRetention } from "./cluster/retention-seed.ts";
import { compactionOptionsOf } from "./compaction.ts";
import { warnOfFormerDataDir } from "./config/default-data-dir.ts";
import { defaultNodeName } from "./config/settings.ts";
import type { AgentConfig } from "./config/settings.ts";
import { openDataLog } from "./data-log.ts";
import type { DataLog } from "./data-log.ts";
import { archiveSearchOf } from "./erasure/archive-search.ts";
import { startGroups } from "./groups.ts";
import type { AgentGroups } from "./groups.ts";
import { Listeners, HealthListener } from "./listeners.ts";
import type { KafkaListener } from "./listeners.ts";
import { AppendSpans, hearingSyncs, startObservation } from "./observation.ts";
import type { Observation, ObservationOptions } from "./observation.ts";
import { ServerReport } from "./report/server-report.ts";
import { tieringCollector } from "./report/tiering.ts";
import { Security } from "./security.ts";
import { Status } from "./status.ts";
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
  /** Opens a further port on this host, which has only the schema registry. The same warning applies. */
  readonly registryListener?: KafkaListener | undefined;
  /** Cancels the start, and stops the parts that have started. Has no effect after the start. */
  readonly signal?: AbortSignal | undefined;
}

/** What all parts use. */
export interface Startup {
  readonly config: AgentConfig;
  readonly options: AgentOptions;
  readonly stops: StopStack;
  /** Completes the running calls of clients. A removed server does that before it reports its failure. */
  readonly drains: StopStack;
  readonly telemetry: Observation;
  readonly spans: AppendSpans;
  readonly status: Status;
  readonly onFailure: (error: ProglogError) => void;
  readonly health: HealthListener | undefined;
}

/** Logs, metrics and the health port. They come first, because the recovery of a log can take minutes. */
export async function startMonitoring(
  config: AgentConfig,
  options: AgentOptions,
  stops: StopStack,
): Promise<Startup> {
  const telemetry = startObservation(config, config.nodeName || defaultNodeName(), options);
  stops.started(() => telemetry.close());
  const { observer, metrics } = telemetry;
  if (options.disk === undefined) warnOfFormerDataDir(config.dataDir, observer);
  const status = new Status(config, options.onFailure);
  options.signal?.throwIfAborted();

  const health = await HealthListener.open(config, {
    observer,
    readiness: () => status.readiness,
    metrics,
  });
  stops.started(() => health?.close());
  const onFailure = (error: ProglogError): void => status.failed(error);
  const [drains, spans] = [new StopStack(), new AppendSpans()];
  return { config, options, stops, drains, telemetry, spans, status, onFailure, health };
}

/** The data directory, its archive, and the certificates for the name in it. */
export interface Storage {
  readonly data: DataLog;
  readonly store: StartOptions["store"] | undefined;
  readonly archiving: Archiving | undefined;
  readonly archiveStatus: () => ArchiveStatus | undefined;
  readonly security: Security;
}

export async function openStorage(startup: Startup): Promise<Storage> {
  const { config, stops, spans, onFailure } = startup;
  const { signal, disk, env = process.env } = startup.options;
  const { observer } = startup.telemetry;
  await checkSecurity(config);
  const store = storeOf(config, env, observer);
  await prepareDirectory(config, store, { observer, disk, signal });
  const heard = hearingSyncs(observer, (seconds) => spans.synced(seconds));
  const data = await openDataLog(config, { observer: heard, disk, onFailure, ...startsAs(config) });
  stops.started(() => data.close());
  startup.status.opened(data);
  await checkColdArchive(data, store, observer);
  const archiving = store && new Archiving(config, { store, data, observer, onFailure });
  stops.started(() => archiving?.close());
  signal?.throwIfAborted();

  const { clusterName, name } = data.directory.meta;
  const security = await Security.open(config, { clusterName, name, logName: LOG_NAME, observer });
  stops.started(() => security.close());
  startup.health?.acceptNamesOf(security);
  return { data, store, archiving, archiveStatus: () => archiving?.status, security };
}

/** Reads the certificates before the data directory is created, so that an error in them leaves no files. */
async function checkSecurity(config: AgentConfig): Promise<void> {
  const { clusterName } = config;
  const options = { clusterName, logName: LOG_NAME, observer: silentObserver };
  (await Security.open(config, options)).close();
}

/** Fills an empty data directory from the archive if the settings ask for it, and gives a restored one its names. */
async function prepareDirectory(
  config: AgentConfig,
  store: StartOptions["store"] | undefined,
  options: Omit<StartOptions, "store">,
): Promise<void> {
  const state = await directoryState(config.dataDir, options.disk);
  const mayFill = store !== undefined && (state === "none" || state === "incomplete");
  const restores = mayFill && config.archiveRestore;
  if (restores) await restoreForStart(config, { store, ...options });
  const tiers = mayFill && !restores && config.localBytes > 0;
  const waits = mayFill && !restores && startsAs(config).waitsIfNew;
  const joins = waits && (tiers || (await hasUnreadablePacks({ store, ...options })));
  if (tiers && !joins && state === "none") await checkNewCluster({ store, ...options });
  const isPrepared =
    joins && (await prepareJoin(config, { store, ...options }, state === "incomplete"));
  if (restores || isPrepared || state === "unnamed") await nameRestored(config, options);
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

/** The replica of this server. It has no connections to other servers before `joinOthers`. */
export async function startCluster(
  { config, options, stops, drains, telemetry: { observer }, status, onFailure }: Startup,
  { data, store, archiving, archiveStatus, security }: Storage,
): Promise<Cluster> {
  const cluster = await Cluster.start(data, {
    security,
    gate: security.gate,
    status,
    observer,
    onFailure,
    onRemoved: (error) => {
      status.closing();
      const end = (): void => onFailure(error);
      drains.stop().then(end, end);
    },
    expect: config.bootstrap ? 1 : config.bootstrapExpect,
    autopilot: {
      removeAfterMs: config.autopilotRemoveAfter,
      votersMin: config.autopilotVotersMin,
    },
    catchUpBytesPerSecond: config.catchUpBytesPerSecond,
    retentionTotalBytes: config.retentionTotalBytes,
    compaction: compactionOptionsOf(config),
    lastSource: archiving?.entries,
    archiveSearch: store && archiveSearchOf(store, data, archiveStatus),
    archiveStatus,
    timing: options.timing,
  });
  stops.started(() => cluster.close());
  await archiving?.follow(cluster.replica, options.signal);
  stops.started(() => (status.hasServed ? archiving?.finish() : archiving?.close()));
  await seedRetention(cluster.replica, config, observer);
  options.signal?.throwIfAborted();
  return cluster;
}

/** What answers the requests of all protocols. */
export interface Services extends Pick<AgentGroups, "groups" | "work"> {
  readonly topics: ClusterLog;
  readonly tails: Tails;
  readonly report: ServerReport;
  readonly registry: SchemaRegistry;
}

export function startServices(
  { config, options, stops, telemetry, spans, status }: Startup,
  { data, security: { gate } }: Storage,
  cluster: Cluster,
): Services {
  const { observer } = telemetry;
  const { replica, links, appendDrain } = cluster;
  const topics = openClusterLog({ replica, calls: links.calls, appendDrain }, observer, {
    trace: (call) => spans.begin(() => call.child("log.append")),
    resumeTrace: (traceparent) =>
      spans.begin(() => telemetry.resumeTrace(traceparent, "log.forwarded")),
    readRefusal: () => cluster.readiness.readRefusal,
  });
  gate?.useTopics(topics);
  const registry = new SchemaRegistry({
    topics,
    observer,
    latestSettingsOf: (topic) => data.log.topics.named(topic)?.settings,
    levelRefusal: () => replica.levels.refusal(SCHEMAS_LEVEL),
  });
  replica.appends.validator = registry.validator;
  stops.started(() => registry[Symbol.asyncDispose]());
  const tails = new Tails(topics);
  tails.observer = observer;
  tails.decoded = (log, access) => registry.decoded(log, access);
  tails.onRead = (records) => observer.count("read_records_total", records);
  cluster.readiness.dismissReads = (error) => tails.dismiss(error);
  const { groups, work, updateMetrics, close } = startGroups(
    config,
    cluster,
    topics,
    observer,
    gate,
  );
  stops.started(close);
  telemetry.onScrape(updateMetrics);
  const report = new ServerReport({
    config,
    version: options.version ?? "",
    status,
    log: data.log,
    cluster,
    read: telemetry.read,
    reached: () => telemetry.limitLog.recent(),
    updateGroups: updateMetrics,
  });
  cluster.includeWarningsOf(report);
  return { topics, tails, groups, work, report, registry };
}

/** The ports for clients and other servers. */
export async function openListeners(
  { config, options, stops, drains, telemetry, status }: Startup,
  { data, archiving, security }: Storage,
  cluster: Cluster,
  { topics, tails, groups, work, report, registry }: Services,
): Promise<Listeners> {
  const { observer, observesCalls, metrics } = telemetry;
  const listeners = new Listeners(config, {
    status: () => report.status(),
    tails,
    transactions: topics.transactions,
    backups: backupsOf(data, cluster.replica),
    name: data.directory.meta.name,
    control: cluster.control,
    security,
    peers: cluster.links.protocol,
    externalOf: cluster.addresses.externalOf,
    kafkaOf: cluster.addresses.kafkaOf,
    reaches: (server) => cluster.links.reaches(server),
    kafkaListener: options.kafkaListener,
    registryListener: options.registryListener,
    registry,
    groups,
    work,
    observer,
    readiness: () => status.readiness,
    calls: observesCalls ? observer : undefined,
    metrics,
  });
  drains.started(() => listeners.drain());
  telemetry.onCollect(tieringCollector(cluster.replica.log.tiering, observer));
  telemetry.onCollect(() => {
    cluster.collect();
    archiving?.collect();
    const gauges = {
      ...status.gauges(cluster.replica),
      followers: tails.count,
      connections: listeners.connections,
      appends_in_flight: cluster.appendDrain.inFlight,
    };
    for (const [name, value] of Object.entries(gauges)) observer.gauge(name, value);
  });
  stops.started(() => listeners.close());
  stops.started(() => cluster.drainPeers());
  await listeners.open();
  options.signal?.throwIfAborted();
  return listeners;
}

/** Announces the addresses of the listeners by gossip, and lets the replica connect to the servers that gossip finds. */
export async function joinOthers(
  { config, options, stops, telemetry: { observer }, status, onFailure }: Startup,
  { data, archiving }: Storage,
  cluster: Cluster,
  listeners: Listeners,
): Promise<AgentGossip> {
  const { name, replicaId } = data.directory.meta;
  const addressed = status.advertised(listeners.rpcAddress, listeners.httpAddress);
  const facts = { name, replicaId, ...addressed, kafkaAddress: listeners.advertisedKafka };
  const gossip = await startGossip(config, facts, {
    observer,
    onConflictLost: onFailure,
    profile: options.gossipProfile,
    // A failure is reported by the promise of `close`.
    onLeaveAsked: () => void stops.stop().catch(() => undefined),
  });
  stops.started(() => gossip.close());
  options.signal?.throwIfAborted();
  cluster.begin(gossip.membership, facts.rpcAddress, gossip.firstJoin);
  // A stop begins with the last of these: flush the archive, hand over the leadership, complete running calls.
  stops.started(() => listeners.drain());
  stops.started(() => cluster.retire());
  stops.started(() => archiving?.flushBeforeHandOver());
  return gossip;
}
