import assert from "node:assert/strict";
import { test } from "node:test";
import type { WorkRequest } from "#base";
import type { ClientQuotas } from "./client-quotas.ts";
import { ClientTable } from "./client-table.ts";
import { sessionIn, SteppedClock } from "./testing/fixtures.ts";
import { chargeOutputs, withinQuotas } from "./work-pace.ts";

const BY_USER: ClientQuotas = {
  version: 0,
  quotaOf: (key, bucket) =>
    key === "producer_byte_rate" ? { bytesPerSecond: 1_000, bucket } : undefined,
};

test("a worker cannot evade its user's quota for outputs by changing its client id", () => {
  const clock = new SteppedClock();
  const table = new ClientTable({ quotas: BY_USER, clock });
  const outputs = [{ topic: "invoices", record: { value: Buffer.alloc(10_000) } }];
  const request = { results: [{ outputs }], maxLeases: 1 } as unknown as WorkRequest;
  const leasesOf = (clientId: string, user = "ann"): number =>
    withinQuotas(sessionIn(table, clientId, user), request).maxLeases;
  assert.equal(leasesOf("without-outputs"), 1);

  chargeOutputs(sessionIn(table, "first", "ann"), request);
  assert.deepEqual([leasesOf("first"), leasesOf("second")], [0, 0]);
  assert.deepEqual([leasesOf("without-outputs"), leasesOf("first", "bob")], [1, 1]);
  clock.advance(10_000);
  assert.deepEqual([leasesOf("first"), leasesOf("second")], [1, 1]);
});
