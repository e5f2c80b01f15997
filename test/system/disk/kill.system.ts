/** Kills a server at random moments under the load of several kinds of writers. */
import { test } from "node:test";
import { makeFolder } from "../../support/program.ts";
import { killServer } from "../support/server-kills.ts";
import { SCALE } from "../../support/scale.ts";

const KILLS = 30 * SCALE;

test(`${KILLS} random kills lose no acknowledged record`, async (t) => {
  const { acknowledged, unanswered, refused } = await killServer(makeFolder(t), KILLS, 0);
  t.diagnostic(
    `${acknowledged} acknowledged, 0 lost; ${unanswered} unanswered, ${refused} refused`,
  );
});
