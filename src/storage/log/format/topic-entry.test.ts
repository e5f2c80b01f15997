import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeSettings, encodeSettings } from "./topic-entry.ts";

// A restore compares the topic table in each pack, byte for byte, with the one that it has replayed. With another
// encoding, it would report the archives of other releases as damaged.
test("settings are encoded as in the topic tables of stored archives", () => {
  const settings = { "message.timestamp.type": "LogAppendTime", "cleanup.policy": "delete" };
  const stored = encodeSettings(settings);
  assert.equal(
    new TextDecoder().decode(stored),
    String.raw`{"cleanup.policy":"delete","message.timestamp.type":"CreateTime","message.timestamp.type.exact":"\"LogAppendTime\""}`,
  );
  assert.deepEqual(decodeSettings(stored), settings);
});
