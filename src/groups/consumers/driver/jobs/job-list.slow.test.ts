import assert from "node:assert/strict";
import { test } from "node:test";
import { CALLER, listAll } from "../testing/jobs.ts";
import { bytes, DEAD_TOPIC, KEY, resultOf, textOf, withRig } from "../testing/rig.ts";
import { pageReadBytesMax } from "./limits.ts";

test("a page reads a bounded amount, however many finished jobs follow a stuck one", (t) =>
  withRig(async (rig) => {
    await rig.produce(["stuck", "stuck"]);
    await rig.report(resultOf(await rig.leaseOne(), "fail", { delayMs: 60_000 }));
    for (let count = 0; count < 40; count++) {
      await rig.produce([{ value: new Uint8Array(200_000) }]);
      await rig.report(resultOf(await rig.leaseOne()));
    }
    await rig.produce(["stuck"]);
    await rig.lease();
    await rig.failOver();
    const log = rig.topics.partition({ topic: KEY.topic, partition: 0 }) ?? assert.fail();
    const { mock } = t.mock.method(log, "read");
    const jobs = await rig.consumers.jobs();
    const pages: number[][] = [];
    let after = "";
    do {
      mock.resetCalls();
      const page = await jobs.list(KEY, { state: "waiting", after }, CALLER);
      let read = 0;
      for (const { result } of mock.calls) {
        for (const { length } of (await result) ?? []) read += length;
      }
      assert.ok(read > 0 && read < 1.25 * pageReadBytesMax, `a page has read ${read} bytes`);
      pages.push(page.jobs.map(({ status }) => status.offset));
      after = page.next;
    } while (after !== "");
    assert.deepEqual(pages, [[1], [], [], [42]]);
  }));

test("a list needs no group, searches keys and values, and ends a page at its size", () =>
  withRig(async (rig) => {
    const large = { value: new Uint8Array(600_000) };
    await rig.produce([{ key: bytes("Ann"), value: null }, "bob", { value: bytes("to ANN") }]);
    for (const record of [large, large]) await rig.produce([record]);
    const found = await listAll(rig, "waiting", { search: "aNN", limit: 1 });
    assert.deepEqual(
      found.map(({ status }) => status.offset),
      [0, 2],
    );
    const jobs = await rig.consumers.jobs();
    assert.equal((await jobs.list(KEY, { state: "waiting" }, CALLER)).jobs.length, 4);
    for (const after of ["x", "0.x", "9999999.0"]) {
      await assert.rejects(listAll(rig, "waiting", { after }), { code: "INVALID_ARGUMENT" });
    }
  }));

test("a reset discards the letter of a job that it runs again", () =>
  withRig(async (rig) => {
    await rig.produce(["a"]);
    const lease = await rig.leaseOne();
    await rig.consumers.ensureDeadTopic(DEAD_TOPIC);
    await rig.report(resultOf(lease, "reject"));
    await rig.until(() => rig.summary.deadRecords === 1);
    assert.equal(textOf((await listAll(rig, "dead"))[0]?.value), "a");
    await rig.consumers.table?.reset({ ...KEY, offsets: [{ partition: 0, offset: 0 }] });
    assert.deepEqual(await listAll(rig, "dead"), []);
    assert.equal(rig.summary.deadRecords, 0);
  }));
