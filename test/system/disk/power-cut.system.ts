/** Power cuts with a real file system: ext4 on an image, of which a copy is restored. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { skipUnless } from "../../support/require.ts";
import { canMountImages, cutPower, RECORDS_PER_CUT_MIN } from "./power-cuts.ts";

const POWER_CUTS = 10;
const RECORDS_MIN = RECORDS_PER_CUT_MIN * POWER_CUTS;

const needsImages = skipUnless(canMountImages(), "root, loop devices and mkfs.ext4");

test(`${POWER_CUTS} power cuts with ext4 lose no acknowledged record`, needsImages, async (t) => {
  const acknowledged = await cutPower(4, POWER_CUTS);
  t.diagnostic(`${POWER_CUTS} power cuts, ${acknowledged} records acknowledged, 0 lost`);
  assert.ok(acknowledged > RECORDS_MIN, `${acknowledged} records were acknowledged`);
});

test(
  `${POWER_CUTS} power cuts during merges lose no acknowledged record`,
  needsImages,
  async () => {
    const acknowledged = await cutPower(5, POWER_CUTS, true);
    assert.ok(acknowledged > RECORDS_MIN, `${acknowledged} records were acknowledged`);
  },
);
