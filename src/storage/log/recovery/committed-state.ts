import type { Entry } from "#base";
import type { Appender } from "../appender.ts";
import type { DamagedRange } from "../format/entry.ts";
import type { LogStart } from "../format/log-start.ts";
import type { VisibleStart } from "../read/visible-start.ts";
import { lossesIn } from "../segment/damage.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { CommittedTopics } from "../topics/committed-topics.ts";
import type { AppendedState } from "./appended-state.ts";
import { lastLogStart, topicsBefore } from "./history.ts";

export interface CommittedStateDeps {
  readonly segments: SegmentList;
  readonly appender: Pick<Appender, "commitIndex" | "control" | "lastIndex">;
  readonly appended: AppendedState;
  readonly committed: CommittedTopics;
  readonly start: VisibleStart;
}

/**
 * Rebuilds the state that readers see: the topic table and the log start as of the last committed entry. This state is
 * not persisted, so it is recomputed from the segments at startup and after a repair. At all other times, each commit
 * updates it in memory.
 */
export class CommittedState {
  readonly #deps: CommittedStateDeps;

  constructor(deps: CommittedStateDeps) {
    this.#deps = deps;
  }

  /**
   * Restores the topic table and the log start as of `commitIndex`, at startup. If the replay had to skip damaged
   * entries, returns the first such range.
   */
  async restore(commitIndex: number): Promise<DamagedRange | undefined> {
    const { appender, appended, start } = this.#deps;
    const logStart = await this.logStartAsOf(commitIndex);
    if (logStart !== undefined) start.set(logStart);
    // Opening the log initialized the committed topic table from all appended entries. That is already correct if all
    // of them are committed and none is waiting for a repair.
    const areTopicsExact = commitIndex >= appender.lastIndex && !appended.awaitsRepair;
    return areTopicsExact ? undefined : this.restoreTopics(commitIndex);
  }

  /** The log start after the entry `commitIndex`; undefined if it cannot be read. */
  async logStartAsOf(commitIndex: number): Promise<LogStart | undefined> {
    const { appender, segments } = this.#deps;
    if (commitIndex >= appender.lastIndex) return appender.control.logStart;
    return await lastLogStart(segments, commitIndex);
  }

  /**
   * Rebuilds the committed topic table as of `commitIndex`, and the queue of later entries that will be applied to the
   * table when they commit. Do not append during this call, because the new entries would be missing from that queue.
   *
   * Call this even if the log has no named topics, because a damaged entry may have deleted records of the `default`
   * topic.
   */
  async restoreTopics(commitIndex: number): Promise<DamagedRange | undefined> {
    const { appender, appended, committed, segments } = this.#deps;
    const { lastIndex } = appender;
    if (commitIndex >= lastIndex) {
      const lacked = appended.awaitsRepair ? lossesIn(segments.active)[0] : undefined;
      committed.restore(appended.topics.encode(), lastIndex, lacked);
      return undefined;
    }
    const past = await topicsBefore(segments, commitIndex);
    // No usable `.side` file exists to replay from. Fall back to the topic table as of the last appended entry,
    // although it can reflect uncommitted entries.
    if (past === undefined) {
      committed.restore(appended.topics.encode(), commitIndex, { fromIndex: 0 });
    } else {
      committed.restorePast(past);
    }
    // Damage prevented a full replay, so the committed topic table may be wrong. Once `lastIndex` is committed, replace
    // it with a copy of the topic table as of that entry (`appended.wholeTopics`). That table was built from only the
    // active segment and its `.side` file, so damage in earlier segments does not affect it.
    if (past === undefined || past.lacked) {
      committed.completeFrom(appended.wholeTopics, lastIndex, appender.control);
    }
    // Apply the entries that were committed while the replay was running.
    committed.commit(appender.commitIndex);
    return past?.lacked;
  }

  /**
   * Rebuilds the committed topic table if `restoreTopics` had to skip damaged entries of a sealed segment. `repaired`
   * supplies good copies of those entries, because the repaired file is not installed yet. Appends may run
   * concurrently.
   */
  async completeTopics(repaired: readonly Entry[]): Promise<void> {
    const { committed, segments } = this.#deps;
    if (!committed.awaitsEntries) return;
    const past = await topicsBefore(segments, committed.index, repaired);
    if (past !== undefined) committed.repaired(past);
  }
}
