/** Kills a process that appends with `openLog` at random moments. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { makeFolder } from "../../support/program.ts";
import { SCALE } from "../../support/scale.ts";
import { killEngines } from "./engine-kills.ts";

const KILLS = 40 * SCALE;

test(`${KILLS} random kills of a process with an embedded log lose no acknowledged record`, async (t) => {
  const acknowledged = await killEngines(`${makeFolder(t)}/data`, 1, KILLS);
  t.diagnostic(`${KILLS} kills, ${acknowledged} records acknowledged, 0 lost`);
  assert.ok(acknowledged > KILLS, `${acknowledged} records were acknowledged`);
});
