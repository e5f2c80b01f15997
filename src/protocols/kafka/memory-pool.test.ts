import assert from "node:assert/strict";
import { test } from "node:test";
import { below, seededRandom } from "#base";
import { Allocation, Pool } from "./memory-pool.ts";

const MiB = 2 ** 20;

/** A main part of 40 MiB, and a reserve of 20 MiB. */
function poolOf(meter = { free: Infinity }): Pool {
  return new Pool(60 * MiB, meter, () => undefined);
}

function ask(pool: Pool, bytes: number): Allocation {
  const allocation = new Allocation();
  if (!pool.tryTake(allocation, bytes)) void pool.wait(allocation, bytes);
  return allocation;
}

const askOften = (pool: Pool, count: number, bytes: number): Allocation[] =>
  Array.from({ length: count }, () => ask(pool, bytes));
const granted = (allocations: readonly Allocation[]): Allocation[] =>
  allocations.filter(({ bytes }) => bytes > 0);

test("allocations of one size leave room for smaller ones", () => {
  const pool = poolOf();
  assert.equal(granted(askOften(pool, 100, MiB)).length, 40 + 17);
  assert.equal(granted(askOften(pool, 100, MiB / 16)).length, 45);
  assert.equal(ask(pool, 4_096).bytes, 4_096);
});

test("size classes are served round robin, and each serves its oldest allocation first", () => {
  const pool = poolOf();
  const many = askOften(pool, 10, 20 * MiB);
  const other = ask(pool, 10 * MiB);
  pool.release(many[0] as Allocation);
  pool.release(many[1] as Allocation);
  assert.deepEqual(granted([...many, other]), [many[2], other]);
});

test("principals take turns, and the client ids of one principal share its turns", async () => {
  const pool = poolOf();
  let holder = ask(pool, 30 * MiB);
  askOften(pool, 1, 10 * MiB);
  const order: string[] = [];
  for (const name of ["a/x", "a/x", "a/x", "a/y", "b/x", "b/x"]) {
    const allocation = new Allocation();
    const [subject = "", clientId] = name.split("/");
    void pool.wait(allocation, 20 * MiB, { subject, clientId }).then(() => {
      order.push(name);
      holder = allocation;
    });
  }
  for (let left = 6; left > 0; left--) {
    pool.release(holder);
    await Promise.resolve();
  }
  assert.deepEqual(order, ["a/x", "b/x", "a/y", "b/x", "a/x", "a/x"]);
});

test("an allocation beyond the limit runs when half is free, and smaller ones do not pass it", () => {
  const pool = poolOf();
  const before = askOften(pool, 3, 10 * MiB);
  const [huge, second] = askOften(pool, 2, 500 * MiB) as [Allocation, Allocation];
  assert.equal(ask(pool, 10 * MiB).bytes, 0);
  pool.release(before[0] as Allocation);
  assert.deepEqual([huge.bytes, second.bytes], [500 * MiB, 0]);
  assert.equal(pool.chargeFor(huge), 40 * MiB);
});

test("while other ports fill the meter, one large allocation at a time is served, and all small ones", () => {
  const meter = { free: 0 };
  const pool = poolOf(meter);
  const allocations = askOften(pool, 3, MiB);
  assert.equal(granted(allocations).length, 1);
  assert.equal(ask(pool, 4_096).bytes, 4_096);
  meter.free = 100 * MiB;
  pool.admit();
  assert.equal(granted(allocations).length, 3);
});

test("every allocation is served in the end, and nothing is left behind", () => {
  const random = seededRandom(40);
  const pool = poolOf();
  const allocations = new Set<Allocation>();
  const release = (allocation: Allocation): void => {
    pool.release(allocation);
    allocations.delete(allocation);
  };
  for (let step = 0; step < 2_000; step++) {
    allocations.add(ask(pool, 1 + below(random, 2 ** below(random, 25))));
    if (below(random, 10) > 0) {
      release([...allocations][below(random, allocations.size)] as Allocation);
    }
    assert.ok([...allocations].reduce((sum, { bytes }) => sum + bytes, 0) <= 60 * MiB);
  }
  while (allocations.size > 0) {
    release(granted([...allocations])[0] ?? assert.fail("all allocations wait"));
  }
  assert.deepEqual([pool.isCrowded, pool.allowance(new Allocation())], [false, 10 * MiB]);
});
