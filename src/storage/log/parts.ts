import type { Appender } from "./appender.ts";
import type { Hold } from "./segment/hold.ts";
import type { Reader } from "./read/reader.ts";
import type { VisibleStart } from "./read/visible-start.ts";
import type { SegmentList } from "./segment/segment-list.ts";
import type { CommittedTopics } from "./topics/committed-topics.ts";

/** The parts of a log that its cleanup and its copies read. */
export interface LogParts {
  readonly appender: Pick<
    Appender,
    "commitIndex" | "control" | "endSegment" | "lastIndex" | "syncedIndex"
  >;
  readonly start: Pick<VisibleStart, "committedOffset" | "lowestOffset">;
  readonly segments: SegmentList;
  readonly committed: CommittedTopics;
  /** Reads no cold segment. */
  readonly reader: Reader;
  readonly hold: Hold;
}
