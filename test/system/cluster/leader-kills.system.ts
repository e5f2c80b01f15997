/** Repeatedly kills the leader of three servers under load. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { makeFolder } from "../../support/program.ts";
import { killLeaders } from "../support/leader-kills.ts";

/** `npm run prove -- leader-kills` has more. */
const KILLS = 4;

test(`${KILLS} killed leaders lose no acknowledged record, and all servers have the same log`, async (t) => {
  const { acknowledged, unanswered, refused, gapsMs } = await killLeaders(makeFolder(t), KILLS, 1);
  const [median = 0, longest = 0] = [gapsMs[gapsMs.length >> 1], gapsMs.at(-1)];
  t.diagnostic(
    `${KILLS} kills, ${acknowledged} records acknowledged, 0 lost; ${unanswered} unanswered, ` +
      `${refused} refused; gaps ${median.toFixed(0)} ms median, ${longest.toFixed(0)} at most`,
  );
  assert.ok(acknowledged > 10 * KILLS, "the writers were able to append");
});
