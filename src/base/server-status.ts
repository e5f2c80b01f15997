/** What a server reports about itself and its cluster: the answer of `GET /v1/status`. */

/** The continuous archive, as the leader's writer sees it. */
export interface ArchiveStatus {
  /** Without credentials. */
  readonly location: string;
  /** `standby`: this server is not the leader. `stopped`: only an operator can resolve `problem`. */
  readonly state: "standby" | "archiving" | "retrying" | "stopped";
  /** The last index that is known to be in the archive; 0 if there is none. */
  readonly archivedIndex: number;
  /** The age of the oldest committed entry that is not archived; 0 if all are; null on a standby. */
  readonly lagMs: number | null;
  /** The last failure; null after a success. */
  readonly problem: string | null;
}

export interface MemberStatus {
  readonly name: string;
  readonly role: "voter" | "learner";
  readonly isLeader: boolean;
  readonly rpcAddress: string;
  /** The committed entries that it lacks, and the time since it was heard from; null without a leader. */
  readonly behindEntries: number | null;
  readonly silentMs: number | null;
}

/** A histogram since the start of the server. Two of them give the quantiles of the time between. */
export interface DurationCounts {
  /** The upper bounds of the buckets. `counts` has one more, for longer durations. */
  readonly boundsMs: readonly number[];
  readonly counts: readonly number[];
}

/** Totals since the start of the server that answers. */
export interface ServerActivity {
  /** Records of clients that were committed in the whole cluster. */
  readonly appendedRecords: number;
  /** What this server has written to its log for them, and for the cluster's own state. */
  readonly appendedBytes: number;
  /** Records that this server has sent to readers. */
  readonly readRecords: number;
  /** Appends that clients sent to this server, until their answers. */
  readonly appendLatency: DurationCounts;
  readonly fsyncTime: DurationCounts;
}

export interface StatusWarning {
  /** Stable, such as `no-leader` or `disk-low`. */
  readonly code: string;
  readonly severity: "warning" | "critical";
  /** What is wrong, and what to do, as sentences. */
  readonly message: string;
  readonly advice: string;
}

export interface ServerStatus {
  readonly clusterName: string;
  readonly clusterId: string;
  /** The server that answers, and its version. */
  readonly server: string;
  readonly version: string;
  /** By its monotonic clock. It falls when the server restarts. */
  readonly uptimeMs: number;
  /** Null if no leader is known. */
  readonly leader: string | null;
  readonly term: number;
  readonly commitIndex: number;
  readonly members: readonly MemberStatus[];
  readonly topics: number;
  readonly partitions: number;
  readonly disk: {
    readonly logBytes: number;
    readonly freeBytes: number;
    /** Appends are rejected below this free space. */
    readonly reserveBytes: number;
  };
  readonly activity: ServerActivity;
  /** The leader's; null without the setting `archive`. */
  readonly archive: ArchiveStatus | null;
  readonly warnings: readonly StatusWarning[];
}

/** What the access list allows a client: the answer of `GET /v1/permissions`. */
export interface ClientPermissions {
  /** Empty if clients have no names. */
  readonly subject: string;
  /** Whether it may read the status. */
  readonly monitor: boolean;
  /** Whether there is any name with which it may create a topic. */
  readonly createTopics: boolean;
  /** For each topic that the request names, in that order. The topics need not exist. */
  readonly topics: readonly {
    readonly topic: string;
    readonly produce: boolean;
    readonly consume: boolean;
    readonly administer: boolean;
    /** Whether it may reset, redrive and delete groups of this topic. */
    readonly changeGroups: boolean;
  }[];
}
