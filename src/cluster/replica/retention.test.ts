import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { silentObserver } from "#base";
import { decodeRemovals } from "#storage/log";
import type { PartitionId } from "#storage/log";
import * as baseLimits from "../../base/limits.ts";
import { Retention } from "./retention.ts";
import type { RetentionDeps } from "./retention.ts";
import { FakeClock } from "./testing/harness.ts";

test("the removals of a partition wait for the end of its round of compaction", async () => {
  const planned = (offset: number) => () =>
    Promise.resolve(
      [0, 1].map((partition) => ({ topicId: 2, partition, offset, removedBytes: 0 })),
    );
  const log = {
    control: { logStart: {} },
    topics: { partition: () => undefined },
    committedTopics: { table: { size: 1, all: [] } },
    retention: {
      planLogStart: () => undefined,
      planExpiry: () => Promise.resolve(undefined),
      topics: { findFirstNeededIndex: () => Promise.resolve() },
      planTopicRemovals: planned(5),
      planBatchRemovals: planned(7),
    },
  };
  const removed: string[] = [];
  const propose = ({ payload }: { payload: Uint8Array }): void => {
    for (const { partition, offset } of decodeRemovals(payload).removals) {
      removed.push(`${partition}:${offset}`);
    }
  };
  let running: number | undefined = 1;
  const clock = new FakeClock();
  const deps = {
    log,
    clock,
    appends: { isLeading: true, propose },
    observer: silentObserver,
    trimMore: () => undefined,
    isCompacting: ({ partition }: PartitionId) => partition === running,
  };
  new Retention(deps as unknown as RetentionDeps).start();
  const pass = async (): Promise<string[]> => {
    clock.advance(baseLimits.retentionIntervalMs);
    await nextTurn();
    return removed.splice(0);
  };
  assert.deepEqual(await pass(), ["0:5", "0:7"]);
  running = undefined;
  assert.deepEqual(await pass(), ["0:5", "1:5", "0:7", "1:7"]);
});
