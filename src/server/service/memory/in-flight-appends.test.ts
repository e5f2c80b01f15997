import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { InFlightAppends } from "./in-flight-appends.ts";

const MiB = 2 ** 20;
const from = (clientId: string) => ({ subject: "", clientId });

/** Eight clients with one large append each have filled the limit. */
function filled(): InFlightAppends {
  const inFlight = new InFlightAppends(8 * MiB);
  for (let at = 0; at < 8; at++) inFlight.add(from(`busy${at}`), MiB);
  assert.equal(inFlight.admits(from("new"), MiB), false);
  return inFlight;
}

test("small appends pass a full limit, until their reserve is full too", () => {
  const inFlight = filled();
  let count = 0;
  for (; count < 10_000 && inFlight.admits(from(`small${count}`), 16_384); count++) {
    inFlight.add(from(`small${count}`), 16_384);
    assert.equal(inFlight.admits(from(`small${count}`), 1), false, "a client gets only a little");
  }
  assert.equal(count, 256);
});

test("a release resumes the oldest waiting append whose client is within its share", async () => {
  const inFlight = filled();
  inFlight.add(from("busy0"), 4 * MiB);
  const resumed: string[] = [];
  const waiting = ["busy0", "gone", "first", "second"].map((name) => ({
    sender: from(name),
    resume: () => {
      resumed.push(name);
      inFlight.add(from(name), MiB);
    },
  }));
  for (const append of waiting) inFlight.wait(append);
  inFlight.cancel(waiting[1] ?? assert.fail());
  for (let at = 1; at <= 5; at++) inFlight.release(from(`busy${at}`), MiB);
  await nextTurn();
  assert.deepEqual(resumed, ["first"]);
});

test("each release can resume an append, but no append is resumed twice", async () => {
  const inFlight = filled();
  const resumed: string[] = [];
  for (const [at, name] of ["first", "second"].entries()) {
    inFlight.wait({ sender: from(name), resume: () => void resumed.push(name) });
    inFlight.release(from(`busy${at}`), MiB);
    await nextTurn();
  }
  assert.deepEqual(resumed, ["first", "second"]);
});
