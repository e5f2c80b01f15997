import assert from "node:assert/strict";
import { test } from "node:test";
import {
  checkTopicSettings,
  retentionOf,
  settingsFromStore,
  settingsToStore,
  topicSettingNotices,
} from "./topic-settings.ts";

const LONG_MAX = "9223372036854775807";

/** A setting, a value as it is given, as the topic has it, and as release 0.2.0 sees it. */
const ACCEPTED = [
  ["retention.ms", " +0100\t", "100", "100"],
  ["retention.ms", LONG_MAX, LONG_MAX, "9007199254740991"],
  ["retention.bytes", LONG_MAX, LONG_MAX, "9007199254740991"],
  ["retention.bytes", "-2", "-2", "-1"],
  ["max.message.bytes", "2147483647", "2147483647", "2097152"],
  ["max.message.bytes", "0", "0", "1"],
  ["cleanup.policy", " compact", "compact", "compact"],
  ["cleanup.policy", "compact, delete", "compact,delete", "compact,delete"],
  ["cleanup.policy", "compact,compact", "compact", "compact"],
  ["cleanup.policy", " ", "", "compact"],
  ["message.timestamp.type", "LogAppendTime ", "LogAppendTime", "CreateTime"],
  ["delete.when.empty", "TRUE", "true", "true"],
  ["x.note", " as given ", " as given ", " as given "],
] as const;

test("values that Kafka accepts get one spelling, and are stored so that 0.2.0 accepts them", () => {
  for (const [name, given, value, older] of ACCEPTED) {
    const settings = checkTopicSettings({ [name]: given });
    assert.deepEqual(settings, { [name]: value });
    const stored = settingsToStore(settings);
    assert.equal(stored[name], older);
    assert.ok(!Object.values(stored).includes(""), "0.2.0 drops empty values");
    assert.deepEqual(settingsFromStore(stored), settings);
  }
});

test("values that Kafka refuses are refused", () => {
  const refused = {
    "retention.ms": ["9223372036854775808", "-2", "1e3", "1 0", "", "0x10"],
    "max.message.bytes": ["2147483648", "-1"],
    "cleanup.policy": ["Compact", "compact,", "compact delete", ","],
    "message.timestamp.type": ["logappendtime", ""],
  };
  for (const [name, values] of Object.entries(refused)) {
    for (const value of values) {
      assert.throws(() => checkTopicSettings({ [name]: value }), { code: "INVALID_ARGUMENT" });
    }
  }
});

test("a change by 0.2.0 replaces the exact value, and its spellings are stored unchanged", () => {
  const stored = settingsToStore({ "retention.ms": LONG_MAX, "cleanup.policy": "" });
  assert.deepEqual(settingsFromStore({ ...stored, "retention.ms": "5" }), {
    "retention.ms": "5",
    "cleanup.policy": "",
  });
  assert.deepEqual(settingsToStore({ "retention.ms": "007" }), { "retention.ms": "007" });
});

test("retention needs the policy delete, and a limit that can be reached", () => {
  const msOf = (policy: string, ms: string): number =>
    retentionOf(checkTopicSettings({ "cleanup.policy": policy, "retention.ms": ms })).retentionMs;
  assert.deepEqual(
    [msOf("compact, delete", "5"), msOf(" compact", "5"), msOf("", "5"), msOf("delete", LONG_MAX)],
    [5, -1, -1, -1],
  );
});

test("only the empty policy is said to keep all records", () => {
  assert.match(topicSettingNotices({ "cleanup.policy": " " }).join(), /all records are kept/);
  const compacted = { "cleanup.policy": "compact", "delete.retention.ms": "1" };
  assert.deepEqual(topicSettingNotices(compacted), []);
});
