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
  /** The table in `options.state`. */
  readonly topics: TopicTable;
  readonly committed: CommittedTopics;
  readonly topicRetention: Pick<TopicRetention, "forgetFirstNeededIndex">;
}

/**
 * Tracks whether the side state after the last appended entry is complete, and recomputes it. Entries cannot be undone
 * one by one, so after a truncation or a repair it is computed from the `.side` file of the active segment and the
 * entries in that segment.
 */
export class AppendedState {
  readonly topics: TopicTable;
  readonly #deps: AppendedStateDeps;

  constructor(deps: AppendedStateDeps) {
    this.topics = deps.topics;
    this.#deps = deps;
  }

  /**
   * The topics, unless they lack entries of the active segment. Both conditions are needed: damage
   * that is found after its entries were applied leaves the topics complete, and once the damage is
   * not in the active segment, no repair changes them.
   */
  get wholeTopics(): TopicTable | undefined {
    const lacksEntries =
      this.topics.isIncomplete && lossesIn(this.#deps.segments.active).length > 0;
    return lacksEntries ? undefined : this.topics;
  }

  /**
   * Whether the state lacks entries that other replicas have. Such a state must not be stored. A new segment would get
   * it as its `.side` file, and each later replay would begin there, after the missing entries. A closing state would
   * let the next start skip the scan that finds the damage.
   */
  get awaitsRepair(): boolean {
    return this.wholeTopics === undefined && this.isShared;
  }

  /** Whether other replicas have the log. */
  get isShared(): boolean {
    const { stateFile, options } = this.#deps;
    return isShared(stateFile.hard.configuration, options);
  }

  /** Computes the state at the end of the active segment, and drops later entries from the committed topics. */
  async replay(onReplayed: (control: Control) => void): Promise<void> {
    const { segments, options, committed, topicRetention } = this.#deps;
    const { active } = segments;
    const control = await replay(active, options.state);
    if (control === undefined) {
      throw new ProglogError("DATA_LOSS", `${active.path("side")} is damaged`);
    }
    // Only startup makes a replica wait for its repair. A running replica would lead or append with a wrong state.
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
