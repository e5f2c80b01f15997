import assert from "node:assert/strict";
import { test } from "node:test";
import {
  checkChange,
  encodeBatch,
  limits,
  partitionOfKey,
  ProglogError,
  rejected,
  silentObserver,
} from "#base";
import type { Observer, RecordInput, ScheduleChange } from "#base";
import { COMPACT_AT_ONCE, compactWhole } from "../../../../cluster/replica/testing/compacted.ts";
import { later, released, send, SMALL, storeOf } from "../testing/delays.ts";
import { bytes, resultOf, withRig } from "../testing/rig.ts";
import { Delays } from "./delays.ts";
import { encodeFloor, encodePending, keyOf } from "./stored.ts";

const HOUR_MS = 3_600_000;

test("more records than fit into memory keep their order through compaction and an election", () =>
  withRig(async (rig) => {
    await rig.failOver(SMALL);
    const ids = Array.from({ length: 30 }, (_, at) => (at * 7) % 30);
    await send(
      rig,
      ids.map((id) => later(`${id}`, { id: `${id}`, delayMs: 1 + id })),
    );
    await send(rig, [
      { id: "20", cancel: true },
      later("last", { id: "0", delayMs: limits.recordDelayMsMax }),
    ]);
    rig.clock.advance(4);
    assert.equal(await released(rig, 3), "1 2 3");
    const name = storeOf(rig).topic;
    await rig.replica.appends.changeTopic({ kind: "set", name, settings: COMPACT_AT_ONCE });
    await compactWhole(rig.replica, name);
    await rig.failOver(SMALL);
    const { count, approximate, records } = await rig.consumers.delayed("orders");
    assert.deepEqual([count, approximate, records[0]?.id], [26, true, "4"]);
    rig.clock.advance(limits.recordDelayMsMax);
    const wanted = ids.filter((id) => id % 20 > 0).sort((a, b) => a - b);
    assert.equal(await released(rig, 29), `${wanted.join(" ")} last`);
  }));

test("the key chooses the partition at the release, and the record is unchanged", () =>
  withRig(async (rig) => {
    const record = {
      key: bytes("k"),
      value: null,
      headers: [{ key: "key", value: null }],
      timestampMs: 7,
    };
    await send(rig, [{ record, delayMs: 5 }]);
    await rig.replica.appends.changeTopic({ kind: "set", name: "orders", partitions: 7 });
    rig.clock.advance(5);
    const partition = partitionOfKey(record.key, 7);
    assert.notEqual(partition, 0);
    await released(rig, 1, "orders", partition);
    assert.deepEqual(await rig.read("orders", partition), [{ offset: 0, ...record }]);
  }));

test("a named partition holds against the key, after an election and for each occurrence", () =>
  withRig(async (rig) => {
    await rig.produce(["a"]);
    await rig.replica.appends.changeTopic({ kind: "set", name: "orders", partitions: 7 });
    const key = bytes("k");
    const partition = (partitionOfKey(key, 7) % 6) + 1;
    await send(rig, [
      { record: { key, value: bytes("once") }, partition, delayMs: 5 },
      { record: { key, value: bytes("hourly") }, partition, id: "report", cron: "0 * * * *" },
    ]);
    await rig.failOver();
    rig.clock.advance(HOUR_MS);
    assert.equal(await released(rig, 2, "orders", partition), "once hourly");
    rig.clock.advance(HOUR_MS);
    assert.equal(await released(rig, 3, "orders", partition), "once hourly hourly");
  }));

test("missed occurrences become one, also if the schedule is sent again first", () =>
  withRig(async (rig) => {
    const hourly = { id: "report", cron: "0 * * * *" };
    assert.equal((await send(rig, [later("old", hourly)]))[0]?.atMs, HOUR_MS);
    // No timer runs, as in an outage.
    rig.clock.ms += 5 * HOUR_MS;
    await send(rig, [later("new", hourly)]);
    await released(rig, 1);
    await rig.failOver();
    assert.equal((await rig.consumers.delayed("orders")).records[0]?.atMs, 6 * HOUR_MS);
    rig.clock.advance(HOUR_MS);
    assert.equal(await released(rig, 2), "new new");
  }));

test("the largest schedule fits into an entry with its release", () =>
  withRig(async (rig) => {
    const headers = Array.from({ length: limits.delayedHeadersMax }, () => ({
      key: "",
      value: null,
    }));
    const record = { value: new Uint8Array(limits.delayedRecordBytesMax), headers };
    await send(rig, [{ record, id: "\0".repeat(256), cron: "@hourly" }]);
    rig.clock.advance(HOUR_MS);
    assert.equal((await released(rig, 1)).length, limits.delayedRecordBytesMax);
  }));

test("a schedule whose zone this leader does not know stays, and holds up no other record", () =>
  withRig(async (rig) => {
    await send(rig, [later("other", { delayMs: 5 })]);
    const terms = { id: "a", cron: "@daily", timeZone: "Europe/New" };
    const stored = [
      encodePending(keyOf("a"), 1, { terms, record: { value: null } }),
      encodeFloor({ atMs: 1, offset: 0 }),
    ];
    await rig.topics.appendBatch(encodeBatch(stored, { nowMs: 1 }), { to: storeOf(rig) });
    await rig.failOver();
    rig.clock.advance(5);
    assert.equal(await released(rig, 1), "other");
    assert.match((await rig.consumers.delayed("orders")).records[0]?.problem ?? "", /Europe\/New/);
    assert.deepEqual(rig.events, ["delay.failed"]);
  }));

test("unreadable records are reported, wait for their repair, and hold up no other topic", (t) =>
  withRig(async (rig) => {
    for (const topic of ["orders", "news"]) await send(rig, [later(topic, { delayMs: 5 })], topic);
    const read = t.mock.method(storeOf(rig), "read", () =>
      Promise.reject(new ProglogError("DATA_LOSS", "damaged")),
    );
    rig.clock.advance(5);
    assert.equal(await released(rig, 1, "news"), "news");
    assert.deepEqual(rig.events, ["delay.failed"]);
    read.mock.restore();
    rig.clock.advance(2_000);
    assert.equal(await released(rig, 1), "orders");
  }));

test("a topic's schema applies when a record is accepted, and not at its release", () =>
  withRig(async (rig) => {
    await send(rig, [later("before", { delayMs: 5 })]);
    await rig.replica.appends.changeTopic({
      kind: "set",
      name: "orders",
      settings: { "schema.validation": "value" },
    });
    const checkRecords = (): unknown => Promise.resolve(new Map([[0, rejected("no order")]]));
    Object.defineProperty(rig.topics, "validator", { value: { checkRecords } });
    for (const fields of [{ delayMs: 1 }, { dedupeId: "a" }]) {
      await assert.rejects(send(rig, [later("after", fields)]), /no order/);
    }
    rig.clock.advance(5);
    assert.equal(await released(rig, 1), "before");
  }));

test("a duplicate gets the first answer after an election, until its window ends", () =>
  withRig(async (rig) => {
    const change = later("a", { dedupeId: "a", delayMs: 10 });
    const [first, second] = await send(rig, [change, change]);
    assert.deepEqual(second, { ...first, duplicate: true });
    await rig.failOver();
    rig.clock.advance(HOUR_MS);
    assert.deepEqual(await send(rig, [change]), [second]);
    assert.equal(await released(rig, 1), "a");
    rig.clock.advance(1);
    assert.equal((await send(rig, [change]))[0]?.duplicate, false);
  }));

test("within one call, the dedupeId identifies a duplicate, and the id does not", () =>
  withRig(async (rig) => {
    const results = await send(rig, [
      later("first", { id: "a", dedupeId: "x", delayMs: 1 }),
      later("duplicate", { id: "b", dedupeId: "x", delayMs: 2 }),
      later("other", { id: "x", dedupeId: "y", delayMs: 3 }),
    ]);
    assert.deepEqual(
      results.map(({ duplicate }) => duplicate),
      [false, true, false],
    );
    rig.clock.advance(3);
    assert.equal(await released(rig, 2), "first other");
  }));

for (const dedupeMs of [50, 2 * HOUR_MS]) {
  test(`a dedupeMs of ${dedupeMs} replaces the default window`, () =>
    withRig(async (rig) => {
      const change = later("a", { dedupeId: "a", dedupeMs });
      await send(rig, [change]);
      rig.clock.advance(dedupeMs);
      assert.equal((await send(rig, [change]))[0]?.duplicate, true);
      rig.clock.advance(1);
      assert.equal((await send(rig, [change]))[0]?.duplicate, false);
      assert.equal(await released(rig, 2), "a a");
    }));
}

test("a subject that has used its share of markers leaves room for another, and gets it back", () =>
  withRig(async (rig) => {
    await rig.failOver(SMALL);
    const once = (dedupeId: string): ScheduleChange => later("x", { dedupeId });
    await send(rig, "abcdef".split("").map(once), "orders", "shop");
    await assert.rejects(send(rig, [once("g")], "orders", "shop"), {
      code: "RESOURCE_EXHAUSTED",
      notAppended: true,
    });
    assert.equal((await send(rig, [once("a")], "orders", "shop"))[0]?.duplicate, true);
    assert.equal((await send(rig, [once("a")], "news", "press"))[0]?.duplicate, false);
    await rig.pass(2 * HOUR_MS);
    await send(rig, [once("g")], "orders", "shop");
  }));

test("the limit of markers warns first, and blames the largest topic if the client may know it", () =>
  withRig(async (rig) => {
    const warnings: unknown[] = [];
    let ratio: number | undefined;
    const observer: Observer = {
      ...silentObserver,
      log: (_level, event, { table, topic, subject } = {}) => {
        if (event === "table.nearly-full") warnings.push([table, topic, subject]);
      },
      gauge: (_name, value, labels) => {
        if (labels?.["table"] === "dedupe_ids") ratio = value;
      },
    };
    await rig.failOver({ ...SMALL, observer, mayProduce: (subject) => subject === "shop" });
    const once = (dedupeId: string): ScheduleChange => later("x", { dedupeId });
    await send(rig, [once("a")], "news", "shop");
    await send(rig, "abcd".split("").map(once), "orders", "shop");
    await rig.pass(1_000);
    assert.deepEqual([ratio, warnings], [5 / 6, [["dedupe_ids", "orders", "shop"]]]);
    await send(rig, [once("e")], "orders", "shop");
    await assert.rejects(
      send(rig, [once("b")], "news", "shop"),
      /"orders" holds the most dedupeIds \(5\)/,
    );
    await assert.rejects(send(rig, [once("b")], "news", "press"), {
      message: /^(?!.*orders).*Another topic/,
    });
    rig.consumers.close();
    assert.equal(ratio, undefined);
  }));

test("a traceparent of any size leaves room for the link of a release", () =>
  withRig(async (rig) => {
    const parent = {
      key: "traceparent",
      value: new Uint8Array(limits.delayedRecordBytesMax - 100),
    };
    await send(rig, [{ record: { value: null, headers: [parent] }, id: "a", cron: "@hourly" }]);
    await rig.failOver();
    rig.clock.advance(HOUR_MS);
    await released(rig, 1);
    const sizes = (await rig.read("orders"))[0]?.headers.map(({ value }) => value?.length);
    assert.deepEqual(sizes, [parent.value.length, `${HOUR_MS} allow a`.length, 55]);
  }));

test("the most headers that a pending record can have leave room for those of the server", () =>
  withRig(async (rig) => {
    const recordOf = (count: number): RecordInput => ({
      value: null,
      headers: Array.from({ length: count }, () => ({ key: "traceparent", value: bytes("p") })),
    });
    for (const [count, fields] of [
      [limits.delayedHeadersMax, { id: "a", everyMs: HOUR_MS }],
      [limits.delayedHeadersMax - 1, { id: "b", everyMs: HOUR_MS, tenant: "t" }],
      [limits.delayedHeadersMax - 2, { jobId: "c", delayMs: HOUR_MS, tenant: "t" }],
    ] as const) {
      assert.throws(() => checkChange({ record: recordOf(count + 1), ...fields }), {
        code: "RECORD_TOO_LARGE",
      });
      await send(rig, [{ record: recordOf(count), ...fields }]);
    }
    rig.clock.advance(HOUR_MS);
    await released(rig, 3);
    const counts = (await rig.read("orders")).map(({ headers }) => headers.length);
    assert.deepEqual(counts, [1_000, 1_000, 1_000]);
  }));

test("a call with a bad change applies none", () =>
  withRig(async (rig) => {
    for (const bad of [{ atMs: 1e14 }, { delayMs: 1, partition: 1 }, { id: "a", cron: "x" }]) {
      await assert.rejects(send(rig, [later("good", { delayMs: 1 }), later("bad", bad)]), {
        notAppended: true,
      });
    }
    assert.equal(storeOf(rig).highWatermark, 0);
  }));

test("cancellations and refused times create no topic", () =>
  withRig(async (rig) => {
    await rig.produce(["a"]);
    const delay = { id: "a", cancel: true };
    assert.equal((await send(rig, [delay]))[0]?.id, "a");
    const outputs = [{ topic: "orders", record: { value: null }, delay }];
    const results = (await rig.lease()).map((lease) => resultOf(lease, "done", { outputs }));
    assert.deepEqual(await rig.report(...results), []);
    for (const bad of [{ atMs: 1e14 }, { id: "a", cron: "0 0 30 2 *" }]) {
      await assert.rejects(send(rig, [later("bad", bad)]), { notAppended: true });
    }
    assert.throws(() => storeOf(rig), { code: "UNKNOWN_LOG" });
  }));

test("delayed outputs take effect once, and a missing topic fails only their record", () =>
  withRig(async (rig) => {
    await rig.produce(["a", "b"]);
    const results = (await rig.lease()).map((lease, at) => {
      const topic = at === 0 ? "orders" : "absent";
      return resultOf(lease, "done", {
        outputs: [{ topic, record: { value: bytes("c") }, delay: { delayMs: 5 } }],
      });
    });
    assert.deepEqual(await rig.report(...results), ["UNKNOWN_LOG"]);
    await rig.report(...results);
    assert.equal((await rig.consumers.delayed("orders")).count, 1);
    rig.clock.advance(5);
    assert.equal(await released(rig, 3), "a b c");
  }));

test("if its storage is unavailable, a delayed output fails the call and not its record", () =>
  withRig(async (rig) => {
    await rig.produce(["a"]);
    const outputs = [{ topic: "orders", record: { value: null }, delay: { delayMs: 5 } }];
    const result = resultOf(await rig.leaseOne(), "done", { outputs });
    const refusal = new ProglogError("UNAVAILABLE", "offline", { details: { retryable: "false" } });
    await rig.failOver({ changeTopic: () => Promise.reject(refusal) });
    await assert.rejects(rig.report(result), { message: "offline", retryable: false });
  }));

test("a topic that is created again has no pending records and no markers", () =>
  withRig(async (rig) => {
    await send(rig, [later("old", { delayMs: 5, dedupeId: "a" })]);
    const { topic } = storeOf(rig);
    await rig.deleteTopic("orders");
    await send(rig, [later("new", { delayMs: 5, dedupeId: "a" })]);
    await rig.until(() => rig.topics.named(topic) === undefined, 100);
    assert.equal(await released(rig, 1), "new");
  }));

test("a schedule without an occurrence ends its round, because the search is slow", () =>
  withRig(async (rig) => {
    await send(rig, [later("first", { id: "a", cron: "@daily" }), later("second", { delayMs: 1 })]);
    const never = (): Promise<void> =>
      assert.rejects(send(rig, [later("x", { id: "b", cron: "0 0 30 2 *" })]), /no future/);
    const ends: string[] = [];
    await Promise.all([
      send(rig, [later("good", { delayMs: 1 })]).then(() => ends.push("commit")),
      ...[never(), never()].map((call) => call.then(() => ends.push("refusal"))),
    ]);
    assert.deepEqual(ends, ["refusal", "commit", "refusal"]);
  }));

test("a record that is erased between its read and its round is not released", (t) =>
  withRig(async (rig) => {
    await send(rig, [later("erased", { delayMs: 5 }), later("kept", { delayMs: 5 })]);
    const store = storeOf(rig);
    const before = await store.read(0, 1);
    await rig.replica.eraser.eraseRecords(store, { from: 0, to: 1 });
    t.mock.method(store, "read", () => Promise.resolve(before));
    rig.clock.advance(5);
    assert.equal(await released(rig, 1), "kept");
  }));

test("a record that is replaced during its read is not released, and its replacement is", (t) =>
  withRig(async (rig) => {
    await send(rig, [later("old", { id: "a", delayMs: 5 }), later("other", { delayMs: 5 })]);
    const store = storeOf(rig);
    const read = store.read.bind(store);
    const replaceAndRead: typeof read = async (...request) => {
      await send(rig, [later("new", { id: "a", delayMs: 10 })]);
      return read(...request);
    };
    t.mock.method(store, "read", replaceAndRead, { times: 1 });
    rig.clock.advance(5);
    assert.equal(await released(rig, 1), "other");
    rig.clock.advance(10);
    assert.equal(await released(rig, 2), "other new");
  }));

test("a record is not released early if the clock is set back during its read", (t) =>
  withRig(async (rig) => {
    await send(rig, [later("due", { delayMs: 1 }), later("not yet", { delayMs: 5 })]);
    const store = storeOf(rig);
    const read = store.read.bind(store);
    const setBackAndRead: typeof read = (...request) => {
      t.mock.method(rig.clock, "now", () => rig.clock.ms - 3);
      return read(...request);
    };
    t.mock.method(store, "read", setBackAndRead, { times: 1 });
    rig.clock.advance(5);
    assert.equal(await released(rig, 1), "due");
    rig.clock.advance(3);
    assert.equal(await released(rig, 2), "due not yet");
  }));

test("a leader change rejects every queued call, even if the calls take turns with due records", (t) =>
  withRig(async (rig) => {
    const runs = t.mock.method(Delays.prototype, "run");
    await send(rig, [later("due", { delayMs: 5 })]);
    const { topics } = runs.mock.calls[0]?.this as Delays;
    topics.wake(topics.find("orders") ?? assert.fail());
    const codes: string[] = [];
    for (const jobId of ["a", "b", "c"]) {
      send(rig, [later("job", { jobId })], "orders", "client").catch((error: unknown) =>
        codes.push(ProglogError.from(error).code),
      );
    }
    await rig.failOver();
    assert.deepEqual(codes, ["NOT_LEADER", "NOT_LEADER", "NOT_LEADER"]);
  }));
