/** Faults that the explorer has found, and that its sample in CI would rarely hit. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { checkRepaired } from "./checks.ts";
import { explore } from "./explore.ts";
import { describeKinds } from "./report.ts";
import { snapshotOf } from "./snapshot.ts";

describe("the storage engine", () => {
  test("drops a segment whose unlink reports EIO after deleting the file", async () => {
    const filter = {
      states: ["old-level"],
      first: ["delete"],
      second: ["verify"],
      outcomes: ["EIO"],
    } as const;
    const { findings } = await explore({ ...filter, seed: 1, schedules: 20 });
    assert.deepEqual(describeKinds(findings), []);
  });

  test("leaves no .newest file after a marker has cancelled an eviction", async () => {
    const filter = {
      states: ["tiered"],
      first: ["evict"],
      second: ["marker"],
      outcomes: ["resume"],
    } as const;
    const { findings } = await explore({ ...filter, seed: 1, schedules: 20 });
    assert.deepEqual(describeKinds(findings), []);
  });

  test("repairs a .side file of an embedded log without committing its entries", async () => {
    const driver = await (await snapshotOf("embedded-bad-side")).open();
    await driver.finishWork();
    await checkRepaired(driver);
    await driver.continueUse();
    const { log } = await driver.reopen(driver.machine.successor(), "kill");
    assert.equal(log.commitIndex, 0);
  });

  test("first fetches back the segment that a read waits for", async () => {
    const { log } = await (await snapshotOf("first-pack-expired")).open();
    await assert.rejects(log.entries.committed.read(1, 1), { code: "OFFSET_OUT_OF_RANGE" });
    assert.equal(log.entries.firstIndex, log.control.logStart.index);
  });
});
