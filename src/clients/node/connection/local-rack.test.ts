import assert from "node:assert/strict";
import { test } from "node:test";
import * as limits from "../limits.ts";
import { LocalRack } from "./local-rack.ts";
import type { ServerConnection } from "./server-connection.ts";

test("a server is avoided for longer after each failure, until it has worked for a while", (t) => {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  const server = { isReady: true } as ServerConnection;
  const rack = new LocalRack({ stateOf: () => "serving" });
  rack.update([server], undefined);
  const { rackAvoidedMsMin: msMin, rackAvoidedMsMax: msMax } = limits;
  for (const [healthyMs, avoidedMs] of [
    [0, msMin],
    [msMax - 1, 2 * msMin],
    [msMax, msMin],
  ] as const) {
    nowMs += healthyMs;
    // Two reads fail together.
    for (let count = 0; count < 2; count++) rack.readFailed(server);
    nowMs += avoidedMs - 1;
    assert.deepEqual(rack.choose(), []);
    nowMs += 1;
    assert.deepEqual(rack.choose(), [server]);
  }
});
