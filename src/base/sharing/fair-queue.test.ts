import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { FairQueue } from "./fair-queue.ts";

interface Item {
  /** The principal, the client id and the connection, separated by slashes. */
  readonly from: string;
  readonly cost: number;
}

class Queue extends FairQueue<Item> {
  constructor() {
    super(({ cost }) => cost);
  }

  send(from: string, count: number, cost: number): Item[] {
    const [subject = "", clientId, connection] = from.split("/");
    const items = Array.from({ length: count }, () => ({ from, cost }));
    for (const item of items) this.push({ subject, clientId, connection }, item);
    return items;
  }

  /** Serves items until their cost reaches `total`. Returns the percentage that each prefix of a sender has got. */
  serve(total: number): (prefix: string) => number {
    const served: Item[] = [];
    for (let sum = 0; sum < total; sum += served.at(-1)?.cost ?? 0) {
      served.push(this.shift() ?? assert.fail("the queue is empty"));
    }
    return (prefix) => {
      const own = served.filter(({ from }) => from.startsWith(prefix));
      return Math.round((100 * own.reduce((sum, { cost }) => sum + cost, 0)) / total);
    };
  }
}

test("principals, then client ids, then connections get equal shares, whatever the size of their items", () => {
  const queue = new Queue();
  queue.send("a/import/1", 1_000, 8);
  queue.send("a/import/2", 9_000, 1 / 8);
  queue.send("a/report/1", 9_000, 1 / 2);
  queue.send("b/shop/1", 9_000, 1);
  const share = queue.serve(4_000);
  assert.deepEqual(["b", "a/report", "a/import"].map(share), [50, 25, 25]);
  assert.ok(Math.abs(share("a/import/1") - share("a/import/2")) <= 1);
});

for (const small of ["new/x/1", "a/new/1", "a/0/new"]) {
  test(`a small item of ${small} passes the large items of its busy siblings`, () => {
    const queue = new Queue();
    const level = small.split("/").indexOf("new");
    for (let at = 0; at < 10; at++) {
      queue.send(["a", "0", "1"].with(level, `busy${at}`).join("/"), 5, 8);
    }
    queue.serve(20);
    const items = queue.send(small, 3, 1 / 8);
    assert.deepEqual([queue.shift(), queue.shift(), queue.shift()], items);
  });
}

test("a newcomer passes with only one quantum", () => {
  const queue = new Queue();
  queue.send("a", 5, 8);
  queue.send("b", 5, 8);
  queue.serve(8);
  queue.send("new", 100, 1 / 4);
  const order = Array.from({ length: 5 }, () => queue.shift()?.from);
  assert.deepEqual(order, ["new", "new", "new", "new", "b"]);
});

test("a tiny item passes larger newcomers, even after they have used up their credit", () => {
  const queue = new Queue();
  for (const busy of ["a", "b"]) queue.send(busy, 5, 8);
  for (const burst of ["c", "d", "e"]) queue.send(burst, 1, 1);
  for (let turn = 0; turn < 4; turn++) {
    const [tiny] = queue.send("tiny", 1, 1 / 128);
    assert.equal(queue.shift(), tiny);
    queue.shift();
  }
});

test("an endless series of tiny newcomers does not starve a larger one", () => {
  const queue = new Queue();
  queue.send("large", 1, 1);
  const served = Array.from({ length: 20 }, (_, at) => {
    queue.send(`tiny${at}`, 1, 1 / 8);
    return queue.shift()?.from;
  });
  assert.ok(served.includes("large"));
});

test("an endless series of newcomers does not starve the rotation", () => {
  const queue = new Queue();
  queue.send("busy", 1_000, 2);
  let busyCount = 0;
  for (let at = 0; at < 1_000; at++) {
    if (queue.length + busyCount <= 1_000) queue.send(`new${at}`, 1, 1 / 2);
    if (queue.shift()?.from === "busy") busyCount += 1;
  }
  assert.ok(busyCount >= 250, `${busyCount} of 1,000 items`);
});

test("each connection's items stay in order, and `peek` names the item that `shift` returns", () => {
  const name = fc.constantFrom("", "a", "b");
  const step = fc.option(fc.tuple(name, name, name, fc.constantFrom(1 / 128, 1 / 2, 1, 9)), {
    freq: 2,
  });
  const property = fc.property(fc.array(step, { maxLength: 200, size: "max" }), (steps) => {
    const queue = new Queue();
    const expected: Item[] = [];
    const take = (): void => {
      const item = queue.peek();
      assert.equal(queue.shift(), item);
      const at = expected.findIndex(({ from }) => from === item?.from);
      assert.equal(at < 0 ? expected[0] : expected.splice(at, 1)[0], item);
    };
    for (const each of steps) {
      if (each === null) take();
      else expected.push(...queue.send(each.slice(0, 3).join("/"), 1, each[3]));
      assert.deepEqual([queue.length, [...queue].length], [expected.length, expected.length]);
    }
    for (let left = queue.length; left > 0; left--) take();
    assert.deepEqual(expected, []);
  });
  fc.assert(property, { numRuns: 50 });
});

test("a queue that has run empty gives newcomers their full credit again", () => {
  const queue = new Queue();
  for (let round = 0; round < 2; round++) {
    queue.send("busy", 1, 2);
    for (let at = 0; at < 3; at++) queue.send(`new ${at}`, 1, 1);
    const order = Array.from({ length: 4 }, () => queue.shift()?.from);
    assert.deepEqual(order, ["new 0", "new 1", "busy", "new 2"]);
  }
});

test("a lone item is served without computing turns, and keeps its order with later items", (t) => {
  const costOf = t.mock.fn(() => 1);
  const queue = new FairQueue<string>(costOf);
  const sender = { subject: "a" };
  queue.push(sender, "lone");
  assert.deepEqual([queue.peek(), queue.behind(1), [...queue]], ["lone", undefined, ["lone"]]);
  assert.deepEqual([queue.shift(), queue.shift()], ["lone", undefined]);
  assert.equal(costOf.mock.callCount(), 0);
  queue.push(sender, "second");
  queue.unshift(sender, "first");
  queue.push(sender, "third");
  assert.deepEqual([queue.shift(), queue.shift(), queue.shift()], ["first", "second", "third"]);
});
