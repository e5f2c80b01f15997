/**
 * Keeps elections possible while disks or the network are slow.
 *
 * The configured timeout detects a dead leader. Heartbeats need no disk and follow each other
 * without waiting for an answer, so slowness delays them, but does not widen the gaps between them.
 * A follower that hears a leader therefore keeps this timeout, and failover starts as early as ever.
 *
 * Everything else waits for an answer, which needs a round trip and the disk of another voter. So a
 * candidate measures how long votes take, a leader how long commits take, and both stretch their
 * timeout to a multiple of that. Only answers are measured: a dead or partitioned voter stretches
 * nothing. The stretch also widens the random part, which must exceed a round trip to end split votes.
 *
 * The first campaign has no measurement yet, and succeeds without one:
 * - The timer runs backwards while the replica stores its term or vote: no message about them has
 *   left yet, and the other disks may need as long. The replica also ignores pre-votes then, because
 *   its answers would leave together with its vote, and start the next election as this one ends.
 * - A vote that arrives after the timeout still counts (`PRE_CANDIDATE`). It arrives before the
 *   voter's answer to the next pre-vote, so the candidate does not outrun a slow voter.
 *
 * Safety depends on none of this.
 */
import type { Core } from "./core.ts";
import * as limits from "./limits.ts";

/** Records a response time. A slow response takes effect immediately, and decays with each later response. */
export function noteAnswer(core: Core, ticks: number): void {
  if (!core.settings.adaptiveTimeout) return;
  core.answerTicks = Math.max(ticks, Math.floor(core.answerTicks * limits.answerKeptFraction));
}

/** The factor by which the configured election timeout is stretched; 1 while answers are quick. */
export function stretchOf(core: Core): number {
  const wanted = (limits.timeoutPerAnswer * core.answerTicks) / core.settings.electionTimeoutTicks;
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
  return Math.max(timeoutTicksOf(core), Math.min(limits.timeoutPerAnswer * storageTicks, ticksMax));
}

export function isStoringVote({ settings, stored, term, vote }: Core): boolean {
  return settings.adaptiveTimeout && (stored.term !== term || stored.vote !== vote);
}
