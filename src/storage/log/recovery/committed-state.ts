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
 * Reads the state that is visible to readers from the segments: the topics and the log start after the last committed
 * entry. Neither is stored. Each commit updates them, so they are read only at startup and after a repair.
 */
export class CommittedState {
  readonly #deps: CommittedStateDeps;

  constructor(deps: CommittedStateDeps) {
    this.#deps = deps;
  }

  /** Reads the committed topics and the log start at startup. Returns the first damaged range that was skipped. */
  async restore(commitIndex: number): Promise<DamagedRange | undefined> {
    const { appender, appended, start } = this.#deps;
    const logStart = await this.logStartAsOf(commitIndex);
    if (logStart !== undefined) start.set(logStart);
    // Opening the log has set the committed topics to the appended ones.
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
   * Separates the committed topics from the entries that may still be truncated. Nothing may be appended
   * meanwhile, because the result replaces the list of these entries. A log without topics needs this too,
   * because a skipped entry can be a deletion in `default`.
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
    // Without a readable `.side` file, only the appended topics are known. They can include uncommitted entries.
    if (past === undefined) {
      committed.restore(appended.topics.encode(), commitIndex, { fromIndex: 0 });
    } else {
      committed.restorePast(past);
    }
    // The appended topics begin at the `.side` file of the active segment, so damage before that is
    // not missing from them. They are right for readers as soon as `lastIndex` is committed.
    if (past === undefined || past.lacked) {
      committed.completeFrom(appended.wholeTopics, lastIndex, appender.control);
    }
    // More may have been committed meanwhile.
    committed.commit(appender.commitIndex);
    return past?.lacked;
  }

  /**
   * Reads the topics again if `restoreTopics` has skipped damaged entries of a sealed segment. `repaired`
   * has these entries, which are still damaged on the disk. Appends may continue.
   */
  async completeTopics(repaired: readonly Entry[]): Promise<void> {
    const { committed, segments } = this.#deps;
    if (!committed.awaitsEntries) return;
    const past = await topicsBefore(segments, committed.index, repaired);
    if (past !== undefined) committed.repaired(past);
  }
}
