import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "#base";
import { later, send } from "../testing/delays.ts";
import { addJob, addJobs, finish, holderOf, openQueue } from "../testing/jobs.ts";
import { KEY, resultOf, withRig } from "../testing/rig.ts";

const AUDIT = { ...KEY, group: "audit" };
const DAY_MS = 24 * 3_600_000;

test("an owner with too many retries keeps the ids until it is deleted, and callers learn why", (t) =>
  withRig(async (rig) => {
    await rig.work(AUDIT);
    for (let at = 0; at < 33; at++) {
      await addJobs(rig, `${at}-`, 1_000);
      const leases = await rig.lease({ ...AUDIT, maxLeases: 1_000, waitMs: 30_000 });
      const results = leases.map((lease) => resultOf(lease, "fail", { delayMs: 60_000 }));
      await rig.work({ ...AUDIT, results });
    }
    const error = { code: "RESOURCE_EXHAUSTED", message: /delete the group "audit"/ };
    await assert.rejects(openQueue(rig), error);
    assert.deepEqual([...(await rig.consumers.loaded()).names], ["audit"]);
    await rig.failOver();
    assert.deepEqual([...(await rig.consumers.loaded()).names], ["audit"]);
    await rig.work({ settings: { from: "end" } });
    await addJob(rig, "nightly");
    await finish(rig);
    await assert.rejects(openQueue(rig), error);
    assert.equal(await holderOf(rig, "32-999"), 32_999);
    await rig.pass(DAY_MS + 1);
    await assert.rejects(addJob(rig, "nightly"), error);

    const parents = { topic: "parents" };
    await send(rig, [later("parent", { jobId: "parent" })], parents.topic);
    const outputs = [{ topic: KEY.topic, record: { value: null }, delay: { jobId: "nightly" } }];
    const backlog = new ProglogError("RESOURCE_EXHAUSTED", "the backlog is full");
    // A result that waited for room would lose the error, and its output would count as a duplicate.
    const full = {
      diskRejection: () => undefined,
      backlogRejection: () => backlog,
      take: () => undefined,
    };
    for (const isFull of [false, true]) {
      const lease = await rig.leaseOne(parents);
      const mocked = isFull ? t.mock.method(rig.topics, "room", () => full) : undefined;
      const { refused } = await rig.work({
        ...parents,
        results: [resultOf(lease, "done", { outputs })],
      });
      mocked?.mock.restore();
      assert.match(
        refused[0]?.error.message ?? "",
        /^an output cannot be appended: .*delete the group "audit"/,
      );
      await rig.pass(60_000);
    }
    await rig.leaseOne(parents);

    await rig.consumers.table?.delete(AUDIT);
    await openQueue(rig);
    assert.equal(await holderOf(rig, "nightly"), undefined);
  }));
