import { ProglogError, systemClock } from "#base";
import type { Clock, ConfigurationMember } from "#base";
import { changeOrTimeout } from "#cluster/replica";
import type { Replica } from "#cluster/replica";
import * as limits from "../limits.ts";

/**
 * Transfers the leadership before this server ends, which is faster than an election. Voters that have caught up are
 * tried first. Resolves after a bounded time even if no voter takes over.
 */
export async function handOver(
  replica: Replica,
  ownId: number,
  clock: Clock = systemClock,
): Promise<void> {
  for (const { replicaId } of successors(replica, ownId).slice(0, limits.transferAttemptsMax)) {
    if (!replica.isLeading) return;
    try {
      replica.consensus.transferLeadership(replicaId);
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      return;
    }
    await changeOrTimeout(
      replica,
      () => replica.status.leader !== ownId,
      clock,
      limits.transferTimeoutMs,
    );
  }
}

/**
 * Transfers the leadership to `target`, or without one to a voter that has caught up. Tries again until `signal` is
 * aborted, or for `limits.transferMsMax`. Resolves with the new leader, or undefined if no voter took over in time.
 */
export async function transferTo(
  replica: Replica,
  target: number | undefined,
  clock: Clock,
  signal?: AbortSignal,
): Promise<ConfigurationMember | undefined> {
  const { replicaId: ownId, members } = replica;
  if (target === ownId) return replica.leader;
  const another = (): ConfigurationMember | undefined =>
    replica.leader?.replicaId === ownId ? undefined : replica.leader;
  const endMs = clock.monotonic() + limits.transferMsMax;
  let attempts = 0;
  while (another() === undefined && clock.monotonic() < endMs && signal?.aborted !== true) {
    // Appends wait during an attempt. So a silent voter gets none, and one that is behind only the first.
    const ready = successors(replica, ownId)
      .filter(({ replicaId }) => replicaId === (target ?? replicaId))
      .filter(({ replicaId }) => attempts === 0 || members.keepsPace(replicaId));
    const next = replica.isLeading ? ready[attempts % ready.length] : undefined;
    if (next !== undefined) {
      attempts += 1;
      replica.consensus.transferLeadership(next.replicaId);
    }
    const waitMs = next === undefined ? limits.transferPauseMs : limits.transferTimeoutMs;
    await changeOrTimeout(replica, () => another() !== undefined, clock, waitMs);
  }
  return another();
}

/** The other voters that answer. Those that have caught up are first. */
function successors(replica: Replica, ownId: number): readonly ConfigurationMember[] {
  const { members, status } = replica;
  const isBehind = ({ replicaId }: ConfigurationMember): number =>
    members.isCaughtUp(replicaId) ? 0 : 1;
  return status.configuration.voters
    .filter(({ replicaId }) => replicaId !== ownId)
    .filter(({ replicaId }) => members.silentMs(replicaId) < limits.promotedSilentMs)
    .toSorted((a, b) => isBehind(a) - isBehind(b));
}
