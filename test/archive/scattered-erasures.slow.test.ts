import { test } from "node:test";
import { SCALE } from "../support/scale.ts";
import { eraseScattered } from "./scattered-erasures.ts";

test("forgotten ranges leave no content in the archive, or on a follower that was away", async (t) => {
  const sizes = { storedRangesMax: 100, crowdedRanges: 150, segmentBytes: 16_384 };
  await eraseScattered(t, { waves: 12 * SCALE, rangesPerWave: 50, ...sizes });
});
