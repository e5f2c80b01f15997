/**
 * The heartbeats of a leader prevent elections, even while it cannot write or replicate. Such a leader resigns, but
 * only if the other voters form a quorum without it. If they are equally slow, or too few, an election would add an
 * outage to the delay.
 */
import type { Core } from "./core.ts";
import * as limits from "./limits.ts";
import { bytesOf } from "./log/raft-log.ts";
import { isQuorumActive } from "./replication.ts";
import type { LeaderState } from "./role.ts";
import { noteResponseTime, timeoutTicksOf } from "./timing.ts";

/**
 * Measures commit latency and stalls. It runs on each tick, so that appends and acknowledgements pay nothing for the
 * measurement.
 */
export function watchCommits(core: Core, { commits }: LeaderState): void {
  for (const [id, ticks] of commits.hungTicks) {
    if (ticks > 1) commits.hungTicks.set(id, ticks - 1);
    else commits.hungTicks.delete(id);
  }
  const { committed, lastIndex } = core.log;
  if (committed < commits.timedIndex) {
    commits.timedTicks += 1;
  } else {
    if (commits.timedIndex > commits.measuredIndex) noteResponseTime(core, commits.timedTicks);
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
 * Whether the other voters have committed entries that this leader is still writing, in a fraction of the time that its
 * write has taken so far. The commit index alone would mislead: followers acknowledge a large group of entries in
 * parts, whereas the leader's storage acknowledges it as a whole.
 */
export function isStorageBehind(core: Core, { commits }: LeaderState): boolean {
  return (
    core.storageStalled &&
    commits.measuredIndex >= core.log.unstable.offset &&
    core.storageElapsedTicks >= limits.resignAfterTimeouts * timeoutTicksOf(core)
  );
}

/**
 * Whether a quorum of other voters responds to heartbeats but acknowledges no entries, for longer than recent commit
 * latency, the leader's own disk or the entry's size can explain. The leader's disk matters because it is the only
 * indicator when shared storage slows down for all voters simultaneously.
 */
export function isCommitStalled(core: Core, role: LeaderState): boolean {
  const { commitTimeoutTicks } = core.settings;
  const { stalledTicks, storingTicks } = role.commits;
  if (commitTimeoutTicks === 0 || stalledTicks < commitTimeoutTicks) return false;
  const next = core.log.slice(core.log.committed + 1, core.log.committed + 2, 0);
  const bytes = typeof next === "string" ? 0 : bytesOf(next);
  const explainedTicks = Math.max(
    limits.resignAfterTimeouts * timeoutTicksOf(core),
    limits.timeoutPerResponseTime * storingTicks,
    commitTimeoutTicks * (bytes / limits.commitTimeoutBytes),
  );
  return stalledTicks >= explainedTicks && areOthersQuorum(core, role);
}

/**
 * Whether large messages to or from this leader do not arrive. `isCommitStalled` is not enough for either direction. If
 * inbound messages hang, the log has no pending entry that could stall. If outbound messages hang, one slow write or
 * commit can excuse the stall for a minute, whereas a slow disk never explains a hung connection.
 *
 * A single hung connection may be the peer's fault. If no quorum is left without the affected peers, the leader is the
 * common cause.
 */
export function isCutOff(core: Core, role: LeaderState): boolean {
  const { hungTicks } = role.commits;
  if (hungTicks.size === 0) return false;
  return !isQuorumActive(core, role, (id) => hungTicks.has(id)) && areOthersQuorum(core, role);
}

function areOthersQuorum(core: Core, role: LeaderState): boolean {
  return isQuorumActive(core, role, (id) => id === core.id);
}
