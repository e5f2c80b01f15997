import { labelsBy, membersOf } from "#base";
import type { Observer } from "#base";
import type { Replica } from "#cluster/replica";
import * as replicaLimits from "../../cluster/replica/limits.ts";

const ROLE = labelsBy("role");
const ROLES = ["follower", "preCandidate", "candidate", "leader"] as const;

/** Metrics of the replica: role, leader, members and replication. */
export class ClusterMetrics {
  readonly #replica: Replica;
  readonly #observer: Observer;
  #leader: number;

  constructor(replica: Replica, observer: Observer) {
    this.#replica = replica;
    this.#observer = observer;
    this.#leader = replica.status.leader;
    observer.count("leader_changes_total", 0);
    for (const outcome of ["commit", "abort", "timeout"]) {
      observer.count("transactions_ended_total", 0, { outcome });
    }
    replica.onChange(() => this.#countLeaderChange());
  }

  /** Updates the gauges. */
  collect(): void {
    const { role, leader, commitIndex, lastIndex, configuration, damaged } = this.#replica.status;
    const { voters, learners } = configuration;
    const gauge = this.#observer.gauge.bind(this.#observer);
    for (const each of ROLES) gauge("role", each === role ? 1 : 0, ROLE(each));
    gauge("replicas", voters.length, ROLE("voter"));
    gauge("replicas", learners.length, ROLE("learner"));
    gauge("has_leader", leader === 0 ? 0 : 1);
    gauge("commit_index", commitIndex);
    gauge("last_index", lastIndex);
    gauge("damaged", damaged ? 1 : 0);
    gauge("replication_lag_entries", this.#lagEntries());
    gauge("voters_unheard", this.#votersUnheard());
    this.#replica.appends.reportTables();
  }

  /** Committed entries that the slowest follower lacks. 0 on servers that are not the leader. */
  #lagEntries(): number {
    const { replicaId: ownId, isLeading, members, status } = this.#replica;
    if (!isLeading) return 0;
    const { commitIndex, configuration } = status;
    const lags = membersOf(configuration)
      .filter(({ replicaId }) => replicaId !== ownId)
      .map(({ replicaId }) => commitIndex - (members.matched(replicaId) ?? 0));
    return Math.max(0, ...lags);
  }

  #votersUnheard(): number {
    const { replicaId: ownId, isLeading, members, status } = this.#replica;
    if (!isLeading) return 0;
    const { voters } = status.configuration;
    return voters.filter(
      ({ replicaId }) =>
        replicaId !== ownId && members.missedMs(replicaId) >= replicaLimits.replacedSilentMs,
    ).length;
  }

  #countLeaderChange(): void {
    const { leader } = this.#replica.status;
    if (leader === 0 || leader === this.#leader) return;
    this.#leader = leader;
    this.#observer.count("leader_changes_total");
  }
}
