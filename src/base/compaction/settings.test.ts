import assert from "node:assert/strict";
import { test } from "node:test";
import { checkNewTopicSettings, checkTopicSettings } from "../topic-settings.ts";
import {
  compactionOf,
  describedSettings,
  settingsOfCopy,
  storedSettings,
  withCompactionState,
} from "./settings.ts";

const COMPACT = { "cleanup.policy": "compact" };
const ENABLED = { ...COMPACT, "compaction.enabled": "true" };
const DISABLED = { ...COMPACT, "compaction.enabled": "false" };

test("compaction begins when the policy gains compact, and at no other change", () => {
  const both = { "cleanup.policy": "compact,delete" };
  assert.deepEqual(withCompactionState(COMPACT), ENABLED);
  assert.deepEqual(withCompactionState(COMPACT, { "cleanup.policy": "" }), ENABLED);
  assert.deepEqual(withCompactionState(DISABLED), DISABLED);
  assert.deepEqual(withCompactionState(COMPACT, COMPACT), COMPACT);
  assert.deepEqual(withCompactionState(both, COMPACT), both);
  assert.deepEqual(withCompactionState({ "compaction.enabled": "true" }, ENABLED), {});
  const states = [{}, { "compaction.enabled": "true" }, COMPACT, DISABLED, ENABLED].map(
    (settings) => compactionOf(settings).state,
  );
  assert.deepEqual(states, ["none", "none", "disabled", "disabled", "enabled"]);
});

test("the rule has Kafka's defaults, and reads Kafka's spellings", () => {
  const rule = {
    segmentBytes: 128 * 2 ** 20,
    dirtyRatioMin: 0.5,
    segmentMs: 604_800_000,
    lagMsMax: Infinity,
    lagMsMin: 0,
    deleteRetentionMs: 86_400_000,
  };
  assert.deepEqual(compactionOf(ENABLED), { state: "enabled", rule });
  const given = {
    "min.cleanable.dirty.ratio": " 1e-2f",
    "delete.retention.ms": "+00",
    "segment.ms": "",
  };
  assert.deepEqual(compactionOf({ ...ENABLED, ...given }), {
    state: "enabled",
    rule: { ...rule, dirtyRatioMin: 0.01, deleteRetentionMs: 0 },
  });
});

test("an invalid value is refused if it is new, and stops rounds if it is stored", () => {
  for (const wrong of [
    { "delete.retention.ms": "1d" },
    { "min.cleanable.dirty.ratio": "1.5" },
    { "min.compaction.lag.ms": "-1" },
    { "max.compaction.lag.ms": "0" },
    { "min.compaction.lag.ms": "6", "max.compaction.lag.ms": "5" },
    { "segment.bytes": "0" },
  ] as Record<string, string>[]) {
    const settings = { ...ENABLED, ...wrong };
    assert.throws(() => checkNewTopicSettings(settings), { code: "INVALID_ARGUMENT" });
    checkNewTopicSettings(checkTopicSettings({ ...settings, team: "shop" }), settings);
    assert.equal(compactionOf(settings).state, "invalid");
    assert.equal(compactionOf(settingsOfCopy(settings)).state, "disabled");
  }
  assert.throws(() => checkNewTopicSettings({ "compaction.enabled": "no" }), /"true" or "false"/);
  assert.throws(() => checkNewTopicSettings({ "compaction.enable": "false" }), /did you mean/);
  checkNewTopicSettings({ "segment.ms": "-1" });
});

test("clients see the settings that they gave, and a copy has the state of its original", () => {
  assert.deepEqual(describedSettings(ENABLED), { settings: COMPACT, compaction: "enabled" });
  assert.deepEqual(describedSettings(COMPACT), { settings: COMPACT, compaction: "disabled" });
  for (const stored of [{}, COMPACT, ENABLED, DISABLED]) {
    assert.deepEqual(storedSettings(describedSettings(stored)), stored);
    const copy = withCompactionState(settingsOfCopy(stored));
    assert.equal(compactionOf(copy).state, compactionOf(stored).state);
  }
});
