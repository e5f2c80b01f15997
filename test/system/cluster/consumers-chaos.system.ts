/** A short run of the proof `consumers-chaos`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { describeFigures, runConsumersChaos } from "../../chaos/consumers/run.ts";
import { makeFolder } from "../../support/program.ts";

test("consumers keep the order of keys and append each output once while servers and workers fail", async (t) => {
  // Few kinds, so that each has its turn.
  const outages = ["kill", "pause", "partition", "worker-partition"];
  const folder = makeFolder(t);
  const { violations, figures } = await runConsumersChaos({
    seed: 1,
    seconds: 20,
    outages,
    folder,
  });
  t.diagnostic(describeFigures(figures));
  assert.deepEqual(violations.slice(0, 20), []);
  assert.ok((figures["failures"] ?? 0) > 0, "handlers have run and failed");
});
