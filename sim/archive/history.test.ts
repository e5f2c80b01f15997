import assert from "node:assert/strict";
import { test } from "node:test";
import { type Entry, ENTRY_TYPE } from "../../src/base/index.ts";
import type { Log } from "../../src/storage/log/index.ts";
import { History, lineageOf } from "./history.ts";

/** Appends entries with these terms to a log that has only what `History` uses. The time is the index. */
function logWith(history: History, terms: readonly number[]): Log {
  const state = {
    ...{ lastIndex: 0, lastTerm: 0, lastAppendedAt: 0 },
    append({ index, term, appendedAt }: Entry): void {
      Object.assign(state, { lastIndex: index, lastTerm: term, lastAppendedAt: appendedAt });
    },
    setCommitIndex: () => undefined,
  };
  const log = state as unknown as Log;
  history.watch(log);
  for (const [at, term] of terms.entries()) {
    const entry = { index: at + 1, term, appendedAt: at + 1, baseOffset: 0 };
    log.append({ ...entry, type: ENTRY_TYPE.noop, payload: new Uint8Array() } as Entry);
  }
  return log;
}

test("entries of a cluster and its copy with the same index, term and time stay on their branches", () => {
  const history = new History();
  const [copy, leader, follower] = [
    [1, 1, 2],
    [1, 2, 2],
    [1, 2, 2],
  ].map((terms) => history.lastOf(logWith(history, terms)));
  const termsOf = (node: typeof copy) => lineageOf(node).map(({ entry }) => entry.term);
  assert.deepEqual(termsOf(copy), [1, 1, 2]);
  assert.deepEqual(termsOf(leader), [1, 2, 2]);
  assert.equal(follower, leader);
  assert.equal(history.find(3, 2, 3, leader?.parent), leader);
  assert.equal(history.find(3, 2, 3, copy?.parent), copy);
});
