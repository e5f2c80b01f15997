import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { ENTRY_TYPE, silentObserver } from "#base";
import * as limits from "../limits.ts";
import { Fetcher } from "./fetcher.ts";
import type { ColdSource } from "./source.ts";

const payload = new Uint8Array(1024 * 1024);
const ENTRY = {
  term: 1,
  type: ENTRY_TYPE.records,
  baseOffset: 0,
  appendedAt: 0,
  recordCount: 1,
  payload,
};

/** Its archive never answers for entries from 1,000 on. */
function newFetcher(clock = new ManualClock()) {
  const fetcher = new Fetcher({ clock, observer: silentObserver }, (entry) => entry);
  const read: ColdSource["read"] = async (index, _, take) =>
    index < 1_000 ? take([{ ...ENTRY, index }], 0) : new Promise(() => undefined);
  fetcher.source = { read } as ColdSource;
  const fetch = (from: number, subject = ""): Promise<void> =>
    fetcher.fetch({ from, to: from + 1, bytes: payload.length }, { subject, aheadBytes: 0 });
  return { fetcher, fetch, clock };
}

test("the stalled fetches of one subject leave room for another, and end with UNAVAILABLE", async () => {
  const { fetcher, fetch, clock } = newFetcher();
  const stalled = Array.from({ length: 100 }, (_, at) =>
    assert.rejects(fetch(1_000 + at), { code: "UNAVAILABLE" }),
  );
  await fetch(1, "other");
  assert.equal(fetcher.totals.fetches, limits.subjectFetchesMax + 1);
  clock.advance(limits.fetchMsMax);
  await Promise.all(stalled);
  await fetch(2);
});

test("readers share a download, and fetched entries have limited memory", async () => {
  const { fetcher, fetch, clock } = newFetcher();
  const indexes = Array.from({ length: 200 }, (_, at) => at);
  for (const index of indexes) await Promise.all([fetch(index, "a"), fetch(index, "b")]);
  assert.equal(fetcher.totals.fetches, indexes.length);
  const keptBytes = (): number =>
    indexes.filter((index) => fetcher.chunkWith(index)).length * payload.length;
  assert.ok(keptBytes() <= limits.fetchedBytesMax && fetcher.chunkWith(199));
  clock.advance(limits.fetchedIdleMs);
  fetcher.tidy(0);
  assert.equal(keptBytes(), 0);
});
