import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { withRig } from "./testing/rig.ts";

test("a repeated call that ends during its read barrier leaves no unhandled rejection", (t) =>
  withRig(async (rig) => {
    await rig.produce(["a"]);
    await rig.leaseOne({ requestId: "r" });
    let pass: (() => void) | undefined;
    t.mock.method(rig.topics, "readBarrier", () => new Promise<void>((end) => (pass = end)));
    const repeated = rig.lease({ requestId: "r" });
    await rig.until(() => pass !== undefined);
    rig.consumers.close();
    await assert.rejects(repeated, { code: "NOT_LEADER" });
    pass?.();
    // The test runner fails a test with an unhandled rejection.
    await nextTurn();
    await nextTurn();
  }));
