/**
 * Messages that are part of the protocol, because a released client or server matches their text.
 * Never update these expectations. New code must use `details.reason` instead of a message.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import {
  offsetOutOfRange,
  shutdownError,
  unknownPartition,
  unknownTopic,
} from "../../src/base/index.ts";

const SHUTDOWN = "the server is shutting down";
const NO_PARTITION = 'the topic "orders" has no partition 7; it has 3, counted from 0';

describe("texts that the last release matches", () => {
  test("clients retry an operator's call after a shutdown", () => {
    assert.equal(shutdownError({ notAppended: true }).message, SHUTDOWN);
  });

  test("clients can parse the partition count", () => {
    assert.equal(unknownPartition({ topic: "orders", partition: 7 }, 3).message, NO_PARTITION);
  });

  test("the CLI and the book's clients recognise an offset that is out of range", () => {
    assert.equal(offsetOutOfRange(9).message, "The requested offset is outside of the log: 9");
  });

  test("followers remove the hint at a topic that the client may not see", () => {
    assert.match(unknownTopic("order", ["orders"]).message, /^[^;]*; did you mean "orders"\?$/);
  });
});
