import assert from "node:assert/strict";
import { test } from "node:test";
import { silentObserver } from "#base";
import { TotalRetention } from "./total-retention.ts";
import type { TotalRetentionDeps } from "./total-retention.ts";

test("each cut is planned from the end of the previous one", async () => {
  const logStart = { index: 0, offset: 0 };
  const planned: number[] = [];
  const log = {
    retention: {
      planTotalCut: ({ cutIndex }: { cutIndex: number }) => {
        planned.push(cutIndex);
        return Promise.resolve({ index: cutIndex + 7, offset: 0, appendedAt: 0, removals: [] });
      },
      topics: { findFirstNeededIndex: () => Promise.resolve() },
      logStartAt: () => logStart,
    },
    entries: { sizeBytes: 0 },
    control: { logStart },
  };
  const deps = { log, appends: { isLeading: true }, observer: silentObserver };
  const retention = new TotalRetention(deps as unknown as TotalRetentionDeps, { bytesMax: 1 });
  for (let pass = 0; pass < 3; pass++) await retention.pass();
  assert.deepEqual(planned, [0, 7, 14]);
});
