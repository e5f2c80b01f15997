import assert from "node:assert/strict";
import { test } from "node:test";
import { checkConsumerName } from "../consumer/name.ts";
import { encodeTexts } from "../records/texts.ts";
import { checkTopicSettings, unknownTopicSetting } from "../topic-settings.ts";
import { checkTopicName } from "../topic.ts";
import { checkArray, checkScalar, describeValue } from "./describe-value.ts";
import { parseSize } from "./units.ts";
import { unknownOptions } from "./unknown-options.ts";

test("size units are case-insensitive, and binary only with an i", () => {
  const units = {
    B: 1,
    kB: 1e3,
    MB: 1e6,
    GB: 1e9,
    TB: 1e12,
    KiB: 2 ** 10,
    MiB: 2 ** 20,
    GiB: 2 ** 30,
    TiB: 2 ** 40,
    Gi: 2 ** 30,
  };
  for (const [unit, bytes] of Object.entries(units)) {
    for (const spelling of [unit, unit.toLowerCase(), ` ${unit.toUpperCase()}`]) {
      assert.equal(parseSize(`50${spelling}`), 50 * bytes, spelling);
    }
  }
  for (const text of ["10G", "GB", "-1kB", "1constructor"]) {
    assert.equal(parseSize(text), undefined);
  }
});

test("an array or an object in the wrong place is described as such", () => {
  assert.deepEqual([["a"], Object.create(null), new Map(), "5", 5n, null].map(describeValue), [
    "an array",
    "an object",
    "a Map",
    '"5"',
    "5n",
    "null",
  ]);
  assert.throws(() => checkScalar("group", "a string", {}), /not an object/);
  assert.throws(() => checkScalar("group", "a string", ["a", "b"]), /not an array/);
  assert.doesNotThrow(() => checkScalar("group", "a string", ["a"]));
  assert.throws(() => checkArray("records", {}, "f([])"), /not an object: use f/);
  const encode = (record: unknown) => encodeTexts(record as never, (text) => Buffer.from(text));
  assert.throws(() => encode([{ value: "a" }]), /a record must be .* not an array/);
  assert.throws(() => encode({ value: [1] }), /not an array: convert it with JSON/);
  assert.throws(() => checkConsumerName({ groupId: "a" } as never), /not an object/);
  assert.throws(() => checkTopicName({ topic: "a" } as never), /not an object/);
});

test("a broker setting or a unit in a topic's settings gets a hint", () => {
  assert.match(unknownTopicSetting("num.partitions"), /--partitions/);
  assert.match(unknownTopicSetting("log.retention.hours"), /use retention.ms, .* milliseconds/);
  assert.throws(() => checkTopicSettings({ "retention.bytes": "50KB" }), /write 50000$/);
});

test("several topic settings in one value get a hint", () => {
  assert.throws(
    () => checkTopicSettings({ "retention.ms": "100000,cleanup.policy=compact" }),
    /repeat --set/,
  );
  assert.throws(
    () => checkTopicSettings({ "cleanup.policy": "compact,retention.ms=1" }),
    /repeat --set/,
  );
});

test("options of BullMQ and kafkajs get a hint that fits the call", () => {
  const messageOf = (call: string, name: string) => unknownOptions(call, { [name]: 1 }, {}) ?? "";
  assert.match(messageOf("send()", "jobId"), /produce\(record, \{ jobId/);
  assert.match(messageOf("produce()", "deduplication"), /dedupeMs/);
  assert.match(messageOf("produce()", "attempts"), /use consumer/);
  assert.doesNotMatch(messageOf("connect()", "attempts"), /use consumer/);
  assert.match(messageOf("run()", "limiter"), /ratePerSecond/);
  assert.match(messageOf("connect()", "brokers"), /first argument/);
  assert.match(messageOf("produce()", "repeat"), /id, cron/);
  assert.match(messageOf("send()", "delayMs"), /produce\(record, \{ delayMs/);
});
