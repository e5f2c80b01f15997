import type { LogParts } from "../parts.ts";

/** Tells background work whether it may write the files of a feature level. */
export class CommittedLevel {
  readonly #deps: Pick<LogParts, "appender" | "committed">;
  readonly #level: number;
  /** An index at or after the entry that has raised the feature level. */
  #levelIndex: number | undefined;

  constructor(deps: Pick<LogParts, "appender" | "committed">, level: number) {
    this.#deps = deps;
    this.#level = level;
  }

  /**
   * Whether the level is committed. Also false while an embedded log exposes entries that no server has committed: they
   * can still be truncated, and a merge would make them permanent.
   */
  get isReached(): boolean {
    const { appender, committed } = this.#deps;
    this.look();
    const { index } = committed;
    return index >= (this.#levelIndex ?? Infinity) && index <= appender.commitIndex;
  }

  /**
   * Records the last index when the feature level is first seen. `isReached` waits until that index is committed, so an
   * early call makes it true sooner.
   */
  look(): void {
    const { appender } = this.#deps;
    if (appender.control.featureLevel < this.#level) this.#levelIndex = undefined;
    else this.#levelIndex ??= appender.lastIndex;
  }
}
