/** Metrics of topics: a limited number, and none of deleted topics. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { ENTRY_TYPE, silentObserver } from "#base";
import type { Labels } from "#base";
import { encodeTopicChange, TopicTable } from "#storage/log";
import type { TopicChange } from "#storage/log";
import * as baseLimits from "../../base/limits.ts";
import { TopicMetrics } from "./topic-metrics.ts";

function change(topics: TopicTable, index: number, request: TopicChange): void {
  const facts = { term: 1, baseOffset: 0, recordCount: 0, appendedAt: 0 };
  topics.apply({ ...facts, index, type: ENTRY_TYPE.topic, payload: encodeTopicChange(request) });
}

test("the oldest partitions have metrics, and others follow when a topic is deleted", () => {
  const topics = new TopicTable();
  const shown = new Map<string | undefined, number>();
  const gauge = (name: string, value?: number, labels?: Labels): void => {
    if (name !== "topic_next_offset") return;
    const topic = labels?.["topic"];
    if (value === undefined) shown.delete(topic);
    else shown.set(topic, value);
    // A metric has no capacity for more series.
    assert.ok(shown.size <= baseLimits.metricSeriesMax);
  };
  const metrics = new TopicMetrics(() => topics, { ...silentObserver, gauge });

  for (let index = 1; index <= baseLimits.metricSeriesMax + 2; index++) {
    change(topics, index, { kind: "create", name: `t${index}`, partitions: 1, settings: {} });
  }
  metrics.collect();
  assert.equal(shown.size, baseLimits.metricSeriesMax);
  assert.ok(shown.has("t1") && !shown.has(`t${baseLimits.metricSeriesMax + 1}`));

  change(topics, 1_000, { kind: "delete", topicId: 1 });
  metrics.collect();
  assert.equal(shown.size, baseLimits.metricSeriesMax);
  assert.ok(!shown.has("t1") && shown.has(`t${baseLimits.metricSeriesMax + 1}`));
});
