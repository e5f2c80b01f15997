import assert from "node:assert/strict";
import { test } from "node:test";
import { kafkaLeaderStayMs as stayMs, kafkaRedirectSamplesMax } from "../limits.ts";
import { Redirects } from "./redirects.ts";

function leader() {
  const redirects = new Redirects(0);
  return (partition: { highWatermark: number }, offset: number, nowMs: number): boolean => {
    const isRedirected = redirects.allows(partition, offset, nowMs);
    if (isRedirected) redirects.add(partition, offset, nowMs);
    return isRedirected;
  };
}

test("a client that returns at the same offset stays on the leader, counted from its return", () => {
  const redirects = leader();
  const [one, other] = [100, 100].map((highWatermark) => ({ highWatermark }));
  assert.ok(one && other);
  assert.equal(redirects(one, 0, 0), true);
  // The client has waited for a follower that it cannot reach.
  const returnMs = 2 * stayMs;
  assert.equal(redirects(one, 0, returnMs), false);
  assert.equal(redirects(one, 10, returnMs + stayMs - 1), false);
  assert.equal(redirects(other, 0, returnMs + stayMs - 1), false);
  assert.equal(redirects(one, 20, returnMs + stayMs), true);
});

test("a client that has advanced is redirected again immediately", () => {
  const redirects = leader();
  const partition = { highWatermark: 100 };
  assert.deepEqual([redirects(partition, 0, 0), redirects(partition, 1, 1)], [true, true]);
});

test("in an idle partition, only a quick return shows that the redirect was ignored", () => {
  const redirects = leader();
  const idle = { highWatermark: 5 };
  assert.equal(redirects(idle, 5, 0), true);
  assert.equal(redirects(idle, 5, stayMs), true);
  assert.equal(redirects(idle, 5, stayMs + 1), false);
});

test("an ignored redirect is noticed among more partitions than are sampled", () => {
  const redirects = leader();
  const partitions = Array.from({ length: 3 * kafkaRedirectSamplesMax }, () => ({
    highWatermark: 1,
  }));
  assert.ok(partitions.every((partition) => redirects(partition, 0, 0)));
  assert.ok(partitions.every((partition) => !redirects(partition, 0, 1)));
});

test("old samples make room for new partitions", () => {
  const redirects = leader();
  for (let count = 0; count < kafkaRedirectSamplesMax; count++) {
    redirects({ highWatermark: 1 }, 0, 0);
  }
  const added = { highWatermark: 1 };
  assert.deepEqual([redirects(added, 0, stayMs), redirects(added, 0, stayMs)], [true, false]);
});

test("a partition that keeps returning is noticed while the samples are full", () => {
  const redirects = leader();
  for (let count = 0; count < kafkaRedirectSamplesMax; count++) {
    redirects({ highWatermark: 1 }, 0, 0);
  }
  const damaged = { highWatermark: 1 };
  assert.deepEqual([redirects(damaged, 0, 1), redirects(damaged, 0, 2)], [true, false]);
});

test("after its stay on the leader, a client gets another redirect at the same offset", () => {
  const redirects = leader();
  const partition = { highWatermark: 100 };
  assert.deepEqual(
    [0, 1, 1 + stayMs].map((nowMs) => redirects(partition, 0, nowMs)),
    [true, false, true],
  );
});

test("a full table of samples drops the least recently redirected partition once that is old", () => {
  const redirects = leader();
  const [renewed, oldest, ...others] = Array.from({ length: kafkaRedirectSamplesMax }, () => ({
    highWatermark: 9,
  }));
  assert.ok(renewed && oldest);
  for (const partition of [renewed, oldest, ...others]) redirects(partition, 0, 0);
  redirects(renewed, 1, 1);
  redirects({ highWatermark: 9 }, 0, stayMs);
  assert.equal(redirects(oldest, 0, stayMs), true, "its sample is gone");
  assert.equal(redirects(renewed, 1, stayMs), false, "its sample has stayed");
});
