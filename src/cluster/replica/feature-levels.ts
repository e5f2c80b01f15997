import { PLACEMENT_LEVEL, TOPICS_LEVEL } from "#base";
import type { ConfigurationMember, ProglogError } from "#base";
import type { Log } from "#storage/log";
import type { Appends } from "./appends/appends.ts";
import { levelRejection } from "./appends/topic-rules.ts";
import type { OlderServer, OlderServers } from "./appends/topic-rules.ts";

export interface FeatureLevelsDeps {
  readonly log: Log;
  readonly appends: Pick<Appends, "isLeading" | "propose">;
  readonly olderServers: OlderServers;
  readonly leader: () => ConfigurationMember | undefined;
}

/** Decides which features a mixed-version cluster can use. */
export class FeatureLevels {
  readonly #deps: FeatureLevelsDeps;
  #wanted = 0;

  constructor(deps: FeatureLevelsDeps) {
    this.#deps = deps;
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

  /** The highest level passed to `raise` since startup. Background work waits while the log is below this level. */
  get wanted(): number {
    return this.#wanted;
  }

  /**
   * Raises the log to a level for background work. That prevents a downgrade to older releases, so call this only when
   * there is such work, and again in each pass. Resolves with true when the level is committed, and with false if this
   * replica does not lead or the level is rejected. Rejects like an append.
   */
  async raise(level: number): Promise<boolean> {
    const { log, appends } = this.#deps;
    this.#wanted = Math.max(this.#wanted, level);
    if (this.current >= level && log.commitIndex >= log.lastIndex) return true;
    if (!appends.isLeading || this.rejection(level) !== undefined) return false;
    // If the log has the level, this appends nothing, and waits for the commit of its entry.
    await appends.propose({ kind: "level", level }, {});
    return true;
  }

  /** Why this cluster cannot have topics yet; undefined if it can. */
  get topicsRejection(): ProglogError | undefined {
    return this.rejection(TOPICS_LEVEL);
  }

  /** Whether the leader is known, and has said that it checks `partitionCount` of appends. */
  get isPlacementChecked(): boolean {
    const leader = this.#deps.leader();
    return leader !== undefined && !this.#withoutPlacement.some(({ name }) => name === leader.name);
  }

  /** Whether every server checks `partitionCount`, so that the check survives a leader change. */
  get isPlacementAlwaysChecked(): boolean {
    return this.isPlacementChecked && this.#withoutPlacement.length === 0;
  }

  /** The placement check stores nothing, so a server that is held back by `feature-level-max` performs it too. */
  get #withoutPlacement(): readonly OlderServer[] {
    return this.#deps.olderServers(PLACEMENT_LEVEL).filter(({ isHolding }) => isHolding !== true);
  }
}
