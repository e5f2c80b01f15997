import { BackgroundLoop, PRODUCER_EXPIRY_LEVEL, ProglogError } from "#base";
import type { Clock } from "#base";
import type { Appends } from "../appends/appends.ts";
import type { Consensus } from "../consensus/consensus.ts";
import type { FeatureLevels } from "../feature-levels.ts";
import * as limits from "../limits.ts";
import type { ProducerTable } from "./producers.ts";

export interface ProducerExpiryDeps {
  readonly producers: ProducerTable;
  readonly consensus: Pick<Consensus, "commitIndex" | "leader">;
  readonly appends: Pick<Appends, "isLeading" | "propose">;
  readonly levels: Pick<FeatureLevels, "current" | "raise">;
  readonly clock: Clock;
}

const IDLE_STEPS = limits.transientIdleMs / limits.transientExpiryIntervalMs;

/**
 * On the leader, appends the entries that remove idle transient producers.
 *
 * Safety does not depend on a clock. A producer is removed together with its batches, and its id is never assigned
 * again, so a late retry is rejected. If a producer expires too early, its client merely cannot learn whether the
 * retried batch was appended.
 *
 * Idle time is measured in two ways, and either can expire a producer:
 *
 * - By the wall clock, because the append times of batches survive restarts and elections.
 * - By counting steps of the background loop, because a wrong clock may have stored append times that are in the
 *   future. Followers count steps too, so that a new leader does not have to start from zero.
 */
export class ProducerExpiry {
  readonly #deps: ProducerExpiryDeps;
  readonly #loop: BackgroundLoop;
  /**
   * The commit index at each of the last `IDLE_STEPS` runs of `#step`, oldest first. A producer with no entry since the
   * oldest of these has been idle ever since. The list is cleared if `#step` runs while no leader is known.
   */
  #stepIndexes: number[] = [];
  /** The wall time at which `committed` last checked for a crowded table. */
  #checkedAtMs = -Infinity;

  constructor(deps: ProducerExpiryDeps) {
    this.#deps = deps;
    this.#loop = new BackgroundLoop({
      name: "replica.producer-expiry",
      clock: deps.clock,
      step: () => this.#step(),
    });
  }

  /** Call this after each commit. */
  committed(): void {
    const { producers, clock } = this.#deps;
    if (producers.transientSize === 0) return;
    this.#loop.start(limits.transientExpiryIntervalMs);
    const nowMs = clock.now();
    const earlierMs = this.#checkedAtMs;
    if (Math.abs(nowMs - earlierMs) < limits.transientExpiryIntervalMs) return;
    this.#checkedAtMs = nowMs;
    const { usedRatio } = producers.transientUsage;
    if (usedRatio < limits.transientCrowdedRatio) return;
    // Space is running out, so expire now instead of waiting for the background loop: new clients would otherwise have
    // to append without idempotence. Unless the table is full, measure idle time only up to the previous check, because
    // the time since then may be a clock jump or an outage.
    const asOfMs = usedRatio < limits.transientFullRatio ? Math.min(earlierMs, nowMs) : nowMs;
    void this.#loop.run(() => this.#expire(Infinity, 0, asOfMs));
  }

  stop(): void {
    this.#loop.stop();
  }

  async #step(): Promise<number> {
    const { producers, consensus, clock } = this.#deps;
    if (producers.transientSize === 0) return Infinity;
    const earlier = this.#stepIndexes;
    this.#stepIndexes =
      consensus.leader === 0 ? [] : [...earlier, consensus.commitIndex].slice(-IDLE_STEPS);
    // After a clock jump or an outage, every producer looks idle. So expire only producers whose last entry was already
    // committed at the previous step. This gives pending retries one interval to arrive.
    await this.#expire(earlier.at(-1) ?? 0, earlier.at(-IDLE_STEPS) ?? 0, clock.now());
    return limits.transientExpiryIntervalMs;
  }

  /**
   * Proposes an entry that expires the producers that were idle at `asOfMs`. A producer whose last entry is after
   * `indexMax` is always kept. Otherwise, one whose last entry is at or before `idleIndex` expires regardless of the
   * wall clock.
   */
  async #expire(indexMax: number, idleIndex: number, asOfMs: number): Promise<void> {
    const { producers, appends, levels } = this.#deps;
    if (!appends.isLeading) return;
    const needsLevel = levels.current < PRODUCER_EXPIRY_LEVEL;
    if (needsLevel && producers.transientSize < limits.transientLevelSizeMin) return;
    const idleSinceMs = asOfMs - limits.transientIdleMs;
    let throughIndex = 0;
    for (const { lastIndex, usedAtMs = Infinity } of producers.transientUses()) {
      if (lastIndex > indexMax) break;
      if (lastIndex <= idleIndex || usedAtMs <= idleSinceMs) throughIndex = lastIndex;
    }
    // Even if no producer is idle, an expiry entry is needed to remove the rows that replaced producers left behind.
    // New clients can take over ids so quickly that no producer ever stays idle long enough to expire.
    if (throughIndex === 0 && !producers.mayHaveOrphans) return;
    try {
      if (needsLevel && !(await levels.raise(PRODUCER_EXPIRY_LEVEL))) return;
      await appends.propose({ kind: "expiry", throughIndex }, {});
    } catch (error) {
      // The next step tries again, or the next leader does.
      if (!(error instanceof ProglogError)) throw error;
    }
  }
}
