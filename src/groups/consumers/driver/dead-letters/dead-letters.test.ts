import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { ProglogError } from "#base";
import {
  bytes,
  DEAD_TOPIC,
  headersOf,
  KEY,
  offsetsOf,
  resultOf,
  textOf,
  withRig,
} from "../testing/rig.ts";

const POLL = { waitMs: 30_000 };

test("the last attempt makes a dead letter, which keeps its origin through a redrive", () =>
  withRig(async (rig) => {
    const headers = [{ key: "kind", value: bytes("x") }];
    await rig.produce(["b", { key: bytes("a"), value: bytes("first"), headers }, "a"], 1);
    const [other, lease] = await rig.lease();
    assert.ok(other && lease);
    const results = [resultOf(other), resultOf(lease, "fail", { error: "no money" })];
    await rig.work({ results, settings: { attempts: 1 } });
    await rig.report(resultOf(await rig.leaseOne(POLL)));
    assert.deepEqual([rig.summary.lagRecords, rig.summary.deadRecords], [0, 1]);
    assert.equal(rig.loggedRecords, 1);

    assert.equal(await rig.consumers.table?.redrive(KEY), 1);
    await rig.failOver();
    assert.deepEqual([rig.summary.lagRecords, rig.summary.deadRecords], [1, 0]);
    const again = await rig.leaseOne();
    assert.deepEqual([again.topic, textOf(again.records[0]?.value)], [DEAD_TOPIC, "first"]);
    await rig.report(resultOf(again, "reject", { error: "still none" }));
    assert.deepEqual(await rig.lease(), []);
    const origin = {
      kind: "x",
      "proglog-topic": "orders",
      "proglog-topic-epoch": String(rig.topics.named("orders")?.id),
      "proglog-partition": "1",
      "proglog-offset": "1",
      "proglog-group": "billing",
      "proglog-attempts": "1",
    };
    const letters = (await rig.read(DEAD_TOPIC)).map(headersOf);
    assert.deepEqual(letters, [
      { ...origin, "proglog-error": "no money" },
      { ...origin, "proglog-error": "still none" },
    ]);
    assert.deepEqual(rig.counts, { done: 2, failed: 2, dead: 2 });
  }, 2));

for (const [name, valueBytes, headerCount] of [
  ["bytes", 2 ** 20 - 3, 1],
  ["headers", 1, 1_000],
] as const) {
  test(`the letter of a record with the most ${name} is whole, and outlasts the record`, () =>
    withRig(async (rig) => {
      const value = new Uint8Array(randomBytes(valueBytes));
      const headers = Array.from({ length: headerCount }, () => ({ key: "h", value: bytes("7") }));
      for (const key of "ab") await rig.produce([{ key: bytes(key), value, headers }]);
      const table = await rig.consumers.loaded();
      for (let round = 0; round < 3; round++) {
        const leases = [await rig.leaseOne(POLL), await rig.leaseOne(POLL)];
        for (const record of leases.flatMap(({ records }) => records)) {
          assert.equal(Buffer.compare(record.value ?? bytes(""), value), 0);
          assert.deepEqual(record.headers.slice(0, headerCount), headers);
        }
        await rig.report(
          ...leases.map((each) => resultOf(each, "reject", { error: "e".repeat(999) })),
        );
        await rig.until(() => rig.counts["dead"] === 2 * (round + 1));
        await rig.replica.retention.removeBefore({ topic: "orders", partition: 0 }, 2);
        assert.equal(await table.redrive(KEY), 2);
      }
      await rig.replica.eraser.eraseRecords(
        { topic: DEAD_TOPIC, partition: 0 },
        { from: 4, to: 5 },
      );
      assert.deepEqual(offsetsOf(await rig.lease(POLL)), [5]);
    }));
}

test("a redrive finds the value for a letter that 0.3.0 has written without it", () =>
  withRig(async (rig) => {
    const value = new Uint8Array(2 ** 20 - 1).fill(7);
    await rig.produce([{ key: bytes("a"), value }]);
    await rig.report(resultOf(await rig.leaseOne()));
    const origin = {
      "topic-epoch": rig.topics.named("orders")?.id,
      partition: 0,
      offset: 0,
      omitted: "too large",
    };
    const headers = Object.entries(origin).map(([name, text]) => ({
      key: `proglog-${name}`,
      value: bytes(String(text)),
    }));
    const to = { topic: DEAD_TOPIC, partition: 0, create: true };
    await rig.topics.append({ key: bytes("a"), value: null, headers }, { to });
    await rig.consumers.table?.redrive(KEY);
    await rig.failOver();
    assert.equal(
      Buffer.compare((await rig.leaseOne(POLL)).records[0]?.value ?? bytes(""), value),
      0,
    );
  }));

test("without room for the topic of dead letters, only their lanes wait", (t) =>
  withRig(async (rig) => {
    await rig.produce(["a", "a", "b"]);
    const full = t.mock.method(rig.replica.appends, "changeTopic", () =>
      Promise.reject(new ProglogError("RESOURCE_EXHAUSTED", "too many topics")),
    );
    await rig.report(resultOf(await rig.leaseOne(), "reject"));
    assert.deepEqual(offsetsOf(await rig.lease()), [2]);
    assert.deepEqual([rig.events, rig.summary.waitingLanes], [["consumer.dead-topic-failed"], 1]);
    full.mock.restore();
    rig.clock.advance(5_000);
    assert.deepEqual(offsetsOf(await rig.lease(POLL)), [1]);
    assert.equal(rig.summary.deadRecords, 1);
  }));

test("skip ends a lease, and the deletion of the letters ends their redrive", () =>
  withRig(async (rig) => {
    await rig.produce(["a", "a", "b"]);
    const table = await rig.consumers.loaded();
    const lease = await rig.leaseOne();
    const position = { topic: "orders", partition: 0, offset: 0 };
    await assert.rejects(table.skip(KEY, { ...position, offset: 1 }), { code: "INVALID_ARGUMENT" });
    await table.skip(KEY, position);
    assert.equal(rig.summary.deadRecords, 1);
    assert.deepEqual(await rig.report(resultOf(lease, "extend")), ["LEASE_LOST"]);
    await table.redrive(KEY);
    await rig.deleteTopic(DEAD_TOPIC);
    const leases = await rig.lease();
    assert.deepEqual([offsetsOf(leases), rig.summary.skippedRecords], [[1, 2], 1]);
    await rig.report(...leases.map((each) => resultOf(each, "reject")));
    await rig.until(() => rig.summary.deadRecords === 2);
    assert.equal(await table.redrive(KEY), 2);
  }));
