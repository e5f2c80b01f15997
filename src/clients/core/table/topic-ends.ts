import { compactedEndOf, tombstoneMsOf, type TopicInfo } from "#base";
import type { TopicEnds } from "./types.ts";

/** `offsets` must be linearizable. `default` has no description. */
export function topicEndsOf(
  offsets: readonly {
    readonly lowest: number;
    readonly next: number;
    readonly lastErasure?: number | undefined;
  }[],
  topicEpoch: number | undefined,
  description: TopicInfo | undefined,
): TopicEnds {
  return {
    starts: offsets.map(({ lowest }) => lowest),
    ends: offsets.map(({ next }) => next),
    compactedTo: description?.partitions.map(compactedEndOf) ?? [],
    lastErasures: offsets.map(({ lastErasure = 0 }) => lastErasure),
    topicEpoch,
    tombstoneMs: tombstoneMsOf(description),
  };
}
