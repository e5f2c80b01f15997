import assert from "node:assert/strict";
import { test } from "node:test";
import { SCALE } from "../support/scale.ts";
import { runRestoreModel } from "./restore-model.ts";

test("a restore of a random log equals the model at its target, or is rejected", async () => {
  const total = { restored: 0, rejected: 0 };
  for (let seed = 0; seed < 8 * SCALE; seed++) {
    const { restored, rejected } = await runRestoreModel(seed, 8).catch((cause: unknown) => {
      throw new Error(`seed ${seed}: ${String(cause)}`, { cause });
    });
    total.restored += restored;
    total.rejected += rejected;
  }
  assert.ok(total.restored > 50 && total.rejected > 5, JSON.stringify(total));
});
