import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import * as limits from "../limits.ts";
import { HandshakePacer } from "./handshake-pacer.ts";

test("a turn ends when its steps, with the promises that they resolve, have used its time", async () => {
  let nowMs = 0;
  const pacer = new HandshakePacer(() => nowMs);
  for (let count = 0; count < 20; count++) {
    void new Promise<void>((resolve) => pacer.continue(resolve)).then(() => (nowMs += 1));
  }
  for (let turn = 1; turn <= 3; turn++) {
    await nextTurn();
    assert.equal(nowMs, turn * limits.handshakeMsPerTurn);
  }
});

test("begun handshakes go first, hosts take turns, and peers get every second step", async () => {
  const pacer = new HandshakePacer(() => 0);
  const order: string[] = [];
  const step = (name: string) => () => void order.push(name);
  for (const host of ["a", "a", "a", "b"]) pacer.begin(host, step(host));
  pacer.continue(step("begun"));
  for (let count = 0; count < 3; count++) pacer.forPeer(step("peer"));
  await nextTurn();
  assert.equal(order.join(" "), "peer begun peer a peer b a a");
});

test("while connections arrive, handshakes leave half of the time for accepting them", async () => {
  let nowMs = 0;
  let steps = 0;
  const pacer = new HandshakePacer(() => nowMs);
  const step = (): void => {
    steps += 1;
    nowMs += 10;
  };
  for (let count = 0; count < 5; count++) pacer.begin("a", step);
  await nextTurn();
  const seen: number[] = [];
  for (const isAccepting of [true, true, true, false]) {
    nowMs += 4;
    if (isAccepting) pacer.accepted();
    await nextTurn();
    seen.push(steps);
  }
  assert.deepEqual(seen, [1, 1, 2, 3]);
});
