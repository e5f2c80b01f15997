import assert from "node:assert/strict";

/** `TEST_SCALE` multiplies the kills, power cuts, seeds or clients of the tests that import it. */
export const SCALE: number = Number(process.env["TEST_SCALE"] ?? 1);

assert.ok(Number.isInteger(SCALE) && SCALE >= 1, "TEST_SCALE must be a positive integer");
