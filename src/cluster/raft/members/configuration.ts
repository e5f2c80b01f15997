/** Membership changes as pure functions on configurations (thesis chapter 4). */
import type { Configuration, ConfigurationMember } from "#base";
import type { ConfigurationChange, ConfigurationOperation, ReplicaId } from "../entry.ts";

export type ConfigurationRejection =
  | "alreadyJoint"
  | "noVotersToJoin"
  | "notJoint"
  | "simpleInJoint"
  | "severalVotersInSimple"
  | "noVotersLeft";

export type ConfigurationResult =
  | {
      readonly kind: "changed";
      readonly configuration: Configuration;
      /**
       * Replicas added or re-added by this change; the leader has no replication state for them.
       */
      readonly fresh: ReadonlySet<ReplicaId>;
    }
  | { readonly kind: "refused"; readonly reason: ConfigurationRejection };

/**
 * The configuration that results from a change. The driver stores it before the core applies it.
 */
export function changeConfiguration(
  configuration: Configuration,
  change: ConfigurationChange,
): ConfigurationResult {
  if (leavesJoint(change)) return leaveJoint(configuration);
  if (change.transition !== "auto" || change.operations.length > 1) {
    return enterJoint(configuration, change.transition !== "explicit", change.operations);
  }
  return simpleChange(configuration, change.operations);
}

/** Whether `change` is the special change without operations that ends joint consensus. */
export function leavesJoint(change: ConfigurationChange): boolean {
  return change.version === 2 && change.transition === "auto" && change.operations.length === 0;
}

export function isJoint(configuration: Configuration): boolean {
  return configuration.votersOutgoing.length > 0;
}

/** Changes at most one voter, so that every old majority overlaps every new one (thesis 4.1). */
export function simpleChange(
  configuration: Configuration,
  operations: readonly ConfigurationOperation[],
): ConfigurationResult {
  if (isJoint(configuration)) return rejected("simpleInJoint");
  const draft = new Draft(configuration);
  draft.apply(operations);
  if (draft.voters.size === 0) return rejected("noVotersLeft");
  const before = new Set(configuration.voters.map(({ replicaId }) => replicaId));
  const added = [...draft.voters.keys()].filter((id) => !before.has(id)).length;
  const removed = [...before].filter((id) => !draft.voters.has(id)).length;
  return added + removed > 1 ? rejected("severalVotersInSimple") : draft.finish(false);
}

/**
 * Enters a joint configuration: decisions then need a majority of the old and of the new voters
 * (thesis 4.3).
 */
export function enterJoint(
  configuration: Configuration,
  autoLeave: boolean,
  operations: readonly ConfigurationOperation[],
): ConfigurationResult {
  if (isJoint(configuration)) return rejected("alreadyJoint");
  if (configuration.voters.length === 0) return rejected("noVotersToJoin");
  const draft = new Draft(configuration);
  draft.outgoing = new Map(draft.voters);
  draft.apply(operations);
  return draft.voters.size === 0 ? rejected("noVotersLeft") : draft.finish(autoLeave);
}

export function leaveJoint(configuration: Configuration): ConfigurationResult {
  if (!isJoint(configuration)) return rejected("notJoint");
  const draft = new Draft(configuration);
  for (const [id, member] of draft.learnersNext) draft.learners.set(id, member);
  draft.learnersNext.clear();
  draft.outgoing.clear();
  return draft.finish(false);
}

function rejected(reason: ConfigurationRejection): ConfigurationResult {
  return { kind: "refused", reason };
}

type Members = Map<ReplicaId, ConfigurationMember>;

function mapOf(members: readonly ConfigurationMember[]): Members {
  return new Map(members.map((member) => [member.replicaId, member]));
}

function listOf(members: Members): ConfigurationMember[] {
  return [...members.values()].sort((a, b) => a.replicaId - b.replicaId);
}

/** A mutable copy of a configuration. */
class Draft {
  readonly voters: Members;
  outgoing: Members;
  readonly learners: Members;
  readonly learnersNext: Members;
  readonly fresh = new Set<ReplicaId>();

  constructor(configuration: Configuration) {
    this.voters = mapOf(configuration.voters);
    this.outgoing = mapOf(configuration.votersOutgoing);
    this.learners = mapOf(configuration.learners);
    this.learnersNext = mapOf(configuration.learnersNext);
  }

  apply(operations: readonly ConfigurationOperation[]): void {
    for (const { kind, member } of operations) {
      if (member.replicaId === 0) continue;
      switch (kind) {
        case "addVoter":
          this.#addVoter(member);
          break;
        case "addLearner":
          this.#addLearner(member);
          break;
        case "remove":
          this.#remove(member.replicaId);
          break;
        case "update":
          this.#update(member);
          break;
      }
    }
  }

  finish(autoLeave: boolean): ConfigurationResult {
    const configuration: Configuration = {
      voters: listOf(this.voters),
      votersOutgoing: listOf(this.outgoing),
      learners: listOf(this.learners),
      learnersNext: listOf(this.learnersNext),
      autoLeave,
    };
    return { kind: "changed", configuration, fresh: this.fresh };
  }

  #has(id: ReplicaId): boolean {
    return this.voters.has(id) || this.outgoing.has(id) || this.learners.has(id);
  }

  #addVoter(member: ConfigurationMember): void {
    const id = member.replicaId;
    if (!this.#has(id)) this.fresh.add(id);
    this.learners.delete(id);
    this.learnersNext.delete(id);
    this.voters.set(id, member);
  }

  #addLearner(member: ConfigurationMember): void {
    const id = member.replicaId;
    if (this.learners.has(id)) return;
    if (!this.#has(id)) this.fresh.add(id);
    this.voters.delete(id);
    // A voter of the outgoing half becomes a learner only when the joint configuration ends.
    if (this.outgoing.has(id)) this.learnersNext.set(id, member);
    else this.learners.set(id, member);
  }

  #remove(id: ReplicaId): void {
    this.voters.delete(id);
    this.learners.delete(id);
    this.learnersNext.delete(id);
    if (!this.#has(id)) this.fresh.delete(id);
  }

  /** Gives a member a new name. */
  #update(member: ConfigurationMember): void {
    for (const group of [this.voters, this.outgoing, this.learners, this.learnersNext]) {
      if (group.has(member.replicaId)) group.set(member.replicaId, member);
    }
  }
}
