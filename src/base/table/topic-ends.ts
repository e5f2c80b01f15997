import { tombstoneMsOf } from "../compaction/settings.ts";
import { compactedEndOf, type TopicInfo } from "../topic.ts";
import type { TopicEnds } from "./types.ts";

/** `offsets` must be linearizable. `default` has no description. */
export function topicEndsOf(
  offsets: readonly { readonly lowest: number; readonly next: number }[],
  topicEpoch: number | undefined,
  description: TopicInfo | undefined,
): TopicEnds {
  return {
    starts: offsets.map(({ lowest }) => lowest),
    ends: offsets.map(({ next }) => next),
    compactedTo: description?.partitions.map(compactedEndOf) ?? [],
    topicEpoch,
    tombstoneMs: tombstoneMsOf(description),
  };
}
