import assert from "node:assert/strict";
import { test } from "node:test";
import type { Sender } from "./sender.ts";
import { Shares } from "./shares.ts";

function fill(shares: Shares, senders: readonly Sender[]): void {
  for (let round = 0; round < shares.max; round++) {
    for (const sender of senders) if (shares.roomFor(sender) >= 1) shares.add(sender, 1);
  }
}

const ten = (senderOf: (name: string) => Sender): Sender[] =>
  Array.from({ length: 10 }, (_, at) => senderOf(String(at)));

test("a greedy connection leaves room for other connections, client ids and principals", () => {
  const shares = new Shares(1_024, undefined, { isStrict: true });
  const greedy = { subject: "a", clientId: "import", connection: "1" };
  fill(shares, [greedy]);
  assert.equal(shares.of(greedy), 1_024 * (3 / 4) * (7 / 8) * (7 / 8));
  assert.equal(shares.roomFor(greedy), 0);
  for (const other of [{ connection: "2" }, { clientId: "shop" }, { subject: "b" }]) {
    assert.ok(shares.roomFor({ ...greedy, ...other }) > 64, JSON.stringify(other));
  }
});

test("more connections do not take the room of another anonymous client id", () => {
  const shares = new Shares(1_024, undefined, { isStrict: true });
  fill(
    shares,
    ten((connection) => ({ subject: "", clientId: "import", connection })),
  );
  assert.ok(shares.total <= 1_024 * (7 / 8));
  assert.ok(shares.roomFor({ subject: "", clientId: "shop" }) > 64);
});

test("more client ids do not take the room of another principal", () => {
  const shares = new Shares(1_024, undefined, { isStrict: true });
  fill(
    shares,
    ten((clientId) => ({ subject: "a", clientId })),
  );
  assert.ok(shares.total <= 1_024 * (3 / 4));
});

test("released amounts are free again", () => {
  const shares = new Shares(1_024, undefined, { isStrict: true });
  const one = { subject: "a", clientId: "x", connection: "1" };
  const other = { ...one, connection: "2" };
  const before = shares.roomFor(one);
  shares.add(one, 5);
  shares.add(other, 7);
  shares.add(one, -5);
  assert.deepEqual([shares.of(one), shares.of(other), shares.total], [0, 7, 7]);
  shares.add(other, -7);
  assert.equal(shares.roomFor(one), before);
});
