/**
 * Interprets a topic's compaction settings.
 *
 * Release 0.2.0 accepted `cleanup.policy=compact` but kept all records, and an upgrade must not start deleting them. So
 * compaction also requires `compaction.enabled=true`, which the leader adds when a topic is given that policy.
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

/** Topic settings with this prefix hold internal metadata of the Kafka protocol layer. No API shows them to clients. */
export const KAFKA_NOTE = "proglog.kafka.";

/** A topic's parsed compaction settings. Values too large to represent exactly become `Infinity`. */
export interface CompactionRule {
  /**
   * `segment.bytes`: compaction is due once the uncompacted records reach this size, and make up at least
   * `dirtyRatioMin` of the partition.
   */
  readonly segmentBytes: number;
  /** `min.cleanable.dirty.ratio`, from 0 to 1. */
  readonly dirtyRatioMin: number;
  /** `segment.ms`: compaction is due once a record has been uncompacted for this long. */
  readonly segmentMs: number;
  /** `max.compaction.lag.ms`: like `segmentMs`, compaction is due once a record has been uncompacted for this long. */
  readonly lagMsMax: number;
  /** `min.compaction.lag.ms`: compaction does not remove records that are younger than this. */
  readonly lagMsMin: number;
  /** `delete.retention.ms`: how long a tombstone is kept after compaction has removed its key's older values. */
  readonly deleteRetentionMs: number;
}

export type TopicCompaction =
  /** The policy lacks `compact`. */
  | { readonly state: "none" }
  /** The policy includes `compact`, but `compaction.enabled` is not true. */
  | { readonly state: "disabled" }
  /** A compaction setting stored by release 0.2.0 has an invalid value. `problem` is the error message. */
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
 * Returns the settings to store when `wanted` replaces `present`. If the change adds `compact` to `cleanup.policy`,
 * `compaction.enabled=true` is added too, unless `wanted` sets it explicitly. Writing the same policy again does not
 * enable compaction.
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
 * Returns a topic's settings as reported to clients. Settings that the server added itself are omitted. Otherwise tools
 * that enforce a desired configuration would see them as unwanted and remove them. A dead-letter topic's expiry is
 * reported anyway, because users need to know that its records will be deleted.
 */
export function describedSettings(all: TopicSettings): Pick<TopicInfo, "settings" | "compaction"> {
  const stored = { ...withoutNotes(all), ...shownExpiry(all) };
  if (!hasCompactPolicy(stored)) return { settings: stored };
  return isEnabled(stored)
    ? { settings: withoutState(stored), compaction: "enabled" }
    : { settings: stored, compaction: "disabled" };
}

/** Restores the `compaction.enabled` setting that `describedSettings` omits. Complete settings are returned unchanged. */
export function storedSettings({
  settings,
  compaction,
}: Pick<TopicInfo, "settings" | "compaction">): TopicSettings {
  return compaction === "enabled" ? withState(settings, true) : settings;
}

/** The minimum time for which a topic's tombstones stay readable. For the `default` topic, pass `undefined`. */
export function tombstoneMsOf(topic: TopicInfo | undefined): number {
  // Check each partition's compaction state instead of `cleanup.policy`. Even if the policy no longer includes
  // `compact`, an earlier compaction may have removed tombstones.
  if (topic?.partitions.some((each) => each.compaction !== undefined) !== true) return Infinity;
  const { parse, fallback } = COMPACTION_SETTINGS["delete.retention.ms"];
  return Number(parse(topic.settings["delete.retention.ms"] ?? "") ?? fallback);
}

/**
 * Returns the settings for a mirrored or imported copy of a topic. The copy has compaction enabled only if the original
 * topic does.
 */
export function settingsOfCopy(original: TopicSettings): TopicSettings {
  const { state } = compactionOf(original);
  const settings = withoutNotes(withoutShownExpiry(original));
  return state === "none" ? settings : withState(settings, state === "enabled");
}

/** Whether a topic setting is a *note*: internal metadata that the server stores among the settings. */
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
