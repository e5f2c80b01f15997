import assert from "node:assert/strict";
import { test } from "node:test";
import { Ports } from "../system/support/ports.ts";

/** More ports than one block has. */
const MANY = 120;

test("concurrent searches for free ports never return the same port, whether it is used or not", async () => {
  const ours = new Ports(process.pid);
  const theirs = new Ports(process.pid);
  const given: number[] = [];
  for (let count = 0; count < MANY; count++) given.push(await ours.next(), await theirs.next());
  assert.equal(new Set(given).size, given.length);
});
