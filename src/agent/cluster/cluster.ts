import { systemClock } from "#base";
import type {
  ArchiveStatus,
  ClusterStatus,
  ConfigurationMember,
  Observer,
  ProglogError,
  StatusWarning,
} from "#base";
import type { GroupAdmin } from "#groups/admin";
import type { Consumers } from "#groups/consumers/driver";
import type { DataDirectory, EntrySource } from "#storage/log";
import { initialConfiguration } from "#cluster/replica";
import type {
  CompactionOptions,
  Replica,
  ReplicaTiming,
  TotalRetentionOptions,
} from "#cluster/replica";
import type { Gate } from "#server/service";
import { startReplica } from "../data-log.ts";
import type { DataLog } from "../data-log.ts";
import type { AgentPorts } from "../environment.ts";
import { Eraser } from "../erasure/eraser.ts";
import type { ErasedConsumers } from "../erasure/eraser.ts";
import type { ArchiveSearch } from "../erasure/search.ts";
import type { Status } from "../status.ts";
import { AppendDrain } from "./append-drain.ts";
import { Autopilot } from "./autopilot.ts";
import type { AutopilotOptions } from "./autopilot.ts";
import { Bootstrapper } from "./bootstrapper.ts";
import { AgentControl } from "./control.ts";
import { replicasSeen } from "./known-servers.ts";
import type { MembersSeen } from "./known-servers.ts";
import type { PeerSecurity } from "./links.ts";
import { answeringFollowers, handOver } from "./leadership-transfer.ts";
import { Links } from "./links.ts";
import { ClusterMetrics } from "./metrics.ts";
import { PeerAddresses } from "./known-servers.ts";
import { ClusterReadiness } from "./readiness.ts";
import { Reconciler } from "./reconciler.ts";
import { Removals } from "./removals.ts";
import { TopicMetrics } from "./topic-metrics.ts";

/** File in the data directory with the promises of this server about a new cluster. */
const BOOTSTRAP_FILE = "bootstrap.json";

/** The name of the only log. */
export const LOG_NAME = "default";

export interface ClusterOptions {
  /** Number of servers that create a cluster together. 0: this server does not create one. */
  readonly expect: number;
  /** Absent: only an operator removes servers. */
  readonly autopilot?: AutopilotOptions | undefined;
  readonly security: PeerSecurity;
  /** Checks commands that other servers forward for their clients. Undefined without access control. */
  readonly gate?: Gate | undefined;
  readonly status: Pick<Status, "describe" | "stands">;
  /** Repairs the log if no other server can. */
  readonly lastSource?: EntrySource | undefined;
  /** Finds records to erase that only the archive has. */
  readonly archiveSearch?: ArchiveSearch | undefined;
  /** For the answer to `GetStatus`. */
  readonly archiveStatus?: (() => ArchiveStatus | undefined) | undefined;
  readonly observer: Observer;
  readonly onFailure: (error: ProglogError) => void;
  /** This server was removed from its cluster. */
  readonly onRemoved: (error: ProglogError) => void;
  /** How fast old entries are read for a server that is behind. 0: no limit. */
  readonly catchUpBytesPerSecond?: number | undefined;
  /** The size of all segments. 0: no limit. */
  readonly retentionTotalBytes?: number | undefined;
  /** Absent: no rounds. */
  readonly compaction?: CompactionOptions | undefined;
  readonly timing?: Partial<ReplicaTiming> | undefined;
  readonly ports?: AgentPorts | undefined;
}

/** What the cluster needs of both kinds of groups. They start after it, because they read its log. */
interface ManagedGroups {
  readonly admin: GroupAdmin;
  readonly consumers: ErasedConsumers & Pick<Consumers, "delayed">;
  readonly rewrite: TotalRetentionOptions["rewriteGroups"];
}

/** Finds what needs attention on this server. */
interface WarningSource {
  warnings(status: ClusterStatus): Promise<readonly StatusWarning[]>;
}

/** The replica of this server, its connections to other servers, and the changes of the cluster's members. */
export class Cluster {
  readonly replica: Replica;
  readonly links: Links;
  /** Stops appends before this server is removed. */
  readonly appendDrain: AppendDrain;
  readonly #replicaId: number;
  readonly addresses: PeerAddresses;
  /** Answers the commands of operators. */
  readonly control: AgentControl;
  readonly readiness: ClusterReadiness;
  readonly #observer: Observer;
  readonly #metrics: ClusterMetrics;
  readonly #topicMetrics: TopicMetrics;
  readonly #ports: AgentPorts;
  #membership: MembersSeen | undefined;
  #groups: ManagedGroups | undefined;
  #warningSource: WarningSource | undefined;
  readonly #eraser: Eraser;
  #bootstrapper: Bootstrapper | undefined;
  #reconciler: Reconciler | undefined;
  readonly #autopilotOptions: AutopilotOptions | undefined;
  #formerFollowers: readonly ConfigurationMember[] = [];
  #autopilot: Autopilot | undefined;

  private constructor(
    data: DataLog,
    {
      status,
      observer,
      onRemoved,
      autopilot,
      gate,
      archiveSearch,
      archiveStatus,
      ports = {},
    }: ClusterOptions,
    made: Pick<Cluster, "replica" | "links" | "addresses">,
  ) {
    this.replica = made.replica;
    this.links = made.links;
    this.addresses = made.addresses;
    this.#replicaId = data.directory.meta.replicaId;
    this.readiness = new ClusterReadiness(
      made.replica,
      (reason) => status.stands(reason),
      ports.clock,
    );
    this.#observer = observer;
    this.#ports = ports;
    this.#autopilotOptions = autopilot;
    this.appendDrain = new AppendDrain(ports.clock);
    this.#eraser = new Eraser({
      replica: made.replica,
      log: data.log,
      calls: made.links.calls,
      archive: archiveSearch,
      hasShares: gate !== undefined,
      consumers: () => this.#groups?.consumers,
      clock: ports.clock ?? systemClock,
      observer,
    });
    this.control = new AgentControl({
      eraser: this.#eraser,
      appendDrain: this.appendDrain,
      replica: made.replica,
      calls: made.links.calls,
      clusterName: data.directory.meta.clusterName,
      describe: () => status.describe(),
      describePeer: made.addresses.describe,
      membership: () => this.#membership,
      learn: (member) => made.links.links.learn(member),
      groups: () => this.#groups?.admin,
      consumers: () => this.#groups?.consumers,
      archiveStatus,
      warnings: (own) => this.#warningSource?.warnings(own) ?? Promise.resolve([]),
      gate,
      observer,
      clock: ports.clock,
    });
    this.#metrics = new ClusterMetrics(made.replica, observer);
    this.#topicMetrics = new TopicMetrics(() => made.replica.topicTable, observer);
    const removals = new Removals({
      replica: made.replica,
      cut: (replicaId) => made.links.cut(replicaId),
      onRemoved: (error) => {
        this.appendDrain.complete();
        this.control.ownRemoval.told();
        onRemoved(error);
      },
    });
    made.links.begin(made.replica, {
      answered: (member, answer) => {
        removals.answered(member, answer);
        this.#reconciler?.answered(member, answer);
      },
      refuses: (hello) => removals.refuses(hello),
      whenFree: async (join) => (await this.#bootstrapper?.whenFree(join)) ?? false,
    });
  }

  /** An only voter is the leader when this resolves. Other servers are connected as soon as gossip finds them. */
  static async start(data: DataLog, options: ClusterOptions): Promise<Cluster> {
    const { security, status, observer, onFailure, ports = {} } = options;
    const { timing, catchUpBytesPerSecond, retentionTotalBytes, compaction, lastSource } = options;
    const addresses = new PeerAddresses();
    const links = new Links({
      directory: data.directory,
      log: LOG_NAME,
      security,
      addresses,
      observer,
      onFailure,
      ports,
    });
    let cluster: Cluster | undefined;
    const rewriteGroups = (topic: string): Promise<boolean> =>
      cluster === undefined || cluster.#groups === undefined
        ? Promise.resolve(false)
        : cluster.#groups.rewrite(topic);
    try {
      const replica = await startReplica(data, {
        describe: () => status.describe(),
        describePeer: addresses.describe,
        olderServers: (level) => links.below(level),
        peers: links.links,
        timing,
        catchUpBytesPerSecond,
        totalRetention:
          retentionTotalBytes === undefined
            ? undefined
            : { bytesMax: retentionTotalBytes, rewriteGroups },
        compaction,
        lastSource,
        observer,
        clock: ports.clock,
        random: ports.random,
        schedule: ports.schedule,
      });
      cluster = new Cluster(data, options, { replica, links, addresses });
      cluster.#bootstrapper = await cluster.#openBootstrapper(data.directory, options);
      return cluster;
    } catch (error) {
      cluster?.readiness.close();
      await links.close();
      throw error;
    }
  }

  #openBootstrapper(
    directory: DataDirectory,
    { expect, observer, onFailure, ports: { clock, random } = {} }: ClusterOptions,
  ): Promise<Bootstrapper> {
    const { replica, links } = this;
    const { name, replicaId } = directory.meta;
    return Bootstrapper.open({
      own: { name, replicaId },
      expect,
      observer,
      onFailure,
      clock,
      random,
      calls: links.calls,
      seen: () => replicasSeen(this.#membership),
      hasState: () => directory.meta.clusterId !== "" || replica.status.lastIndex > 0,
      store: {
        load: () => directory.readSmallFile(BOOTSTRAP_FILE),
        save: (bytes) => directory.replaceSmallFile(BOOTSTRAP_FILE, bytes),
      },
      adopt: async (proposal) => {
        if (directory.meta.clusterId === "") await links.join(proposal.clusterId);
        await replica.consensus.begin(initialConfiguration(proposal));
      },
    });
  }

  /** Connects the groups with the commands of operators, erasures and retention. */
  manageGroups(groups: ManagedGroups): void {
    this.#groups = groups;
  }

  /** Adds warnings to the answer to `GetStatus`. */
  includeWarningsOf(source: WarningSource): void {
    this.#warningSource = source;
  }

  /** Updates the gauges of the cluster. */
  collect(): void {
    this.#metrics.collect();
    this.#topicMetrics.collect();
    this.replica.compaction.collect();
  }

  /**
   * Connects the replica with gossip, which knows the addresses of the others and new servers. After `lookedFor`, when
   * all seeds have been tried, a server without a cluster may create one.
   */
  begin(membership: MembersSeen, rpcAddress: string, lookedFor: Promise<void>): void {
    const { replica, links } = this;
    const { clock } = this.#ports;
    this.#membership = membership;
    this.addresses.begin(membership, rpcAddress);
    void lookedFor.then(() => this.#bootstrapper?.begin());
    const observer = this.#observer;
    this.#reconciler = new Reconciler({ replica, membership, links, observer, clock });
    const autopilot = this.#autopilotOptions;
    if (autopilot !== undefined) {
      this.#autopilot = new Autopilot({ ...autopilot, replica, membership, observer, clock });
    }
  }

  /** Stops changes of the members, and hands the leadership over. */
  async retire(): Promise<void> {
    await this.#autopilot?.close();
    await this.#bootstrapper?.close();
    await this.#reconciler?.close();
    this.readiness.close();
    if (this.replica.isLeading) this.#formerFollowers = answeringFollowers(this.replica);
    await handOver(this.replica, this.#replicaId, this.#ports.clock);
  }

  /**
   * Completes the calls of the other servers before the port closes. A follower that has not yet heard of the new
   * leader still forwards its appends to this server.
   */
  drainPeers(): Promise<void> {
    return this.links.calls.announceStop(this.#formerFollowers);
  }

  /** Completes running appends, then closes all connections. */
  async close(): Promise<void> {
    await this.#autopilot?.close();
    await this.#bootstrapper?.close();
    await this.#reconciler?.close();
    this.readiness.close();
    const erased = this.#eraser.close();
    await this.replica.close();
    await erased;
    await this.links.close();
  }
}
