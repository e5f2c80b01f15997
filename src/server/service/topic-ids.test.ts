import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_TOPIC_ID, TopicIds } from "./topic-ids.ts";

test("an id leads back to its topic, in its own cluster only", () => {
  const ids = new TopicIds("one");
  for (const number of [0, 7, 2 ** 32, Number.MAX_SAFE_INTEGER]) {
    const id = ids.of(number);
    assert.match(id, /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/);
    assert.equal(ids.numberIn(id), number);
    assert.equal(new TopicIds("another").numberIn(id), undefined);
  }
  assert.notEqual(ids.of(7), ids.of(8));
  assert.equal(ids.numberIn(NO_TOPIC_ID), undefined);
});
