import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as afterTurn } from "node:timers/promises";
import { ENTRY_TYPE } from "#base";
import type { Replica } from "#cluster/replica";
import { HistoryCheck } from "./history-check.ts";

const LEADERS = { index: 5, term: 2, appendedAt: 100 };

const CASES = [
  ["an equal entry", {}, false, []],
  ["another time", { appendedAt: 99 }, false, [5]],
  ["another term", { term: 1 }, false, [5]],
  ["another time in a sparse segment", { appendedAt: 99 }, true, []],
] as const;

for (const [what, difference, isSparse, expected] of CASES) {
  test(`${what} ${expected.length > 0 ? "marks" : "does not mark"} the follower as diverged`, async () => {
    const marked: number[] = [];
    const own = { ...LEADERS, type: ENTRY_TYPE.records, ...difference };
    const replica = {
      replicaId: 1,
      leader: { replicaId: 2, name: "b" },
      status: { leader: 2, term: 3, commitIndex: 5 },
      onChange: () => () => undefined,
      consensus: { markDiverged: (index: number) => marked.push(index) },
      log: {
        tiering: { isCold: () => false },
        entries: { firstIndex: 1, isSparseAt: () => isSparse, read: () => Promise.resolve([own]) },
      },
    };
    const check = new HistoryCheck(replica as unknown as Replica, {
      handle: () => undefined,
      call: () => Promise.resolve(Buffer.from(JSON.stringify(LEADERS))),
    });
    await afterTurn();
    check.close();
    assert.deepEqual(marked, expected);
  });
}
