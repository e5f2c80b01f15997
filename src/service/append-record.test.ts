import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryCommitLog } from "../../test/support/memory-commit-log.ts";
import { decodeBatch } from "../base/index.ts";
import type { AppendOptions, RecordInput } from "../base/index.ts";
import { appendRecord } from "./append-record.ts";
import type { Topics } from "./topics.ts";

test("a record with many headers is encoded while it waits, and is read unchanged", async () => {
  const log = new MemoryCommitLog();
  const waiting: string[] = [];
  const watched: Topics = Object.create(log, {
    append: {
      value: (record: RecordInput, options: AppendOptions) => {
        waiting.push("objects");
        return log.append(record, options);
      },
    },
    appendBatch: {
      value: (batch: Uint8Array, options: AppendOptions) => {
        waiting.push("bytes");
        return log.appendBatch(batch, options);
      },
    },
  }) as Topics;
  const value = Buffer.from("x");
  for (const [index, count] of [0, 4, 5, 1_000].entries()) {
    const offset = 2 * index;
    const headers = Array.from({ length: count }, (_, at) => ({ key: `${at}`, value: null }));
    const answer = await appendRecord(watched, { value, headers }, {});
    assert.deepEqual([answer.baseOffset, answer.recordCount], [offset, 1]);
    const [batch] = await log.read(offset, 1);
    const [record] = decodeBatch(batch ?? assert.fail());
    assert.deepEqual(record?.headers, headers);
    assert.equal(answer.timestampMs, record.timestampMs);
    const dated = await appendRecord(log, { value, headers, timestampMs: 7 }, {});
    assert.equal(dated.timestampMs, 7);
  }
  assert.deepEqual(waiting, ["objects", "objects", "bytes", "bytes"]);
});
