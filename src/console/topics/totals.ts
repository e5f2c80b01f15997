/** The totals of topics, with their rates. */
import { retentionOf, type TopicSort } from "#base";
import type { SortedPageOptions, TopicInfo, TopicTotals, TopicTotalsPage } from "#clients/browser";
import { formatBytes, formatPeriod } from "../kit/index.ts";
import { rateOf, type Sample, withSample } from "../state/series.ts";
import { log } from "../state/server.ts";

export interface RatedTopic extends TopicTotals {
  /** Null until it was loaded twice. */
  readonly recordsPerSecond: number | null;
}

export interface RatedPage extends TopicTotalsPage {
  readonly topics: readonly RatedTopic[];
  /** By id, because a topic that is created again counts from 0. */
  readonly samples: readonly Sample<ReadonlyMap<string, number>>[];
}

export async function loadTotals(
  options: SortedPageOptions<TopicSort>,
  before: RatedPage | undefined,
): Promise<RatedPage> {
  const { topics, ...rest } = await log.topicPage(options);
  const value = new Map(topics.map(({ id, appendedRecords }) => [id, appendedRecords]));
  const samples = withSample(before?.samples ?? [], { atMs: performance.now(), value });
  const rated = topics.map((topic) => ({
    ...topic,
    recordsPerSecond: rateOf(samples, (totals) => totals.get(topic.id)),
  }));
  return { ...rest, topics: rated, samples };
}

/** `7 d`, `7 d, 1 GiB`; undefined if all records are kept. */
export function retentionText(settings: TopicInfo["settings"]): string | undefined {
  const { retentionMs, retentionBytes } = retentionOf(settings);
  const limits = [
    ...(retentionMs < 0 ? [] : [formatPeriod(retentionMs)]),
    ...(retentionBytes < 0 ? [] : [formatBytes(retentionBytes)]),
  ];
  return limits.length === 0 ? undefined : limits.join(", ");
}
