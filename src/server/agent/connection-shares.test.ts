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
