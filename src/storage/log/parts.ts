import type { Hold } from "./copy/hold.ts";
import type { Control } from "./format/control-entries.ts";
import type { Reader } from "./read/reader.ts";
import type { SegmentList } from "./segment/segment-list.ts";
import type { CommittedTopics } from "./topics/committed-topics.ts";

/** The parts of a log that its cleanup and its copies read. */
export interface LogParts {
  readonly log: {
    readonly control: Control;
    readonly commitIndex: number;
    readonly syncedIndex: number;
    readonly lowestOffset: number;
  };
  readonly segments: SegmentList;
  readonly committed: CommittedTopics;
  readonly reader: Reader;
  readonly hold: Hold;
}
