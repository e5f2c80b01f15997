import assert from "node:assert/strict";
import { test } from "node:test";
import * as limits from "../limits.ts";
import { TopicRows } from "../segment/side-search.ts";
import { TopicTable } from "../topics/topic-table.ts";
import { RemovedSegments } from "./removed-segments.ts";

test("one search reads the states of only some cold segments, and the next ones continue", async () => {
  const perSearch = limits.retentionReadBytesMax / limits.retentionReadBytesMin;
  const table = new TopicTable();
  const rows = new TopicRows(table.encode());
  const all = Array.from({ length: 2.5 * perSearch }, (_, at) => ({
    firstIndex: at + 1,
    generation: 0,
    isCold: at < 2.5 * perSearch - 2,
    sizeBytes: 100,
    head: { nextOffset: 0, previousBytes: 0 },
    start: { offset: 0 },
    end: { offset: 0 },
    topicsBefore: () => Promise.resolve(rows),
  }));
  const removed = new RemovedSegments({
    appender: { control: { logStart: { index: 1 } } },
    committed: { index: all.length, removals: 0, table },
    segments: { all },
    space: { isShort: false },
    start: { lowestOffset: 0 },
  } as unknown as ConstructorParameters<typeof RemovedSegments>[0]);
  for (const coldCount of [perSearch, 2 * perSearch, all.length - 2]) {
    const found = await removed.find(new AbortController().signal);
    assert.equal(found.length, coldCount + 1);
    assert.equal(found.at(-1)?.segment.isCold, false);
  }
});
