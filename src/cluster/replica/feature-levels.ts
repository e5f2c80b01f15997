import { PLACEMENT_LEVEL, TOPICS_LEVEL } from "#base";
import type { ConfigurationMember, ProglogError } from "#base";
import type { Log } from "#storage/log";
import { levelRefusal } from "./appends/topic-rules.ts";
import type { OlderServers } from "./appends/topic-rules.ts";

export interface FeatureLevelsDeps {
  readonly log: Log;
  readonly olderServers: OlderServers;
  readonly leader: () => ConfigurationMember | undefined;
}

/** Which features a cluster can use while its servers have different versions. */
export class FeatureLevels {
  readonly #deps: FeatureLevelsDeps;

  constructor(deps: FeatureLevelsDeps) {
    this.#deps = deps;
  }

  /** The feature level of the log. Versions that support only lower ones cannot read it. */
  get current(): number {
    return this.#deps.log.control.featureLevel;
  }

  /** Why the log cannot be raised to a feature level yet; undefined if it can, or has it. */
  refusal(level: number): ProglogError | undefined {
    return levelRefusal(level, this.#deps);
  }

  /** Why this cluster cannot have topics yet; undefined if it can. */
  get topicsRefusal(): ProglogError | undefined {
    return this.refusal(TOPICS_LEVEL);
  }

  /** Whether the leader is known, and has said that it checks `partitionCount` of appends. */
  get isPlacementChecked(): boolean {
    const leader = this.#deps.leader();
    const older = this.#deps.olderServers(PLACEMENT_LEVEL);
    return leader !== undefined && !older.some(({ name }) => name === leader.name);
  }

  /** Whether that also holds for any next leader. */
  get isPlacementAlwaysChecked(): boolean {
    return this.isPlacementChecked && this.#deps.olderServers(PLACEMENT_LEVEL).length === 0;
  }
}
