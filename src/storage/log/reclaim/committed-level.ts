import type { LogParts } from "../parts.ts";

/** Tracks whether a feature level is committed. Only then may background tasks write file formats that require it. */
export class CommittedLevel {
  readonly #deps: Pick<LogParts, "appender" | "committed">;
  readonly #level: number;
  /**
   * The log's last index when `look` first saw the required feature level. Once this index is committed, so is the
   * entry that raised the level.
   */
  #levelIndex: number | undefined;

  constructor(deps: Pick<LogParts, "appender" | "committed">, level: number) {
    this.#deps = deps;
    this.#level = level;
  }

  /**
   * Whether the feature level is committed. Also false while the topic state for readers is ahead of the commit index,
   * which happens when an embedded log exposes entries that no server has committed. These entries can still be
   * truncated, but a merge would make their effects permanent.
   */
  get isReached(): boolean {
    const { appender, committed } = this.#deps;
    this.look();
    const { index } = committed;
    return index >= (this.#levelIndex ?? Infinity) && index <= appender.commitIndex;
  }

  /**
   * Checks whether the appended entries have reached the feature level. The first time they have, it saves the log's
   * last index, and `isReached` waits for that index to be committed. An earlier call saves a lower index, so
   * `isReached` becomes true sooner.
   */
  look(): void {
    const { appender } = this.#deps;
    if (appender.control.featureLevel < this.#level) this.#levelIndex = undefined;
    else this.#levelIndex ??= appender.lastIndex;
  }
}
