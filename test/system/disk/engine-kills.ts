import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { below, seededRandom } from "../../../src/base/index.ts";
import { EngineRun } from "./engine-run.ts";

/**
 * Repeatedly kills a process that appends with `openLog`, at random moments. Returns the number of
 * acknowledged records. Throws if one of them is lost.
 */
export async function killEngines(
  directory: string,
  seed: number,
  cycles: number,
): Promise<number> {
  const random = seededRandom(seed);
  const run = new EngineRun(directory);
  for (let cycle = 1; cycle <= cycles; cycle++) {
    const child = run.start({ writers: 1 + below(random, 6), rewrites: true });
    // Sometimes before the log is open, during its recovery from the previous kill.
    if (cycle % 8 > 0) await child.opened();
    await sleep(below(random, 150));
    child.signal("SIGKILL");
    assert.equal(await child.ended, "SIGKILL");
    if (cycle % 10 === 0) await run.verify();
  }
  // On a busy machine, the others may have been killed before they could rewrite a segment.
  assert.equal(await run.start({ writers: 1, groups: 5, rewrites: true }).ended, 0);
  await run.verify("all");
  assert.ok((await run.reclaimedBytes()) > 0, "segments were rewritten");
  return run.acknowledged;
}
