import { PLACEMENT_LEVEL, RECEIPTS_LEVEL, TOPICS_LEVEL } from "#base";
import type { ConfigurationMember, Observer, ProglogError } from "#base";
import type { Log } from "#storage/log";
import type { Appends } from "./appends/appends.ts";
import { levelRejection } from "./appends/topic-rules.ts";
import type { OlderServer, OlderServers } from "./appends/topic-rules.ts";

export interface FeatureLevelsDeps {
  readonly log: Log;
  readonly appends: Pick<Appends, "isLeading" | "lastRise" | "propose">;
  readonly olderServers: OlderServers;
  readonly leader: () => ConfigurationMember | undefined;
  readonly observer: Observer;
}

/** Decides which features a mixed-version cluster can use. */
export class FeatureLevels {
  readonly #deps: FeatureLevelsDeps;
  #wanted = 0;
  /** The level that needs no event. It starts at the stored level, so that a restart does not repeat an event. */
  #loggedLevel: number;
  /** A level that may not be committed yet. The entry that raised it is at or before `index`. */
  #pending: { readonly level: number; readonly index: number } | undefined;

  constructor(deps: FeatureLevelsDeps) {
    this.#deps = deps;
    this.#loggedLevel = this.current;
  }

  /** The feature level of the log. Versions that support only lower ones cannot read it. */
  get current(): number {
    return this.#deps.log.control.featureLevel;
  }

  /**
   * The error that prevents raising the log to a feature level; undefined if the level is allowed or already reached.
   */
  rejection(level: number): ProglogError | undefined {
    return levelRejection(level, this.#deps);
  }

  /**
   * The highest feature level that a background task has requested through `raise` since startup. That task cannot do
   * its work until the log reaches this level.
   */
  get wanted(): number {
    return this.#wanted;
  }

  /**
   * Raises the log to a feature level that a background task needs. A higher level prevents a downgrade to older
   * releases, so an idle task must not call this. A task that has work to do should call it each time it runs.
   *
   * Resolves with true once the level is committed, and with false if this replica is not the leader or the level is
   * not allowed. Rejects with the same errors as an append. `reason` names the task in the event `log.level-raised`.
   */
  async raise(level: number, reason?: string): Promise<boolean> {
    const { log, appends } = this.#deps;
    this.#wanted = Math.max(this.#wanted, level);
    if (this.current >= level && log.commitIndex >= log.lastIndex) return true;
    if (!appends.isLeading || this.rejection(level) !== undefined) return false;
    // If an entry has already raised the log to this level, this appends nothing and waits until that entry commits.
    await appends.propose({ kind: "level", level, reason }, {});
    return true;
  }

  /** Call this after each commit. Logs a rise of the level once it is committed, and can no longer be truncated. */
  committed(): void {
    const { log, appends, observer } = this.#deps;
    const level = this.current;
    if (level > this.#loggedLevel) {
      if (this.#pending?.level !== level) this.#pending = { level, index: log.lastIndex };
      if (log.commitIndex < Math.min(this.#pending.index, log.lastIndex)) return;
      const { isLeading, lastRise } = appends;
      const reason = isLeading && lastRise?.level === level ? lastRise.reason : undefined;
      observer.log("info", "log.level-raised", {
        previous_level: this.#loggedLevel,
        feature_level: level,
        ...(reason && { reason }),
      });
    }
    this.#loggedLevel = level;
    this.#pending = undefined;
  }

  /** Why this cluster cannot have topics yet; undefined if it can. */
  get topicsRejection(): ProglogError | undefined {
    return this.rejection(TOPICS_LEVEL);
  }

  /**
   * Whether the current leader is known to check an append's `partitionCount` against the topic's actual partition
   * count.
   */
  get isPlacementChecked(): boolean {
    return this.#leaderSupports(PLACEMENT_LEVEL);
  }

  /** Whether the current leader is known to accept a forwarded append that asks for a receipt. */
  get hasForwardedReceipts(): boolean {
    return this.#leaderSupports(RECEIPTS_LEVEL);
  }

  /** Whether every server checks `partitionCount`, so that the check survives a leader change. */
  get isPlacementAlwaysChecked(): boolean {
    return this.isPlacementChecked && this.#without(PLACEMENT_LEVEL).length === 0;
  }

  #leaderSupports(level: number): boolean {
    const leader = this.#deps.leader();
    return leader !== undefined && !this.#without(level).some(({ name }) => name === leader.name);
  }

  /**
   * The servers that lack a feature that does not affect stored data. Servers that are only held back by
   * `feature-level-max` are excluded, because they still provide it.
   */
  #without(level: number): readonly OlderServer[] {
    return this.#deps.olderServers(level).filter(({ isHolding }) => isHolding !== true);
  }
}
