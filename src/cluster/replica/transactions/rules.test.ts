import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import type { ProducerIdentity } from "#base";
import { encodeTransaction, ENTRY_TYPE, TopicTable } from "#storage/log";
import type { Entry } from "#storage/log";
import * as baseLimits from "../../../base/limits.ts";
import type { TransactionCapacity } from "./capacity.ts";
import { TransactionRules } from "./rules.ts";
import type { TransactionRequest } from "./rules.ts";

const noRoom = (limit: string) => ({ details: { limit, reason: "no-room" } });

/** Rules with a small table. The subject of an id is its first letter. */
function leaderWith(capacity: Partial<TransactionCapacity>) {
  const topics = new TopicTable();
  const rules = new TransactionRules({
    log: { topics },
    onDropped: () => undefined,
    capacity: { ...baseLimits, ...capacity },
  });
  const at = { index: 1, term: 1, appendedAt: 1 };
  const apply = (payload: Uint8Array): void => {
    topics.apply({ ...at, type: ENTRY_TYPE.transaction, payload } as Entry);
    at.index += 1;
  };
  const ask = (asked: TransactionRequest): ProducerIdentity | undefined => {
    const step = rules.decide(asked, asked.request.transactionalId[0], at);
    if (step.kind !== "answer") apply(step.payload);
    return step.kind === "prepare" ? ask(asked) : step.producer;
  };
  const of = (transactionalId: string) => {
    const { producer } = topics.transactions.named(transactionalId) ?? assert.fail("dropped");
    return { transactionalId, producer };
  };
  return {
    apply,
    ask,
    of,
    init: (...ids: string[]): void => {
      for (const transactionalId of ids) {
        ask({ kind: "init", request: { transactionalId, timeoutMs: 1 } });
      }
    },
    open: (id: string, bytes = 0): void => {
      ask({ kind: "offsets", request: { ...of(id), entry: new Uint8Array(bytes), opens: true } });
    },
    commit: (id: string, raisesEpoch = false): void => {
      ask({ kind: "add", request: { ...of(id), partitions: [] } });
      ask({ kind: "end", request: { ...of(id), commit: true, raisesEpoch } });
    },
    restart: (): void => topics.restore(topics.encode()),
    ids: (): string => Array.from(topics.transactions.all, (row) => row.transactionalId).join(" "),
  };
}

test("a full table drops the longest unused idle id of the subject with the most", () => {
  const { init, open, ids } = leaderWith({ transactionalIdsMax: 5 });
  init("b1", "a1", "a2", "a3", "a4");
  open("a1");
  init("a2", "a5");
  assert.equal(ids(), "b1 a1 a4 a2 a5");
  init("b2", "b3");
  assert.equal(ids(), "a1 a2 a5 b2 b3");
});

test("a full table drops the ids of connected clients last", () => {
  const { ask, init, open, of, ids } = leaderWith({ transactionalIdsMax: 4 });
  const quiet = { isConnected: true };
  const gone = { isConnected: true };
  const moved = { isConnected: true };
  ask({ kind: "init", request: { transactionalId: "a1", timeoutMs: 1, client: quiet } });
  ask({ kind: "init", request: { transactionalId: "a2", timeoutMs: 1, client: gone } });
  init("a3");
  open("a3");
  // After a change of the leader, the producer does not initialize again.
  ask({ kind: "end", request: { ...of("a3"), client: moved, commit: true, raisesEpoch: false } });
  init("a4", "a5", "a6");
  assert.equal(ids(), "a1 a2 a3 a6");
  gone.isConnected = false;
  init("a7");
  assert.equal(ids(), "a1 a3 a6 a7");
});

test("of the ids of one connection, only the latest counts as connected", () => {
  const { ask, ids } = leaderWith({ transactionalIdsMax: 3 });
  const quiet = { isConnected: true };
  const busy = { isConnected: true };
  for (const transactionalId of ["a0", "a1", "a2", "a3", "a4"]) {
    const client = transactionalId === "a0" ? quiet : busy;
    ask({ kind: "init", request: { transactionalId, timeoutMs: 1, client } });
  }
  assert.equal(ids(), "a0 a3 a4");
});

const hashOf = (at: number): string => createHash("sha256").update(`${at}`).digest("hex");

for (const [pattern, quiet, idAt] of [
  ["Flink's ids", "app1-0-25", (at: number) => `app2-${at % 150}-${at}`],
  ["random suffixes", "audit-7", (at: number) => `app-${hashOf(at)}`],
  ["a counter", "audit7", (at: number) => `app${at}`],
] as const) {
  for (const uses of [1, 2]) {
    test(`an application with ${pattern} and ${uses} transactions per id evicts only its own ids`, () => {
      const { init, commit, ids } = leaderWith({ transactionalIdsMax: 200 });
      init(quiet);
      for (let at = 0; at < 300; at++) {
        init(idAt(at));
        for (let use = 0; use < uses; use++) commit(idAt(at));
      }
      assert.deepEqual(ids().split(" ", 2), [quiet, idAt(101)]);
    });
  }
}

for (const raisesEpoch of [false, true]) {
  test(`single-use ids are evicted before reused ones, in version ${raisesEpoch ? 2 : 1}`, () => {
    const { init, commit, restart, ids } = leaderWith({ transactionalIdsMax: 4 });
    init("a1", "a1", "a2", "a3");
    commit("a2", raisesEpoch);
    restart();
    commit("a2", raisesEpoch);
    commit("a3", raisesEpoch);
    init("a4", "a5", "a6");
    assert.equal(ids(), "a1 a2 a5 a6");
  });
}

test("in a table full of abandoned ids, a few new ones do not evict each other", () => {
  const { init, ids } = leaderWith({ transactionalIdsMax: 400 });
  for (let at = 0; at < 400; at++) init(`a${at}-0-0`, `a${at}-0-0`);
  init("app-1", "app-2", "app-3", "app-4", "app-5");
  assert.match(ids(), /app-1 app-2 app-3 app-4 app-5$/);
});

test("in a table full of abandoned ids, a flood does not evict the single-use ids of others", () => {
  const { init, ids } = leaderWith({ transactionalIdsMax: 400 });
  for (let at = 0; at < 400; at++) init(`a${at}`, `a${at}`);
  init("audit-0-7", "audit-1-7", "audit-2-7");
  for (let at = 0; at < 100; at++) init(`app-0-${at}`);
  assert.match(ids(), /audit-0-7 audit-1-7 audit-2-7/);
});

test("using an id cancels its planned eviction", () => {
  const { init, open, commit, ids } = leaderWith({ transactionalIdsMax: 1_000 });
  for (let at = 0; at <= 1_000; at++) init(`a${at}`);
  open("a1");
  commit("a2");
  init("a3", "a1001");
  assert.match(ids(), /^a1 a5 .* a2 a3 a1001$/);
});

test("the end of an evicted id is fenced, even after the id is initialized again", () => {
  const { init, commit, ask, of } = leaderWith({ transactionalIdsMax: 1 });
  init("a1");
  const evicted = of("a1");
  commit("a1");
  for (const next of ["a2", "a1"]) {
    init(next);
    commit(next);
    for (const raisesEpoch of [false, true]) {
      const request = { ...evicted, commit: true, raisesEpoch };
      assert.throws(() => ask({ kind: "end", request }), { code: "PRODUCER_FENCED" });
    }
    const request = { ...evicted, partitions: [] };
    assert.throws(() => ask({ kind: "add", request }), { code: "UNKNOWN_PRODUCER" });
  }
});

test("a long id makes room by dropping several short ones", () => {
  const { init, ids } = leaderWith({ transactionalIdsBytesMax: 140 });
  const long = "b".repeat(20);
  init("a1", "a2", "a3", "a4", long);
  assert.equal(ids(), `a3 a4 ${long}`);
});

test("a subject cannot keep others out by an open transaction for each id", () => {
  const { init, open, ids } = leaderWith({ transactionalIdsMax: 3 });
  init("a1", "a2", "a3");
  for (const id of ["a1", "a2", "a3"]) open(id);
  assert.throws(() => init("a4"), noRoom("transactional_ids"));
  init("b1");
  assert.equal(ids(), "a2 a3 b1");
});

test("open transactions leave room for other subjects, and an end frees it", () => {
  const { init, open, ask, of } = leaderWith({ openTransactionsBytesMax: 8_000 });
  init("a1", "a2", "b1");
  open("a1", 6_900);
  assert.throws(() => open("a2", 100), noRoom("open_transactions"));
  open("b1", 800);
  ask({ kind: "end", request: { ...of("a1"), commit: false, raisesEpoch: false } });
  open("a2", 100);
});

test("after the last epoch, the producer gets a new id, also if it repeats the end", () => {
  const { apply, open, ask, of } = leaderWith({});
  const producer = { id: 0, epoch: baseLimits.transactionEpochMax };
  apply(
    encodeTransaction({ kind: "init", producer, transactionalId: "a", owner: "", timeoutMs: 1 }),
  );
  open("a");
  const last = of("a");
  const end = { kind: "end", request: { ...last, commit: true, raisesEpoch: true } } as const;
  const next = { id: 3, epoch: 0 };
  assert.deepEqual([ask(end), ask(end), of("a").producer], [next, next, next]);
  const add = { kind: "add", request: { ...last, partitions: [] } } as const;
  assert.throws(() => ask(add), { code: "PRODUCER_FENCED" });
});

test("an abort succeeds after the producer's own init, but not after that of a new producer", () => {
  const { init, ask, of } = leaderWith({});
  init("a");
  const first = of("a");
  const end = (commit: boolean) =>
    ask({ kind: "end", request: { ...first, commit, raisesEpoch: true } });
  const next = ask({ kind: "init", request: { ...first, timeoutMs: 1 } });
  assert.deepEqual(end(false), next);
  assert.throws(() => end(true), { code: "PRODUCER_FENCED" });
  init("a");
  assert.throws(() => end(false), { code: "PRODUCER_FENCED" });
});
