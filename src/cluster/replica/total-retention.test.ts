import assert from "node:assert/strict";
import { test } from "node:test";
import { silentObserver } from "#base";
import { TotalRetention } from "./total-retention.ts";
import type { TotalRetentionDeps } from "./total-retention.ts";

test("a failed rewrite of the groups is repeated until it succeeds", async () => {
  const lists = { removals: [], internalTopics: ["state"], compacted: [] };
  const cut = { index: 7, offset: 0, appendedAt: 0, ...lists };
  const logStart = { index: 0, offset: 0 };
  const log = {
    retention: {
      planTotalCut: ({ cutIndex }: { cutIndex: number }) =>
        Promise.resolve(cutIndex < cut.index ? cut : undefined),
      topics: { findFirstNeededIndex: () => Promise.resolve() },
      logStartAt: () => logStart,
    },
    entries: { sizeBytes: 0 },
    committedTopics: { table: { named: () => undefined } },
    control: { logStart },
  };
  const deps = { log, appends: { isLeading: true }, observer: silentObserver };
  let rewrites = 0;
  const retention = new TotalRetention(deps as unknown as TotalRetentionDeps, {
    bytesMax: 1,
    rewriteGroups: () => Promise.resolve(++rewrites === 3),
  });
  for (let pass = 0; pass < 5; pass++) await retention.pass();
  assert.equal(rewrites, 3);
});

test("a rewrite of the groups that fails on a full disk does not delay the next cut", async () => {
  const lists = { removals: [], internalTopics: ["state"], compacted: [] };
  const logStart = { index: 0, offset: 0 };
  const planned: number[] = [];
  const log = {
    retention: {
      planTotalCut: ({ cutIndex }: { cutIndex: number }) => {
        planned.push(cutIndex);
        return Promise.resolve({ index: cutIndex + 7, offset: 0, appendedAt: 0, ...lists });
      },
      topics: { findFirstNeededIndex: () => Promise.resolve() },
      logStartAt: () => logStart,
    },
    entries: { sizeBytes: 0 },
    committedTopics: { table: { named: () => undefined } },
    control: { logStart },
  };
  const deps = { log, appends: { isLeading: true }, observer: silentObserver };
  const options = { bytesMax: 1, rewriteGroups: () => Promise.resolve(false) };
  const retention = new TotalRetention(deps as unknown as TotalRetentionDeps, options);
  for (let pass = 0; pass < 3; pass++) await retention.pass();
  assert.deepEqual(planned, [0, 7, 14]);
});

test("compacted partitions are moved only while all of them together are small", async () => {
  const [quiet, running, other] = [10, 10, 5].map((sizeBytes) => ({ sizeBytes }));
  const lists = { removals: [], internalTopics: [], compacted: [quiet, running] };
  const logStart = { index: 0, offset: 0 };
  const log = {
    retention: {
      planTotalCut: () => Promise.resolve({ index: 7, offset: 0, appendedAt: 0, ...lists }),
      topics: { findFirstNeededIndex: () => Promise.resolve() },
      logStartAt: () => logStart,
    },
    entries: { sizeBytes: 0 },
    committedTopics: { table: { copies: [{ origin: quiet }, { origin: other }] } },
    control: { logStart },
  };
  for (const bytesMax of [100, 99]) {
    const moved: unknown[] = [];
    const deps = {
      log,
      appends: { isLeading: true },
      observer: silentObserver,
      isCompacting: (partition: unknown) => partition === running,
      relocate: (partition: unknown) => moved.push(partition),
    };
    const options = { bytesMax, rewriteGroups: () => Promise.resolve(true) };
    await new TotalRetention(deps as unknown as TotalRetentionDeps, options).pass();
    assert.deepEqual(moved, bytesMax === 100 ? [quiet] : []);
  }
});
