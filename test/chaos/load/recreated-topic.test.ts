/** Which results of a deleted and recreated topic are violations. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { ProglogError, unknownTopic } from "../../../src/base/index.ts";
import { judge } from "../judge.ts";
import { textOf } from "./history.ts";
import type { History } from "./history.ts";
import { Journal } from "./journal.ts";
import { RecreatedTopic } from "./recreated-topic.ts";

const BROKEN = new ProglogError("UNAVAILABLE", "the connection broke");

function createdTopic(): RecreatedTopic {
  const topic = new RecreatedTopic(new Journal(), "reports");
  topic.creating();
  topic.created();
  return topic;
}

function recreate(topic: RecreatedTopic): void {
  topic.deleting();
  topic.deleted();
  topic.creating();
  topic.created();
}

function presentOf(topic: RecreatedTopic): History {
  assert.ok(topic.present, "the topic exists");
  return topic.present;
}

function rulesOf({ violations, histories }: RecreatedTopic): string[] {
  const all = [...violations, ...histories.flatMap((history) => judge(history, undefined))];
  return all.map(({ rule }) => rule);
}

describe("a topic that is deleted and created again", () => {
  test("each generation has its own offsets", () => {
    const topic = createdTopic();
    topic.end(topic.begin("plain", textOf("a", 0)), 0, 1);
    recreate(topic);
    topic.end(topic.begin("plain", textOf("a", 1)), 0, 2);
    presentOf(topic).saw(0, textOf("a", 1));
    assert.deepEqual(rulesOf(topic), []);
    assert.equal(topic.recreations, 1);
  });

  test("a record of the deleted topic is in the new one", () => {
    const topic = createdTopic();
    topic.end(topic.begin("plain", textOf("a", 0)), 0, 1);
    recreate(topic);
    presentOf(topic).saw(0, textOf("a", 0));
    assert.deepEqual(rulesOf(topic), ["R3"]);
  });

  test("an append with an unknown outcome can reach the new topic", () => {
    const topic = createdTopic();
    topic.failed(topic.begin("plain", textOf("a", 0)), BROKEN);
    recreate(topic);
    presentOf(topic).saw(0, textOf("a", 0));
    assert.deepEqual(rulesOf(topic), []);
  });

  test("an append during the deletion can reach either topic", () => {
    const topic = createdTopic();
    const begun = topic.begin("plain", textOf("a", 0));
    recreate(topic);
    topic.end(begun, 0, 1);
    assert.equal(topic.onlyOneSince(begun.invokedAt), undefined);
    presentOf(topic).saw(0, textOf("a", 1));
    assert.deepEqual(rulesOf(topic), ["R3"], "the record that was never appended");
  });

  test("the topic is unknown only after a deletion was requested", () => {
    const topic = createdTopic();
    const during = topic.begin("plain", textOf("a", 0));
    topic.deleting();
    topic.failed(during, unknownTopic("reports"));
    assert.equal(topic.present, undefined);
    topic.deleted();
    topic.creating();
    topic.created();
    assert.deepEqual(rulesOf(topic), []);
    topic.failed(topic.begin("plain", textOf("a", 1)), unknownTopic("reports"));
    assert.deepEqual(rulesOf(topic), ["unknown-topic"]);
  });

  test("an append is acknowledged while there is no topic", () => {
    const topic = createdTopic();
    topic.deleting();
    topic.deleted();
    topic.end(topic.begin("plain", textOf("a", 0)), 0);
    assert.deepEqual(rulesOf(topic), ["append-without-topic"]);
  });
});
