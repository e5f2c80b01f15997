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
 * The next step from the current configuration to one with all members. A new server is added as a learner, and a
 * learner that has caught up becomes a voter. A known name with a new replica id is a server that has lost its disk. It
 * is added in the same way, and its promotion removes the old replica.
 *
 * This never removes other servers. A failed voter stays, because it can return with its log and its votes. A server
 * that leaves gossip also stays in the configuration. A server that was removed has a cluster id, so it is not new and
 * is not added again.
 */
export function nextStep(facts: ReconcileFacts): ReconcileStep | undefined {
  const { configuration, seen, isNew, isCaughtUp } = facts;
  const { votersOutgoing, learners } = configuration;
  // Another change is in progress.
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

/** The replica of a gossip member, from its tags. Undefined if the member is not a server of this kind. */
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
