import assert from "node:assert/strict";
import { test } from "node:test";
import { QuotaServer, RATE } from "../../server/service/clients/testing/fixtures.ts";
import * as limits from "./limits.ts";
import { fetchAllowance, ProducePace } from "./throttling.ts";

/** A connection that records when each of its held Produce requests may start. */
function connectionTo(server: QuotaServer) {
  const client = server.session();
  const startsMs: number[] = [];
  const pace: ProducePace = new ProducePace(() => {
    if (!pace.holds(client)) startsMs.push(server.clock.monotonic());
  });
  return { client, pace, startsMs };
}

test("each request waits until the previous one is paid, and only that counts as throttled", () => {
  const server = new QuotaServer();
  const { client, pace, startsMs } = connectionTo(server);
  assert.equal(pace.holds(client), false);
  for (const bytes of [2 * RATE, RATE]) {
    pace.charge(client, bytes);
    assert.equal(pace.holds(client), true);
    server.clock.advance(1_000);
    assert.deepEqual([pace.isHolding, pace.mayHold], [false, false]);
  }
  assert.deepEqual([startsMs, server.throttledMsLater()], [[1_000, 2_000], 2_000]);
});

test("a connection that closes while it is held leaves no timer, and is no longer throttled", () => {
  const server = new QuotaServer();
  const { client, pace } = connectionTo(server);
  client.produced(2 * RATE);
  assert.equal(pace.holds(client), true);
  server.clock.advance(250);
  pace.close();
  pace.close();
  assert.deepEqual([server.clock.timerCount, server.throttledMsLater()], [0, 250]);
});

test("a hold that ends before its timer does not keep the next hold from getting one", () => {
  const server = new QuotaServer();
  const { client, pace, startsMs } = connectionTo(server);
  client.produced(2 * RATE);
  assert.equal(pace.holds(client), true);
  server.setRate(undefined);
  assert.equal(pace.holds(client), false);
  server.setRate(RATE);
  pace.charge(client, 0);
  assert.equal(pace.holds(client), true);
  server.clock.advance(1_000);
  assert.deepEqual(startsMs, [1_000]);
});

test("only the first request of a connection stops waiting after a limit", () => {
  const server = new QuotaServer();
  const { client, pace, startsMs } = connectionTo(server);
  const limitMs = limits.kafkaFirstProduceHoldMsMax;
  client.produced(RATE + 3 * limitMs);
  for (let count = 0; count < 2; count++) {
    assert.equal(pace.holds(client), true);
    server.clock.advance(count === 0 ? limitMs : 2 * limitMs);
    pace.charge(client, 0);
  }
  assert.deepEqual(startsMs, [limitMs, 3 * limitMs]);
});

test("a fetch that does not get its turn in time may have no records", async () => {
  const server = new QuotaServer();
  const session = server.session();
  session.consumed("orders", 100 * RATE);
  const allowance = fetchAllowance({ session, version: 11, ending: new AbortController().signal });
  server.clock.advance(limits.kafkaFetchThrottleMsMax);
  assert.deepEqual(await allowance, { bytesMax: 0, heldMs: limits.kafkaFetchThrottleMsMax });
});
