import type { Appender } from "./appender.ts";
import type { SpaceGuard } from "./free-space.ts";
import type { ResolvedLogOptions } from "./options.ts";
import type { BatchFinder } from "./read/batch-finder.ts";
import type { Reader } from "./read/reader.ts";
import type { VisibleStart } from "./read/visible-start.ts";
import type { Hold } from "./segment/hold.ts";
import type { SegmentOwners } from "./segment/owners.ts";
import type { SegmentEditor } from "./segment/segment-editor.ts";
import type { SegmentList } from "./segment/segment-list.ts";
import type { CommittedTopics } from "./topics/committed-topics.ts";
import type { Removed } from "./topics/removed.ts";

/** The parts of a log that its background tasks and its copies share. */
export interface LogParts {
  readonly options: ResolvedLogOptions;
  readonly appender: Appender;
  readonly start: VisibleStart;
  readonly segments: SegmentList;
  readonly owners: SegmentOwners;
  readonly editor: SegmentEditor;
  readonly committed: CommittedTopics;
  readonly space: SpaceGuard;
  readonly hold: Hold;
  /** `reader` and `finder` do not read cold segments, so they never cause a download. */
  readonly reader: Reader;
  readonly finder: BatchFinder;
}

type RemovalParts = Pick<LogParts, "committed" | "start">;

/**
 * The removed records, whose batches a copy may empty. Uncommitted removals and deletions do not count, because they
 * may be truncated.
 */
export function removedFor({ committed, start }: RemovalParts): Removed {
  return {
    topics: committed.table,
    get lowestOffset() {
      return start.lowestOffset;
    },
  };
}

/**
 * The removed records that a skip may replace. `VisibleStart.committedOffset` explains how this differs from
 * `removedFor`.
 */
export function skippableFor({ committed, start }: RemovalParts): Removed {
  return {
    topics: committed.table,
    get lowestOffset() {
      return start.committedOffset;
    },
  };
}
