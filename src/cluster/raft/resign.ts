/**
 * The heartbeats of a leader prevent elections, also while it cannot write or replicate. Such a
 * leader resigns, but only if the other voters can do without it. If they are as slow, or too few,
 * an election would add an outage to the delay.
 */
import type { Core } from "./core.ts";
import * as limits from "./limits.ts";
import { bytesOf } from "./log/raft-log.ts";
import { isQuorumActive } from "./replication.ts";
import type { LeaderState } from "./role.ts";
import { noteAnswer, timeoutTicksOf } from "./timing.ts";

/** Called on each tick, so that appends and acknowledgements pay nothing for the measurement. */
export function watchCommits(core: Core, { commits }: LeaderState): void {
  for (const [id, ticks] of commits.hungTicks) {
    if (ticks > 1) commits.hungTicks.set(id, ticks - 1);
    else commits.hungTicks.delete(id);
  }
  const { committed, lastIndex } = core.log;
  if (committed < commits.timedIndex) {
    commits.timedTicks += 1;
  } else {
    if (commits.timedIndex > commits.measuredIndex) noteAnswer(core, commits.timedTicks);
    commits.measuredIndex = commits.timedIndex;
    commits.timedIndex = lastIndex;
    commits.timedTicks = 0;
  }
  if (committed === lastIndex) {
    commits.stalledTicks = commits.storingTicks = 0;
    return;
  }
  commits.stalledTicks += 1;
  commits.storingTicks = Math.max(commits.storingTicks, core.storageElapsedTicks);
}

/**
 * The other voters have committed what this leader's storage still works on, in a fraction of the
 * time that it has had. The commit index alone would mislead: followers acknowledge a large group of
 * entries in parts, and the leader's storage as a whole.
 */
export function isStorageBehind(core: Core, { commits }: LeaderState): boolean {
  return (
    core.storageStalled &&
    commits.measuredIndex >= core.log.unstable.offset &&
    core.storageElapsedTicks >= limits.resignAfterTimeouts * timeoutTicksOf(core)
  );
}

/**
 * A quorum of other voters answers heartbeats, but acknowledges no entries. Neither the latest
 * commits, nor the leader's own disk, nor the size of the entry explain the wait. The own disk is
 * the only warning when shared storage becomes slow for all voters at once.
 */
export function isCommitStalled(core: Core, role: LeaderState): boolean {
  const { commitTimeoutTicks } = core.settings;
  const { stalledTicks, storingTicks } = role.commits;
  if (commitTimeoutTicks === 0 || stalledTicks < commitTimeoutTicks) return false;
  const next = core.log.slice(core.log.committed + 1, core.log.committed + 2, 0);
  const bytes = typeof next === "string" ? 0 : bytesOf(next);
  const explainedTicks = Math.max(
    limits.resignAfterTimeouts * timeoutTicksOf(core),
    limits.timeoutPerAnswer * storingTicks,
    commitTimeoutTicks * (bytes / limits.commitTimeoutBytes),
  );
  return stalledTicks >= explainedTicks && areOthersQuorum(core, role);
}

/**
 * Large messages to or from this leader do not arrive. In the first case, its log has nothing that
 * could stall. In the second, one slow write or commit can explain a stall for a minute, whereas no
 * disk explains a hung connection. One such connection may be the fault of the peer. If no quorum is
 * left without such peers, the leader is what they have in common.
 */
export function isCutOff(core: Core, role: LeaderState): boolean {
  const { hungTicks } = role.commits;
  if (hungTicks.size === 0) return false;
  return !isQuorumActive(core, role, (id) => hungTicks.has(id)) && areOthersQuorum(core, role);
}

function areOthersQuorum(core: Core, role: LeaderState): boolean {
  return isQuorumActive(core, role, (id) => id === core.id);
}
