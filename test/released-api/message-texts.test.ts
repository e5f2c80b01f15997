/**
 * Messages that are part of the protocol, because a released client or server matches their text.
 * Never update these expectations. New code must use `details.reason` instead of a message.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { slownessWarnings } from "../../src/agent/report/warnings.ts";
import { decodeProduceRequest, explainOverlap } from "../../src/api/codecs/index.ts";
import {
  invalid,
  offsetOutOfRange,
  ProglogError,
  shutdownError,
  unknownPartition,
  unknownTopic,
} from "../../src/base/index.ts";
import { OLD_SERVER } from "../../src/clients/core/worker/exchange.ts";
import { wasRejected } from "../../src/clients/node/connection/connection.ts";
import { isUnsupported } from "../../src/clients/node/plain/registration.ts";
import { COUNT_IN_MESSAGE } from "../../src/clients/node/topics/partition-counts.ts";

const SHUTDOWN = "the server is shutting down";
const NO_PARTITION = 'the topic "orders" has no partition 7; it has 3, counted from 0';

describe("texts that released versions match", () => {
  test("clients since 0.4.0 retry an operator's call after a shutdown", () => {
    assert.equal(shutdownError({ notAppended: true }).message, SHUTDOWN);
  });

  test("0.6.0 clients stop batching if the server finds no record in a request", () => {
    const message = "the request has no record";
    assert.throws(() => decodeProduceRequest(new Uint8Array()), { message });
  });

  test("clients since 0.3.0 can parse the partition count", () => {
    assert.equal(unknownPartition({ topic: "orders", partition: 7 }, 3).message, NO_PARTITION);
  });

  test("the CLI and the book's clients recognise an offset that is out of range", () => {
    assert.equal(offsetOutOfRange(9).message, "The requested offset is outside of the log: 9");
  });

  test("followers since 0.3.0 remove the hint at a topic that the client may not see", () => {
    assert.match(unknownTopic("order", ["orders"]).message, /^[^;]*; did you mean "orders"\?$/);
  });

  test("0.6.0 followers omit the leader's copy of their own slowness warnings", () => {
    const speed = {
      fsyncs: 900,
      slowFsyncs: 900,
      blocks: 9,
      blockedMs: 90_000,
      handOvers: 1,
      slowFsyncsMs: 900_000,
    };
    const texts = [0, 50_000]
      .flatMap((writeWaitMs) => [...slownessWarnings("b", { ...speed, writeWaitMs }, "member-")])
      .map(({ message }) => message.replaceAll(/\d+/g, "N"));
    assert.deepEqual([...new Set(texts)].sort(), [
      "A write of b has waited N seconds for the disk.",
      "N of the last N fsyncs of b took longer than N ms.",
      "The event loop of b was blocked N times in the last minutes, for N ms in all.",
      "b has stopped leading in the last minutes, because its heartbeats were answered, but entries did not pass.",
    ]);
  });
});

describe("texts of released servers that this version matches", () => {
  test("a shutdown is recognised by its reason or, up to 0.6.0, by its text", () => {
    const isRetried = (message: string, details = {}, notAppended = true) =>
      wasRejected(new ProglogError("UNAVAILABLE", message, { details, notAppended }));
    assert.ok(isRetried(SHUTDOWN));
    assert.ok(isRetried("any text", shutdownError().details));
    assert.ok(!isRetried("any text"));
    assert.ok(!isRetried(SHUTDOWN, shutdownError().details, false));
  });

  test("0.2.0 reports the partition count only in its message", () => {
    assert.equal(COUNT_IN_MESSAGE.exec(NO_PARTITION)?.[1], "3");
  });

  test("0.3.0 rejects the later features of workers", () => {
    for (const message of [
      "order is 100: it must be 1 (key), 2 (partition) or 3 (none)",
      "an output has no record",
      'run_records above 1 needs the order "partition"',
      'the body has the unknown field "max_records"',
      '"settings" has the unknown field "rate_per_second"',
      '"settings" has the unknown field "group_concurrency"',
      '"results[0].outputs[0]" has the unknown field "delay_ms"',
    ]) {
      assert.match(message, OLD_SERVER);
    }
  });

  test("0.4.0 rejects a schedule that skips overlapping runs", () => {
    const error = invalid('cron "* * * * *;skip" is invalid');
    assert.equal(explainOverlap(error).cause, error);
  });

  test("0.5.0 rejects the name of an anonymous producer", () => {
    assert.ok(
      isUnsupported(invalid("the producer's name is too long: at most 256 bytes are allowed")),
    );
    assert.ok(!isUnsupported(invalid("the topic is internal")));
  });
});
