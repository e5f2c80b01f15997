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
 * Appends the entries that remove idle transient producers, on the leader.
 *
 * Safety does not depend on a clock. A producer is removed together with its batches, and its id is never assigned
 * again, so a late retry is rejected. An early expiry only leaves the outcome of that retry unknown.
 *
 * Idle time counts by the wall clock, because the times of batches survive restarts and elections. It also counts in
 * steps of the loop, because a wrong clock may have put those times in the future. Followers count steps too, so that
 * an election loses no progress.
 */
export class ProducerExpiry {
  readonly #deps: ProducerExpiryDeps;
  readonly #loop: BackgroundLoop;
  /**
   * The commit index at each of the last `IDLE_STEPS` steps, oldest first. A step without a known leader clears the
   * list.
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
    // Expire now, because new clients would lose idempotence while waiting for the next steps. Unless the table is
    // full, the time since the last check does not count as idle, because it may be a clock jump or an outage.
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
    // After a clock jump or an outage, every producer looks idle. Pending retries get one interval to arrive.
    await this.#expire(earlier.at(-1) ?? 0, earlier.at(-IDLE_STEPS) ?? 0, clock.now());
    return limits.transientExpiryIntervalMs;
  }

  /**
   * Spares the producers with an entry after `indexMax`. Producers without an entry after `idleIndex` count as idle,
   * whatever the wall clock says.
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
    // Clean up orphaned rows even if no producer is idle: new clients can take over ids so quickly that none stays idle
    // for long.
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
