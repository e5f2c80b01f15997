import { ProglogError } from "#base";
import type { TopicRetention } from "../retention/topic-retention.ts";
import type { Control } from "../format/control-entries.ts";
import type { StateFile } from "../format/state-file.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { isShared, lossesIn } from "../segment/damage.ts";
import { damagedFile } from "../segment/segment-files.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { CommittedTopics } from "../topics/committed-topics.ts";
import type { TopicTable } from "../topics/topic-table.ts";
import { replay } from "./history.ts";

export interface AppendedStateDeps {
  readonly options: ResolvedLogOptions;
  readonly stateFile: Pick<StateFile, "hard">;
  readonly segments: SegmentList;
  /** The topic table as of the last appended entry. This same object is part of `options.state`. */
  readonly topics: TopicTable;
  readonly committed: CommittedTopics;
  readonly topicRetention: Pick<TopicRetention, "forgetFirstNeededIndex">;
}

/**
 * Manages the state that is derived from all appended entries, committed or not, such as the topic and producer tables.
 * It tracks whether damaged entries are missing from that state. Applying an entry cannot be undone, so after a
 * truncation or a repair, the state is rebuilt by replaying the active segment on top of its `.side` file.
 */
export class AppendedState {
  readonly topics: TopicTable;
  readonly #deps: AppendedStateDeps;

  constructor(deps: AppendedStateDeps) {
    this.topics = deps.topics;
    this.#deps = deps;
  }

  /**
   * The topic table, or undefined if it was built without some entries of the active segment because they are damaged.
   *
   * The result is undefined only if the table is marked as incomplete and the active segment is damaged. If the table
   * is complete, the entries were applied before they were damaged. If the active segment is intact, the missing
   * entries are in a sealed segment, and repairing that segment would not change this table.
   */
  get wholeTopics(): TopicTable | undefined {
    const lacksEntries =
      this.topics.isIncomplete && lossesIn(this.#deps.segments.active).length > 0;
    return lacksEntries ? undefined : this.topics;
  }

  /**
   * Whether the replay that built this state skipped damaged entries, which other replicas can still supply. The state
   * must not be persisted until those entries are repaired. If a segment roll wrote it to a `.side` file, later replays
   * would start from that file, and never apply the repaired entries. If a shutdown saved it, the next startup would
   * skip the scan that finds the damage.
   */
  get awaitsRepair(): boolean {
    return this.wholeTopics === undefined && this.isShared;
  }

  /** Whether the log is replicated to other servers. */
  get isShared(): boolean {
    const { stateFile, options } = this.#deps;
    return isShared(stateFile.hard.configuration, options);
  }

  /**
   * Recomputes the state by replaying the active segment. Also discards any truncated entries from `CommittedTopics`.
   */
  async replay(onReplayed: (control: Control) => void): Promise<void> {
    const { segments, options, committed, topicRetention } = this.#deps;
    const { active } = segments;
    const control = await replay(active, options.state);
    if (control === undefined) {
      throw new ProglogError("DATA_LOSS", `${active.path("side")} is damaged`);
    }
    // The replay skipped damaged entries, so the state is wrong. A replica checks only at startup whether it must wait
    // for a repair. Fail here, or the running replica would go on leading or appending with the wrong state.
    if (this.awaitsRepair) {
      const what = "is damaged: restart the server to repair it from the other servers";
      throw damagedFile(active.path("log"), what);
    }
    topicRetention.forgetFirstNeededIndex();
    const last = active.end.index - 1;
    // A log without replicas treats every entry as committed, so a truncation can remove committed entries.
    if (committed.index > last) {
      committed.restore(this.topics.encode(), last);
    } else {
      committed.cut(last + 1);
      if (committed.awaitsEntries) committed.completeFrom(this.wholeTopics, last, control);
    }
    onReplayed(control);
  }
}
