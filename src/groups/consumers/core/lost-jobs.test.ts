import assert from "node:assert/strict";
import { test } from "node:test";
import { forgetRange, SPARED_RANGES_MAX } from "./lanes.ts";
import { checkSuspects } from "./lost-jobs.ts";
import { rangeOf } from "./ranges.ts";
import { addSpan } from "./spans.ts";
import { newestWith } from "./table/queries.ts";
import { NO_ROW } from "./table/rows.ts";
import { storeCopy } from "./table/transitions.ts";
import { Fixture, nameOf } from "./testing/fixture.ts";

/** The job "a" is retrying, and another record with its key waits. */
function withRetry(): Fixture {
  const fixture = new Fixture("key");
  fixture.addJob("a", 7);
  fixture.records.keys.push(7);
  fixture.commit();
  fixture.report(fixture.lease()[0] ?? assert.fail(), "fail");
  fixture.commit();
  return fixture;
}

const knows = ({ group }: Fixture, id: string): boolean => newestWith(group, nameOf(id)) !== NO_ROW;

for (const [removal, state] of [
  ["retention", "deleted"],
  ["compaction", "deleted"],
  ["an erasure", "unknown"],
] as const) {
  test(`a retry whose record is removed by ${removal} is ${state}, and frees its key`, () => {
    const fixture = withRetry();
    if (removal === "retention") fixture.records.lowest = 1;
    else fixture.records.keys[0] = undefined;
    if (removal === "compaction") fixture.records.gaps.add(0);
    fixture.checkRows();
    assert.equal(fixture.runAll(), "r1");
    fixture.handOver();
    assert.deepEqual([fixture.stateAt(0), fixture.source.skipped], [state, 1]);
    assert.equal(knows(fixture, "a"), removal !== "an erasure");
  });
}

test("a copied job survives retention, but not an erasure", () => {
  const fixture = withRetry();
  storeCopy(fixture.group, fixture.source.held.get(0) ?? assert.fail(), 5);
  fixture.records.lowest = 1;
  fixture.checkRows();
  assert.equal(fixture.stateAt(0), "retrying");
  fixture.records.keys[0] = undefined;
  fixture.checkRows();
  assert.deepEqual([fixture.group.rowCount, fixture.core.context.table.heldRecords], [0, 0]);
});

test("a job is not lost while its handler runs, and is checked again if that fails", () => {
  const fixture = new Fixture("key");
  for (const id of "abc") fixture.addJob(id);
  fixture.commit();
  const [done = assert.fail(), failed = assert.fail()] = fixture.lease({ maxLeases: 2 });
  fixture.records.lowest = 3;
  fixture.checkRows();
  assert.equal(fixture.states(), "queued queued deleted");
  fixture.report(done);
  fixture.report(failed, "fail");
  checkSuspects(fixture.source, { lowest: 3, isErased: () => false }, { steps: 9 });
  assert.equal(fixture.states(), "finished deleted deleted");
});

test("a running retry that is erased loses its id and its error immediately", () => {
  const fixture = withRetry();
  fixture.pass(1_000);
  const [running = assert.fail()] = fixture.lease();
  fixture.records.keys[0] = undefined;
  fixture.checkRows();
  fixture.handOver();
  assert.deepEqual([knows(fixture, "a"), fixture.core.context.table.heldRecords], [false, 0]);
  assert.ok(fixture.report(running).isFirstDone);
  assert.equal(fixture.group.rowCount, 0);
});

test("deleted letters end only their own jobs, and a deleted record does not end a dead job", () => {
  const fixture = new Fixture("key");
  for (const id of "abcd") fixture.addJob(id);
  fixture.rejectAll();
  fixture.redrive(1, 3);
  fixture.records.lowest = 4;
  fixture.letters.lowest = 2;
  fixture.checkRows();
  fixture.handOver();
  assert.equal(fixture.states(), "discarded deleted redriven dead");
});

test("a check that runs out of steps, or needs a read, continues where it has stopped", () => {
  const fixture = withRetry();
  const { source } = fixture;
  fixture.addJob("b");
  fixture.commit();
  const removals = { lowest: 0, isErased: (offset: number) => offset === 2 };
  source.suspects.add({ from: 0, to: 3 });
  const unread = { ...removals, isCompactedAway: () => undefined };
  assert.deepEqual(
    [checkSuspects(source, unread, { steps: 9 }), source.suspects.next(0)],
    [false, 0],
  );
  assert.deepEqual(
    [checkSuspects(source, removals, { steps: 1 }), knows(fixture, "b")],
    [false, true],
  );
  assert.deepEqual(
    [checkSuspects(source, removals, { steps: 9 }), knows(fixture, "b")],
    [true, false],
  );
});

test("a deleted range spares a bounded number of diverted spans, and forgets the rest", () => {
  const { source } = new Fixture("key");
  const end = 2 * (SPARED_RANGES_MAX + 10);
  for (let offset = 1; offset < end; offset += 2) addSpan(source, "diverted", rangeOf(offset));
  forgetRange(source, { from: 0, to: end });
  const spans = source.forgotten.within();
  assert.deepEqual(
    [spans.length, spans[0], spans.at(-1)],
    [SPARED_RANGES_MAX + 1, rangeOf(0), { from: 2 * SPARED_RANGES_MAX, to: end }],
  );
});
