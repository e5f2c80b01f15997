import type { Configuration, ConfigurationMember } from "#base";
import type { ReplicaId } from "../entry.ts";

/** A configuration with its replica ids sorted in ascending order. Broadcasts go to the replicas in that order. */
export class SortedConfiguration {
  readonly configuration: Configuration;
  readonly incoming: readonly ReplicaId[];
  readonly outgoing: readonly ReplicaId[];
  /** The union of `incoming` and `outgoing`. Candidates request votes from these replicas. */
  readonly voters: readonly ReplicaId[];
  /** Voters and learners. Leaders replicate to them. */
  readonly all: readonly ReplicaId[];
  readonly #learners: ReadonlySet<ReplicaId>;
  readonly #all: ReadonlySet<ReplicaId>;

  constructor(configuration: Configuration) {
    this.configuration = configuration;
    this.incoming = idsOf(configuration.voters);
    this.outgoing = idsOf(configuration.votersOutgoing);
    this.voters = idsOf(configuration.voters, configuration.votersOutgoing);
    this.all = idsOf(configuration.voters, configuration.votersOutgoing, configuration.learners);
    this.#learners = new Set(idsOf(configuration.learners));
    this.#all = new Set(this.all);
  }

  has(id: ReplicaId): boolean {
    return this.#all.has(id);
  }

  isLearner(id: ReplicaId): boolean {
    return this.#learners.has(id);
  }

  isVoter(id: ReplicaId): boolean {
    return this.has(id) && !this.isLearner(id);
  }

  /** Whether the configuration has a single voter, which is a quorum by itself. */
  get isSole(): boolean {
    return this.incoming.length === 1 && this.outgoing.length === 0;
  }
}

function idsOf(...groups: readonly (readonly ConfigurationMember[])[]): ReplicaId[] {
  const ids = new Set(groups.flatMap((group) => group.map(({ replicaId }) => replicaId)));
  return [...ids].sort((a, b) => a - b);
}
