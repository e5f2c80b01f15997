import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { silentObserver } from "#base";
import { ConnectionShares } from "./connection-shares.ts";

test("a connection that gets a user counts only for that user", () => {
  const shares = new ConnectionShares(100, silentObserver);
  const socket = new PassThrough();
  for (let count = 0; count < 200; count++) assert.ok(shares.admit(socket, `user ${count}`));
});

test("idle connections without a login make room for new ones, the oldest first", () => {
  const shares = new ConnectionShares(100, silentObserver);
  const open = (): PassThrough => {
    const socket = new PassThrough();
    assert.ok(shares.admitUntilLogin(socket, "anonymous"));
    return socket;
  };
  const user = open();
  assert.ok(shares.admit(user, "ann"));
  const idle = Array.from({ length: 200 }, open);
  assert.deepEqual(
    idle.flatMap(({ destroyed }, at) => (destroyed ? [] : at)),
    [...idle.keys()].slice(-92),
  );
  assert.equal(user.destroyed, false);
  assert.ok(shares.admit(open(), "bob"));
});
