import assert from "node:assert/strict";
import { test } from "node:test";
import { lowestOf } from "./dispatcher.ts";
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
  // The fixture does not store outcomes, and its longer ranges would include deleted records.
  source().outcomes.unknownBelow = 0;
  fixture.records.rangeRecords = 1;
  assert.equal(source().lanes.get(8)?.hasHead, false);
  assert.equal(fixture.lease()[0]?.from, 4);
  assert.equal(source().outcomes.unknownBelow, 0);
  assert.equal(lowestOf(source()), 4);
});
