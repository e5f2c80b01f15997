import assert from "node:assert/strict";
import { test } from "node:test";
import { lowestOf } from "./lanes.ts";
import { Fixture } from "./testing/fixture.ts";

test("outcomes stay known if retention runs between a scan and a leader change", () => {
  const fixture = new Fixture("key");
  const source = () => fixture.group.partitions[0] ?? assert.fail();
  fixture.records.keys = [7, 8, 9, 7, 8];
  const leases = fixture.lease();
  fixture.failOver();
  for (const lease of leases) fixture.report(lease);
  fixture.commit();

  // The scan finds the next records of both keys, but only the leased one is stored.
  fixture.report(fixture.lease({ maxLeases: 1 })[0] ?? assert.fail());
  fixture.commit();
  assert.equal(source().lanes.get(8)?.from, 4);
  fixture.records.lowest = lowestOf(source());

  fixture.failOver();
  // The fixture's longer ranges would include deleted records.
  fixture.records.rangeRecords = 1;
  assert.equal(source().lanes.get(8)?.hasHead, false);
  assert.equal(fixture.lease()[0]?.from, 4);
  assert.deepEqual(source().forgotten.within(), []);
  assert.equal(lowestOf(source()), 4);
});

test("a record that the scan misses does not make the outcomes of later records unknown", () => {
  const fixture = new Fixture("key");
  fixture.records.keys = [7, 7, 7, 7];
  const first = fixture.lease()[0] ?? assert.fail();
  fixture.failOver();
  const source = fixture.group.partitions[0] ?? assert.fail();
  assert.equal(source.lanes.get(7)?.count, 4);

  fixture.records.keys[1] = undefined;
  fixture.report(first);
  for (const offset of [2, 3]) {
    fixture.commit();
    const lease = fixture.lease()[0] ?? assert.fail();
    assert.equal(lease.from, offset);
    fixture.report(lease);
  }
  fixture.commit();
  assert.deepEqual(fixture.lease(), []);
  assert.equal(source.skipped, 1);
  assert.deepEqual(source.forgotten.within(), [{ from: 1, to: 2 }]);
});

test("a gap after an erased record does not make the outcomes between them unknown", () => {
  const fixture = new Fixture("key");
  fixture.records.keys = [7, 7, 7, undefined, 7];
  fixture.records.gaps.add(3);
  fixture.records.rangeRecords = 5;
  const first = fixture.lease()[0] ?? assert.fail();
  fixture.failOver();

  fixture.records.keys[1] = undefined;
  fixture.report(first);
  fixture.commit();
  assert.equal(fixture.lease()[0]?.from, 2);
  assert.deepEqual(fixture.source.forgotten.within(), [{ from: 1, to: 2 }]);
});

test("two erased records do not make the outcomes between them unknown", () => {
  const fixture = new Fixture("key");
  fixture.records.keys = [7, 7, 7, 7, 7];
  fixture.records.rangeRecords = 5;
  const first = fixture.lease()[0] ?? assert.fail();
  fixture.failOver();

  fixture.records.keys[1] = fixture.records.keys[3] = undefined;
  fixture.report(first);
  fixture.commit();
  assert.equal(fixture.lease()[0]?.from, 2);
  assert.deepEqual(fixture.source.forgotten.within(), [
    { from: 1, to: 2 },
    { from: 3, to: 4 },
  ]);
});
