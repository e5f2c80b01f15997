/** Lists the groups that read the given topics. The cost does not depend on the number of other topics. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { Firsts } from "#base";
import type { TopicReader, TopicReaders, TopicState } from "#base";
import { byText } from "#groups/kafka/core";
import { ResponseBudget } from "./group-source.ts";
import type { GroupSource } from "./group-source.ts";
import * as coordinatorLimits from "../kafka/driver/limits.ts";
import * as limits from "./limits.ts";

interface Reader {
  readonly topic: TopicState;
  readonly group: string;
  readonly source: GroupSource;
}

export async function listReaders(
  sources: readonly GroupSource[],
  topics: readonly TopicState[],
): Promise<TopicReaders> {
  const found: Reader[] = [];
  const incomplete: string[] = [];
  const budget = new ResponseBudget();
  // Permission checks are cached, because their cost grows with the number of a group's topics.
  const listed = new Map<string, boolean>();
  const isListed = (source: GroupSource, group: string): boolean => {
    const key = `${source.kind} ${group}`;
    if (!listed.has(key)) listed.set(key, source.isListed(group));
    return listed.get(key) === true;
  };
  let steps = 0;
  for (const topic of topics) {
    const first = new Firsts<Reader>(limits.topicReadersListedMax, (a, b) =>
      byText(a.group, b.group),
    );
    let count = 0;
    for (const source of sources) {
      for (const group of source.readersOf(topic)) {
        if (++steps % coordinatorLimits.groupElementsPerTurn === 0) await nextTurn();
        if (!isListed(source, group)) continue;
        first.add({ topic, group, source });
        count += 1;
      }
    }
    const taken = budget.take(first.take(), ({ group }) => [topic.name, group]);
    if (taken.length < count) incomplete.push(topic.name);
    found.push(...taken);
  }
  return { readers: await withLags(found), incomplete };
}

/**
 * Adds the lag to each pair of group and topic. All lags of a group are computed in one call, because a Kafka group's
 * assignment covers all its topics and would otherwise be decoded again for each topic.
 */
async function withLags(found: readonly Reader[]): Promise<TopicReader[]> {
  const topicsOf = new Map<string, TopicState[]>();
  for (const { group, topic } of found) {
    topicsOf.set(group, [...(topicsOf.get(group) ?? []), topic]);
  }
  const lagsOf = new Map<string, ReadonlyMap<string, number>>();
  const readers: TopicReader[] = [];
  for (const { topic, group, source } of found) {
    const lags = lagsOf.get(group) ?? (await source.lagsOf(group, topicsOf.get(group) ?? []));
    lagsOf.set(group, lags);
    const lagRecords = lags.get(topic.name) ?? 0;
    readers.push({ topic: topic.name, group, kind: source.kind, lagRecords });
    if (readers.length % coordinatorLimits.groupElementsPerTurn === 0) await nextTurn();
  }
  return readers;
}
