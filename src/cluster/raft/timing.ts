/**
 * Keeps elections possible while disks or the network are slow.
 *
 * The configured timeout detects a dead leader. Heartbeats need no disk and are sent without waiting for a response, so
 * slowness delays them but does not widen the gaps between them. A follower that hears from a leader therefore keeps
 * the configured timeout, and failover starts as early as usual.
 *
 * Everything else waits for a response, which takes a round trip and a write to another voter's disk. A candidate
 * therefore measures vote latency, a leader measures commit latency, and both stretch their timeout to a multiple of
 * it. Only actual responses are measured, so a dead or partitioned voter has no effect. Stretching also widens the
 * timeout's random part, which must exceed a round trip to resolve split votes.
 *
 * The first campaign has no measurement yet. Two rules let it succeed anyway:
 * - The timer runs backwards while the replica persists its term or vote, because no message about them has been sent
 *   yet, and the other disks may take as long. Meanwhile the replica also ignores pre-votes: its responses would be
 *   sent together with its vote, and would start the next election just as this one completes.
 * - A vote that arrives after the timeout still counts (`PRE_CANDIDATE`). It arrives before the voter's response to the
 *   next pre-vote, so the candidate does not outrun a slow voter.
 *
 * None of this affects safety.
 */
import type { Core } from "./core.ts";
import * as limits from "./limits.ts";

/** Records a response time. A slow response takes effect immediately, and decays with each later response. */
export function noteResponseTime(core: Core, ticks: number): void {
  if (!core.settings.adaptiveTimeout) return;
  core.responseTicks = Math.max(
    ticks,
    Math.floor(core.responseTicks * limits.responseTimeKeptFraction),
  );
}

/** The factor by which the configured election timeout is stretched; 1 while responses are fast. */
export function stretchOf(core: Core): number {
  const wanted =
    (limits.timeoutPerResponseTime * core.responseTicks) / core.settings.electionTimeoutTicks;
  const max = core.role.name === "leader" ? limits.leaderStretchMax : limits.campaignStretchMax;
  return Math.min(Math.max(1, wanted), max);
}

/** The current election timeout, without its random part. */
export function timeoutTicksOf(core: Core): number {
  return Math.ceil(core.settings.electionTimeoutTicks * stretchOf(core));
}

/** Followers measure no response times, so they estimate the length of an election from their own disk latency. */
export function patienceTicksOf(core: Core): number {
  const storageTicks = Math.max(core.storageElapsedTicks, core.lastStorageTicks);
  const ticksMax = limits.leaderStretchMax * core.settings.electionTimeoutTicks;
  return Math.max(
    timeoutTicksOf(core),
    Math.min(limits.timeoutPerResponseTime * storageTicks, ticksMax),
  );
}

export function isStoringVote({ settings, stored, term, vote }: Core): boolean {
  return settings.adaptiveTimeout && (stored.term !== term || stored.vote !== vote);
}
