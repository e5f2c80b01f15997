/** One remedy with the default segment size. `remedies.prove.ts` tries all. */
import { test } from "node:test";
import { skipUnless } from "../../support/require.ts";
import { canMount } from "../support/mounts.ts";
import { DELETE_FROM_ONE_SEGMENT, tryRemedy } from "./remedies.ts";

test(
  "three full servers accept appends again after a topic in their only segment is deleted",
  skipUnless(canMount(), "root that may mount"),
  async (t) => t.diagnostic(`${(await tryRemedy(DELETE_FROM_ONE_SEGMENT)).toFixed()} s`),
);
