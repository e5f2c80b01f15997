import { membersOf } from "#base";
import type { Configuration, ConfigurationMember } from "#base";
import type { Member } from "#cluster/gossip";

/** The inputs from which a leader chooses the next configuration change. */
export interface ReconcileFacts {
  /** The configuration in effect. */
  readonly configuration: Configuration;
  /** The servers that gossip reports as alive. */
  readonly seen: readonly ConfigurationMember[];
  /** The server has accepted our connection with this name and replica id, and has no cluster yet. */
  readonly isNew: (member: ConfigurationMember) => boolean;
  /** The server has all committed entries, and has confirmed it recently. */
  readonly isCaughtUp: (member: ConfigurationMember) => boolean;
}

/** One change of the configuration. */
export interface ReconcileStep {
  readonly kind: "addLearner" | "promote";
  readonly member: ConfigurationMember;
}

/**
 * Returns the next Raft configuration change towards making all gossip-discovered servers voters. A new server is added
 * as a learner, and is promoted once it has caught up. A server that has lost its disk reappears with the same name and
 * a new replica id. It is added like a new server, and its promotion removes the old replica.
 *
 * No other server is ever removed here, even if it fails or leaves gossip. A failed voter can return with its log and
 * its votes. A server that was removed from the cluster is not added again, because it still has a cluster id and so
 * fails the `isNew` check.
 */
export function nextStep(facts: ReconcileFacts): ReconcileStep | undefined {
  const { configuration, seen, isNew, isCaughtUp } = facts;
  const { votersOutgoing, learners } = configuration;
  // Outgoing voters mean that a joint configuration change is still in progress, so do not start another change.
  if (votersOutgoing.length > 0) return undefined;
  const ready = learners.find(isCaughtUp);
  if (ready !== undefined) return { kind: "promote", member: ready };
  const joined = candidates(configuration, seen).find(isNew);
  return joined && { kind: "addLearner", member: joined };
}

/** The servers that gossip knows and that are not in the configuration, sorted by name. */
export function candidates(
  configuration: Configuration,
  seen: readonly ConfigurationMember[],
): readonly ConfigurationMember[] {
  const known = new Set(membersOf(configuration).map(({ replicaId }) => replicaId));
  return seen
    .filter(({ replicaId }) => !known.has(replicaId))
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

/**
 * Returns a gossip member's Raft identity, read from its tags. Returns undefined if the tags lack the expected role or
 * a valid replica id.
 */
export function replicaOf(
  { name, tags }: Pick<Member, "name" | "tags">,
  named: { readonly role: string; readonly isRole: string; readonly replicaId: string },
): ConfigurationMember | undefined {
  const replicaId = Number(tags[named.replicaId]);
  if (tags[named.role] !== named.isRole || !Number.isSafeInteger(replicaId) || replicaId <= 0) {
    return undefined;
  }
  return { name, replicaId };
}
