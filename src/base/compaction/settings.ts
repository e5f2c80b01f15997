/**
 * What the settings of a topic say about compaction.
 *
 * Release 0.2.0 keeps all records of a topic with `cleanup.policy=compact`, and an upgrade must not
 * delete them. So rounds also need `compaction.enabled=true`, which the leader adds when a topic gets
 * that policy.
 */
import { DERIVED_NOTE, shownExpiry, withoutShownExpiry } from "../derived-topics.ts";
import { ProglogError } from "../errors.ts";
import {
  COMPACTION_SETTINGS,
  compactionLagsOf,
  compactionSettingOf,
  type CompactionSettingName,
  hasCompactPolicy,
} from "../topic-settings.ts";
import type { TopicInfo } from "../gen/messages.ts";
import type { TopicSettings } from "../topic.ts";

export const COMPACTION_ENABLED = "compaction.enabled";

/** Settings with this prefix are internal notes of the Kafka port. No API shows them to clients. */
export const KAFKA_NOTE = "proglog.kafka.";

/** A value of 2^53 or more is `Infinity`. */
export interface CompactionRule {
  /**
   * `segment.bytes`: a round is due once this many bytes are uncompacted and make up `dirtyRatioMin` of the partition.
   */
  readonly segmentBytes: number;
  /** `min.cleanable.dirty.ratio`, from 0 to 1. */
  readonly dirtyRatioMin: number;
  /** `segment.ms`: a round is due if a record has waited for this long. */
  readonly segmentMs: number;
  /** `max.compaction.lag.ms`: a round is also due if a record has waited for this long. */
  readonly lagMsMax: number;
  /** `min.compaction.lag.ms`: younger records stay. */
  readonly lagMsMin: number;
  /** `delete.retention.ms`: how long tombstones stay after the round that removed the older values. */
  readonly deleteRetentionMs: number;
}

export type TopicCompaction =
  /** The policy lacks `compact`. */
  | { readonly state: "none" }
  /** The policy includes `compact`, but `compaction.enabled` is not true. */
  | { readonly state: "disabled" }
  /** Release 0.2.0 has stored a value that cannot be used. `problem` names it. */
  | { readonly state: "invalid"; readonly problem: string }
  | { readonly state: "enabled"; readonly rule: CompactionRule };

/** A topic's compaction state. Compaction runs only in the state `enabled`. */
export function compactionOf(settings: TopicSettings): TopicCompaction {
  if (!hasCompactPolicy(settings)) return { state: "none" };
  if (!isEnabled(settings)) return { state: "disabled" };
  try {
    return { state: "enabled", rule: ruleOf(settings) };
  } catch (error) {
    return { state: "invalid", problem: ProglogError.from(error).message };
  }
}

function isEnabled(settings: TopicSettings): boolean {
  return (
    COMPACTION_SETTINGS[COMPACTION_ENABLED].parse(settings[COMPACTION_ENABLED] ?? "") === "true"
  );
}

function ruleOf(settings: TopicSettings): CompactionRule {
  const numberOf = (name: CompactionSettingName): number =>
    unbounded(Number(compactionSettingOf(settings, name)));
  const [lagMsMin, lagMsMax] = compactionLagsOf(settings);
  return {
    segmentBytes: numberOf("segment.bytes"),
    dirtyRatioMin: numberOf("min.cleanable.dirty.ratio"),
    segmentMs: numberOf("segment.ms"),
    lagMsMax: unbounded(lagMsMax),
    lagMsMin: unbounded(lagMsMin),
    deleteRetentionMs: numberOf("delete.retention.ms"),
  };
}

function unbounded(value: number): number {
  return value < Number.MAX_SAFE_INTEGER ? value : Infinity;
}

/**
 * The settings that a topic gets if `wanted` replaces `present`. Compaction begins when the policy gains
 * `compact`, unless `wanted` says otherwise. Writing the same policy again changes nothing.
 */
export function withCompactionState(
  wanted: TopicSettings,
  present: TopicSettings = {},
): TopicSettings {
  // The values are not validated yet, and JavaScript callers can pass any type.
  if (typeof (wanted["cleanup.policy"] ?? "") !== "string") return wanted;
  const isCompact = hasCompactPolicy(wanted);
  if (isCompact === hasCompactPolicy(present)) return wanted;
  if (!isCompact) return isEnabled(wanted) ? withoutState(wanted) : wanted;
  return wanted[COMPACTION_ENABLED] ? wanted : withState(wanted, true);
}

/**
 * The settings as clients see them. Programs compare the result with their own settings and remove any others, so
 * settings that the server has added are hidden, except for an expiry, which deletes records.
 */
export function describedSettings(all: TopicSettings): Pick<TopicInfo, "settings" | "compaction"> {
  const stored = { ...withoutNotes(all), ...shownExpiry(all) };
  if (!hasCompactPolicy(stored)) return { settings: stored };
  return isEnabled(stored)
    ? { settings: withoutState(stored), compaction: "enabled" }
    : { settings: stored, compaction: "disabled" };
}

/** Reverses `describedSettings`. It also accepts the response of a 0.2.0 server, which hides nothing. */
export function storedSettings({
  settings,
  compaction,
}: Pick<TopicInfo, "settings" | "compaction">): TopicSettings {
  return compaction === "enabled" ? withState(settings, true) : settings;
}

/** The minimum time for which a topic's tombstones stay readable. `undefined` stands for the topic `default`. */
export function tombstoneMsOf(topic: TopicInfo | undefined): number {
  // Check the partitions instead of the policy, because earlier compaction may already have removed tombstones.
  if (topic?.partitions.some((each) => each.compaction !== undefined) !== true) return Infinity;
  const { parse, fallback } = COMPACTION_SETTINGS["delete.retention.ms"];
  return Number(parse(topic.settings["delete.retention.ms"] ?? "") ?? fallback);
}

/** The settings for a copy of a topic. The copy is compacted only if the original is. */
export function settingsOfCopy(original: TopicSettings): TopicSettings {
  const { state } = compactionOf(original);
  const settings = withoutNotes(withoutShownExpiry(original));
  return state === "none" ? settings : withState(settings, state === "enabled");
}

/** Whether a setting is one of the server's notes. */
export function isNote(name: string): boolean {
  return name.startsWith(KAFKA_NOTE) || name.startsWith(DERIVED_NOTE);
}

function withoutNotes(settings: TopicSettings): TopicSettings {
  return Object.fromEntries(Object.entries(settings).filter(([name]) => !isNote(name)));
}

function withState(settings: TopicSettings, enabled: boolean): TopicSettings {
  return { ...settings, [COMPACTION_ENABLED]: String(enabled) };
}

function withoutState(settings: TopicSettings): TopicSettings {
  return Object.fromEntries(
    Object.entries(settings).filter(([name]) => name !== COMPACTION_ENABLED),
  );
}
