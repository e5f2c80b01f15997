import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_TOPIC_ID } from "#server/service";
import type { KafkaCall } from "../call.ts";
import { factorSettings } from "../replicas.ts";
import { metadata } from "./response-sizes.ts";

test("the memory for metadata covers a large replication factor that another port has stored", async () => {
  const topic = { name: "wide", partitionCount: 1_000, settings: factorSettings([1, 99]) };
  const call = {
    version: 12,
    topics: { named: () => topic, listed: { all: [topic] } },
    services: { createsTopics: false },
  } as unknown as KafkaCall;
  // Each replica is listed once more, as in sync or as offline, with four bytes for its id.
  const idsBytes = 999 * 99 * 2 * 4;
  for (const topics of [null, [{ name: "wide", topicId: NO_TOPIC_ID }]]) {
    const request = { topics } as unknown as Parameters<typeof metadata>[0];
    assert.ok((await metadata(request, call)) > idsBytes);
  }
});
