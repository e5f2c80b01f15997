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

/** The components of a log that are shared by its background tasks and by the code that copies its entries. */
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
 * Describes which records have been removed, and may therefore be left out when entries are rewritten or copied. Only
 * committed removals and topic deletions count, because uncommitted ones may still be truncated.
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
 * Like `removedFor`, but for deciding which entries may be replaced by a skip entry. It uses a more conservative lowest
 * offset for the `default` topic: see `VisibleStart.committedOffset`.
 */
export function skippableFor({ committed, start }: RemovalParts): Removed {
  return {
    topics: committed.table,
    get lowestOffset() {
      return start.committedOffset;
    },
  };
}
