import assert from "node:assert/strict";
import { test } from "node:test";
import { below, seededRandom } from "../base/index.ts";
import { Lease, Pool } from "./memory-pool.ts";

const MiB = 2 ** 20;

/** A main part of 40 MiB, and a reserve of 20 MiB. */
function poolOf(meter = { free: Infinity }): Pool {
  return new Pool(60 * MiB, meter, () => undefined);
}

function ask(pool: Pool, bytes: number): Lease {
  const lease = new Lease();
  if (!pool.tryTake(lease, bytes)) void pool.wait(lease, bytes);
  return lease;
}

const askOften = (pool: Pool, count: number, bytes: number): Lease[] =>
  Array.from({ length: count }, () => ask(pool, bytes));
const granted = (leases: readonly Lease[]): Lease[] => leases.filter(({ bytes }) => bytes > 0);

test("leases of one size leave room for smaller ones", () => {
  const pool = poolOf();
  assert.equal(granted(askOften(pool, 100, MiB)).length, 40 + 17);
  assert.equal(granted(askOften(pool, 100, MiB / 16)).length, 45);
  assert.equal(ask(pool, 4_096).bytes, 4_096);
});

test("size classes take turns, and each serves its oldest lease first", () => {
  const pool = poolOf();
  const many = askOften(pool, 10, 20 * MiB);
  const other = ask(pool, 10 * MiB);
  pool.release(many[0] as Lease);
  pool.release(many[1] as Lease);
  assert.deepEqual(granted([...many, other]), [many[2], other]);
});

test("a lease beyond the limit runs when half is free, and smaller ones do not pass it", () => {
  const pool = poolOf();
  const before = askOften(pool, 3, 10 * MiB);
  const [huge, second] = askOften(pool, 2, 500 * MiB) as [Lease, Lease];
  assert.equal(ask(pool, 10 * MiB).bytes, 0);
  pool.release(before[0] as Lease);
  assert.deepEqual([huge.bytes, second.bytes], [500 * MiB, 0]);
  assert.equal(pool.chargeFor(huge), 40 * MiB);
});

test("while other ports fill the meter, one large lease at a time is served, and all small ones", () => {
  const meter = { free: 0 };
  const pool = poolOf(meter);
  const leases = askOften(pool, 3, MiB);
  assert.equal(granted(leases).length, 1);
  assert.equal(ask(pool, 4_096).bytes, 4_096);
  meter.free = 100 * MiB;
  pool.admit();
  assert.equal(granted(leases).length, 3);
});

test("every lease is served in the end, and nothing is left behind", () => {
  const random = seededRandom(40);
  const pool = poolOf();
  const leases = new Set<Lease>();
  const release = (lease: Lease): void => {
    pool.release(lease);
    leases.delete(lease);
  };
  for (let step = 0; step < 2_000; step++) {
    leases.add(ask(pool, 1 + below(random, 2 ** below(random, 25))));
    if (below(random, 10) > 0) release([...leases][below(random, leases.size)] as Lease);
    assert.ok([...leases].reduce((sum, { bytes }) => sum + bytes, 0) <= 60 * MiB);
  }
  while (leases.size > 0) release(granted([...leases])[0] ?? assert.fail("all leases wait"));
  assert.deepEqual([pool.isCrowded, pool.allowance(new Lease())], [false, 10 * MiB]);
});
