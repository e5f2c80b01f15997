/** The totals of topics, with their rates. */
import { retentionOf, TOPIC_SORTS, type TopicSort, unfinishedText } from "#base";
import type { SortedPageOptions, TopicInfo, TopicTotals, TopicTotalsPage } from "#clients/browser";
import { formatBytes, formatPeriod } from "../kit/index.ts";
import * as limits from "../limits.ts";
import { rateOf, type Sample, withSample } from "../state/series.ts";
import { log } from "../state/server.ts";

export interface RatedTopic extends TopicTotals {
  /** The append rate. Null until the topic has been polled twice, because a rate needs two samples. */
  readonly recordsPerSecond: number | null;
}

interface ShownPage extends TopicTotalsPage {
  /** The next page begins after this topic, which may be hidden. */
  readonly last: TopicTotals | undefined;
  /** The number of internal topics that were omitted from this page. */
  readonly hidden: number;
}

export interface RatedPage extends ShownPage {
  readonly topics: readonly RatedTopic[];
  /**
   * Recent samples of each topic's appended-record count, for computing rates. The counts are keyed by topic id instead
   * of name, because a recreated topic's count restarts at 0.
   */
  readonly samples: readonly Sample<ReadonlyMap<string, number>>[];
}

/**
 * Loads one page of topics, omitting internal topics if `hidesInternal` is set. Filling the page can take several
 * requests: each topic with delayed records has its own internal topic, so a response may contain mostly internal ones.
 */
async function shownPage(
  options: SortedPageOptions<TopicSort>,
  hidesInternal: boolean,
): Promise<ShownPage> {
  const { sort = "name", limit = limits.pageRows } = options;
  const topics: TopicTotals[] = [];
  let last: TopicTotals | undefined;
  let hidden = 0;
  for (let requests = 1, query = options; ; requests++) {
    const page = await log.topicPage(query);
    for (const topic of page.topics) {
      if (topics.length === limit) return { ...page, more: true, topics, last, hidden };
      last = topic;
      if (hidesInternal && topic.isInternal) hidden += 1;
      else topics.push(topic);
    }
    const isEnough = 2 * topics.length > limit || requests === limits.topicPageRequestsMax;
    if (!page.more || isEnough || last === undefined) return { ...page, topics, last, hidden };
    const afterValue = TOPIC_SORTS[sort](last) || undefined;
    query = { ...options, after: last.name, afterValue, limit: undefined };
  }
}

export async function loadTotals(
  options: SortedPageOptions<TopicSort>,
  before: RatedPage | undefined,
  hidesInternal = false,
): Promise<RatedPage> {
  const { topics, ...rest } = await shownPage(options, hidesInternal);
  const value = new Map(topics.map(({ id, appendedRecords }) => [id, appendedRecords]));
  const samples = withSample(before?.samples ?? [], { atMs: performance.now(), value });
  const rated = topics.map((topic) => ({
    ...topic,
    recordsPerSecond: rateOf(samples, (totals) => totals.get(topic.id)),
  }));
  return { ...rest, topics: rated, samples };
}

/** `7 days`, `7 days, 1 GiB`; undefined if all records are kept. */
export function retentionText(settings: TopicInfo["settings"]): string | undefined {
  const { retentionMs, retentionBytes } = retentionOf(settings);
  const limits = [
    ...(retentionMs < 0 ? [] : [formatPeriod(retentionMs)]),
    ...(retentionBytes < 0 ? [] : [formatBytes(retentionBytes)]),
  ];
  if (limits.length === 0) return undefined;
  return [...limits, unfinishedText(settings)].filter((part) => part !== "").join(", ");
}
