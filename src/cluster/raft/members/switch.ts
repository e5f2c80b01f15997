import type { Configuration } from "#base";
import type { Core } from "../core.ts";
import type { ReplicaId } from "../entry.ts";
import { Progress } from "../progress.ts";
import { respondToConfirmedReads } from "../reads.ts";
import { broadcastAppend, maybeCommit, peersOf, sendAppend } from "../replication.ts";
import type { LeaderState } from "../role.ts";
import { becomeFollower } from "../transitions.ts";
import { SortedConfiguration } from "./membership.ts";

/** Activates a configuration, after its entry was applied or its snapshot accepted. */
export function switchConfiguration(
  core: Core,
  index: number,
  configuration: Configuration,
  fresh: ReadonlySet<ReplicaId>,
): void {
  core.membership = new SortedConfiguration(configuration);
  core.configurationIndex = index;
  core.emit({ kind: "switchedConfiguration", configuration });
  if (core.role.name === "leader") switchLeader(core, core.role, fresh);
}

function switchLeader(core: Core, role: LeaderState, fresh: ReadonlySet<ReplicaId>): void {
  role.progress = new Map(
    core.membership.all.map((id) => {
      const known = fresh.has(id) ? undefined : role.progress.get(id);
      return [id, known ?? newcomer(core)];
    }),
  );
  if (!core.membership.isVoter(core.id)) {
    // Without `stepDownOnRemoval`, a removed leader continues to replicate (thesis 4.2.2).
    if (core.settings.stepDownOnRemoval) becomeFollower(core, core.term, 0);
    return;
  }
  if (maybeCommit(core, role)) {
    broadcastAppend(core, role);
  } else {
    for (const id of peersOf(core, role)) sendAppend(core, role, id, false);
  }
  if (!core.membership.isVoter(role.transferTarget)) role.transferTarget = 0;
  // The smaller quorum may already have confirmed pending reads.
  respondToConfirmedReads(core, role);
}

/**
 * Creates the replication state for a new member. The member starts as active, because otherwise the leader could fail
 * a quorum check before the member has had time to respond.
 */
function newcomer(core: Core): Progress {
  const progress = new Progress(Math.max(core.log.lastIndex, 1), core.settings);
  progress.recentActive = true;
  return progress;
}
