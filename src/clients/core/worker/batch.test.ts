import assert from "node:assert/strict";
import { test } from "node:test";
import { type Lease, limits } from "#base";
import type { LeaseKeeper } from "./ports.ts";
import { lease, refusal, Script } from "../../../../test/client/worker-script.ts";

test("halving finds one bad record among 100 in 15 calls", async () => {
  const script = new Script();
  let calls = 0;
  void script.consumer.runBatch((records) => {
    calls += 1;
    if (records[0]?.offset === 0) throw new Error("bad");
  });
  await (await script.call()).answer(Array.from({ length: 100 }, (_, at) => lease(`k${at}`, at)));
  const { results } = await script.call();
  assert.deepEqual([calls, results.length, script.warnings.length], [15, 100, 1]);
  assert.deepEqual(
    results.filter((each) => !each.includes("done")),
    ["k0 fail 0"],
  );
});

test("a batch that times out is halved and reported, and its late outputs are dropped", async () => {
  const script = new Script();
  void script.consumer.runBatch(
    async ([, second]) => {
      if (second === undefined) return;
      await new Promise((resolve) => second.signal.addEventListener("abort", resolve));
      second.produce("late", { value: "" });
      script.warnings.push("aborted");
    },
    { timeoutMs: 50 },
  );
  await (await script.call()).answer([lease("a", 0, 1)]);
  const { request } = await script.call(50);
  assert.deepEqual(request.results, [{ lease: "a", offset: 1, outcome: "done" }]);
  assert.match(
    script.warnings.join(),
    /aborted.*none of its records failed when retried individually.*timeoutMs/,
  );
});

test("a batch that closes its consumer is finished, up to a postponed record of each key", async () => {
  const script = new Script();
  void script.consumer.runBatch(async (records) => {
    await script.consumer.close();
    records[1]?.postpone(10);
  });
  await (await script.call()).answer([lease("a", 0, 2, 4), lease("b", 1, 3)]);
  assert.deepEqual((await script.call()).results, ["a done 0", "a release 2", "b done 3"]);
});

/** A lease with one record per character of `keys`, from `offset` on. "-" stands for no key. */
function keyed(name: string, offset: number, keys: string): Lease {
  const plain = lease(name, ...Array.from(keys, (_, at) => offset + at));
  const records = plain.records.map((record, at) => ({
    ...record,
    key: keys[at] === "-" ? null : Buffer.from(keys.charAt(at)),
  }));
  return { ...plain, records };
}

for (const { title, leases, postponed, calls, results, throwsAbove = Infinity, closes = false } of [
  {
    title: "a key's later records in other leases are repeated",
    leases: [keyed("a", 0, "k"), keyed("b", 1, "k"), keyed("c", 2, "kk"), keyed("d", 4, "j")],
    postponed: [1],
    calls: "01234 23",
    results: "a done 0,b release 1,d done 4,c done 2,c done 3",
  },
  {
    title: "records without a key, and those with their own outcome, are not repeated",
    leases: [keyed("a", 0, "-"), keyed("b", 1, "-"), keyed("c", 2, "k"), keyed("d", 3, "k")],
    postponed: [0, 2, 3],
    calls: "0123",
    results: "a release 0,b done 1,c release 2,d release 3",
  },
  {
    title: "another partition is repeated from the first record of any postponed key",
    leases: [keyed("a", 0, "kj"), keyed("b", 2, "xjx")],
    postponed: [0, 1],
    calls: "01234 34",
    results: "a release 0,b done 2,b done 3,b done 4",
  },
  {
    title: "repeated records run before the second half of a failed batch",
    leases: [keyed("a", 0, "k"), keyed("b", 1, "kkk")],
    postponed: [0],
    throwsAbove: 2,
    calls: "0123 01 1 23",
    results: "a release 0,b done 1,b done 2,b done 3",
  },
  {
    title: "a closing worker releases the key's later records",
    leases: [keyed("a", 0, "k"), keyed("b", 1, "k")],
    postponed: [0],
    closes: true,
    calls: "01",
    results: "a release 0,b release 1",
  },
]) {
  test(`after postpone in a batch, ${title}`, async () => {
    const script = new Script();
    const seen: string[] = [];
    void script.consumer.runBatch(async (records) => {
      seen.push(records.map(({ offset }) => offset).join(""));
      if (records.length > throwsAbove) throw new Error("too many");
      if (closes) await script.consumer.close();
      for (const record of records) {
        record.produce("out", { value: "" });
        if (postponed.includes(record.offset)) record.postpone(10);
      }
    });
    await (await script.call()).answer(leases);
    const call = await script.call();
    assert.deepEqual([seen.join(" "), call.results.join()], [calls, results]);
    for (const { outcome, outputs = [] } of call.request.results) {
      assert.equal(outputs.length, outcome === "done" ? 1 : 0);
    }
  });
}

test("wrong options for batches and limits are refused by name", async () => {
  assert.throws(() => new Script({ ratePerSecond: 0 }), /ratePerSecond must be/);
  assert.throws(() => new Script({ groupConcurrency: 1.5 }), /groupConcurrency must be/);
  const { consumer } = new Script({ order: "none" });
  await assert.rejects(consumer.runBatch(String, { size: 1_001 }), /size must be/);
  await assert.rejects(consumer.run(String, { perKey: 2 }), /perKey requires order: "key"/);
});

test("a batch that returns after one lease is lost finishes none of its records", async () => {
  const script = new Script({ leaseMs: 6_000 });
  void script.consumer.runBatch(
    ([first]) => new Promise((resolve) => first?.signal.addEventListener("abort", resolve)),
  );
  await (await script.call()).answer([lease("a", 0), lease("b", 1, 2)]);
  await (await script.call(1_000)).answer([], refusal("a"));
  assert.deepEqual((await script.call()).results, ["b release 1"]);
});

test("keepers get the leases of concurrent batches in calls that a server accepts", async () => {
  const counts: number[] = [];
  const keeper: LeaseKeeper = {
    keep: ({ results }) => counts.push(results.length),
    takeKept: () => undefined,
    close: () => undefined,
  };
  const script = new Script({}, keeper);
  void script.consumer.runBatch(() => new Promise(() => undefined), { size: 600, concurrency: 2 });
  for (const name of "ab") {
    const leases = Array.from({ length: 600 }, (_, at) => lease(`${name}${at}`, at));
    await (await script.call()).answer(leases);
  }
  assert.deepEqual(counts, [600, limits.workResultsMax, 200]);
});
