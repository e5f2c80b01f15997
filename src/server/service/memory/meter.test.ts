import assert from "node:assert/strict";
import { test } from "node:test";
import { heldEntries } from "#base";
import * as limits from "../limits.ts";
import { headersCost, Holding, Meter, processMeter } from "./meter.ts";
import type { Account } from "./meter.ts";

/** Creates accounts of one meter by name, and records the names of the closed ones. */
function accounts(
  bytesMax: number,
  names: string,
): { cut: string[]; of: (name: string) => Account } {
  const meter = new Meter({ bytesMax });
  const cut: string[] = [];
  const all = new Map(Array.from(names, (name) => [name, meter.open(() => cut.push(name))]));
  return { cut, of: (name) => all.get(name) ?? assert.fail() };
}

test("calls beyond half of their limit reduce the memory for requests and responses", () => {
  const meter = new Meter({ bytesMax: 1_000, callsBytesMax: 8_000 });
  const cut: string[] = [];
  const streams = meter.open(() => cut.push("streams"));
  const reader = meter.open(() => cut.push("reader"));
  assert.ok(streams.begin(4_000));
  assert.equal(meter.free, 1_000);
  assert.ok(streams.begin(2_000));
  assert.equal(meter.free, 750);
  reader.holdResponse(750);
  assert.deepEqual(cut, []);
  reader.holdResponse(1);
  assert.deepEqual(cut, ["reader"]);
  streams.end(2_000);
  assert.equal(meter.free, 1_000);
});

test("beyond the limit the connection that holds the most is closed, and its memory is free", () => {
  const { cut, of } = accounts(1_000, "abc");
  of("a").hold(200);
  of("b").hold(700);
  of("c").hold(100);
  assert.deepEqual(cut, []);
  of("c").hold(1);
  assert.deepEqual(cut, ["b"]);
  assert.equal(of("a").meter.free, 699);
  of("b").hold(10_000);
  assert.equal(of("a").meter.free, 699, "a closed account counts nothing");
  of("a").close();
  assert.equal(of("c").meter.free, 899);
});

test("a slow reader is not closed while connections of the same size read nothing", () => {
  const { cut, of } = accounts(1_000, "abcd");
  for (const name of "abcd") of(name).holdResponse(240);
  of("a").holdResponse(-10);
  of("c").holdResponse(-10);
  of("a").holdResponse(100);
  assert.deepEqual(cut, ["b"]);
  of("c").holdResponse(201);
  assert.deepEqual(cut, ["b", "d"]);
});

test("many small connections are closed together, not one per byte", () => {
  const { cut, of } = accounts(1_600, "abcdefghijklmnop");
  for (const name of "abcdefghijklmnop") of(name).hold(100);
  of("p").hold(1);
  assert.deepEqual(cut, ["a", "b"]);
});

test("calls fill most of their memory, and the rest is for connections with few calls", () => {
  const meter = new Meter({ callsBytesMax: 8_000, bytesMax: 1_000 });
  const open = (): Account => meter.open(() => assert.fail("no connection is closed"));
  const begin = (account: Account): number => {
    let count = 0;
    while (account.begin(10)) count += 1;
    return count;
  };
  const large = open();
  assert.equal(begin(large), 700);
  const others = Array.from({ length: 4 }, open);
  assert.deepEqual(others.map(begin), [11, 9, 8, 8]);
  assert.equal(begin(large), 0);
  assert.equal(meter.free, 580, "the calls leave at least half of the memory for their growth");
  large.end(10);
  large.close();
  large.end(10);
  assert.equal(begin(open()), 664);
});

test("a refused call counts until it is closed", () => {
  const meter = new Meter({ callsBytesMax: 100, bytesMax: 1_000 });
  const cut: string[] = [];
  const account = meter.open((reason) => cut.push(reason));
  const refused = new Holding(account, 400);
  assert.ok(refused.isRejected);
  assert.equal(meter.free, 600);
  refused.end();
  assert.equal(meter.free, 1_000);
  for (let count = 0; count < 3; count++) new Holding(account, 400);
  assert.equal(cut.length, 1);
});

test("the number of calls is limited even if the heap is large", () => {
  const account = new Meter({ callsBytesMax: Infinity }).open(() => undefined);
  for (let count = 0; count < limits.callsMax; count++) assert.ok(account.begin(5_700));
  assert.ok(!account.begin(5_700));
});

test("a call releases its memory once", () => {
  const { of } = accounts(1_000, "a");
  const account = of("a");
  const call = new Holding(account, 100);
  call.hold(150);
  call.holdResponse(30);
  call.holdResponse(-10);
  assert.deepEqual([account.held, account.unread], [170, 20]);
  call.end();
  call.end();
  call.holdResponse(-20);
  assert.deepEqual([account.held, account.unread], [0, 0]);
});

test("a header costs more than its text", () => {
  assert.equal(headersCost([]), 0);
  assert.ok(headersCost(["a", "b"]) > 100);
  assert.ok(headersCost(["a", "b".repeat(1_000)]) > 1_100);
});

test("held entries take up to half of the room, and close no connection", () => {
  const held = { bytes: 300 };
  const meter = new Meter({ bytesMax: 1_000, held });
  assert.equal(meter.free, 700);
  held.bytes = 3_000;
  meter.open((reason) => assert.fail(reason)).hold(600);
  assert.equal(meter.free, -100);
});

test("held entries count only in the meter of the process", (t) => {
  const { bytes } = heldEntries;
  t.after(() => (heldEntries.bytes = bytes));
  heldEntries.bytes = 0;
  const { free } = processMeter();
  heldEntries.bytes = 300;
  assert.deepEqual([processMeter().free, new Meter({ bytesMax: 1_000 }).free], [free - 300, 1_000]);
});
