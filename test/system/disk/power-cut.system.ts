/** Power cuts with a real file system: ext4 on an image, of which a copy is restored. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { skipUnless } from "../../support/require.ts";
import { SCALE } from "../../support/scale.ts";
import { canMountImages, cutPower, RECORDS_PER_CUT_MIN } from "./power-cuts.ts";

const POWER_CUTS = 10;
const RECORDS_MIN = RECORDS_PER_CUT_MIN * POWER_CUTS;

const needsImages = skipUnless(canMountImages(), "root, loop devices and mkfs.ext4");

// Each round has a new log. In a log that keeps growing, a moment inside a merge takes ever longer to hit.
for (const duringMerges of [false, true]) {
  const when = duringMerges ? "during merges" : "with ext4";
  test(
    `${POWER_CUTS * SCALE} power cuts ${when} lose no acknowledged record`,
    needsImages,
    async () => {
      for (let round = 0; round < SCALE; round++) {
        const seed = 2 * round + (duringMerges ? 5 : 4);
        const acknowledged = await cutPower(seed, POWER_CUTS, duringMerges);
        assert.ok(acknowledged > RECORDS_MIN, `${acknowledged} records were acknowledged`);
      }
    },
  );
}
