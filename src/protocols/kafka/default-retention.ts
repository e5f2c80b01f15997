/**
 * Default retention for topics that a Kafka client creates without retention settings. The server's default is copied
 * into the topic's settings, so that changing the server's flag later deletes no records.
 *
 * A hidden setting (a note) marks the copied value as inherited, so that it can be reported to clients as a default.
 * Otherwise, admin tools would remove it, as they remove every topic setting that is not in their own configuration.
 */
import {
  allowsDeletion,
  hasCompactPolicy,
  KAFKA_NOTE,
  keepsUnfinished,
  RETENTION_UNFINISHED,
} from "#base";
import type { TopicSettings } from "#base";

const RETENTION = ["retention.ms", "retention.bytes"] as const;

/** The topic settings in a request. A null value removes the setting. */
export type GivenSettings = Readonly<Record<string, string | null>>;

/**
 * The name of the hidden setting (note) that marks the setting `name` as inherited from the server's default. The note
 * stores a copy of the inherited value. If another protocol changes the setting, the two values differ, and the setting
 * no longer counts as inherited.
 */
function noteOf(name: string): string {
  return `${KAFKA_NOTE}default.${name}`;
}

/** Whether a setting was copied from the server's default, and not set by a client. */
export function isInherited(settings: TopicSettings, name: string): boolean {
  return settings[name] !== undefined && settings[noteOf(name)] === settings[name];
}

/**
 * Returns the default settings that a new topic inherits because the request (`given`) does not set them. The result
 * includes the hidden settings that mark them as inherited.
 */
export function inheritedSettings(
  defaults: TopicSettings,
  given: GivenSettings = {},
): TopicSettings {
  const isCompacted = hasCompactPolicy({ "cleanup.policy": given["cleanup.policy"] ?? "" });
  const inherited = Object.entries(defaults).filter(
    ([name]) => given[name] === undefined && !(isCompacted && name === RETENTION_UNFINISHED),
  );
  return Object.fromEntries([
    ...inherited,
    ...inherited.map(([name, value]) => [noteOf(name), value] as const),
  ]);
}

export interface RetentionChange {
  /** Overrides for the settings in the request. */
  readonly settings: GivenSettings;
  /**
   * The retention settings that keep their current value although the client reset them. Applying the server's default
   * to these settings would have deleted more records.
   */
  readonly kept: readonly string[];
}

/**
 * Computes the retention settings to store for a settings change. If the client resets a retention limit, the server's
 * default normally applies. But if that default would delete more records, the topic keeps its current limit.
 */
export function retentionChange(
  changed: GivenSettings,
  present: TopicSettings,
  defaults: TopicSettings,
): RetentionChange {
  const policy = changed["cleanup.policy"];
  // A compact-only topic ignores its retention limits. So if this change enables deletion, treat the current limits as
  // infinite: any finite default would delete records that the topic has kept so far.
  const beginsToDelete =
    policy !== undefined &&
    !allowsDeletion(present) &&
    allowsDeletion(policy === null ? {} : { "cleanup.policy": policy });
  const settings: Record<string, string | null> = {};
  const kept: string[] = [];
  for (const name of RETENTION) {
    const wasInherited = isInherited(present, name);
    const followsPolicy = beginsToDelete && policy === null && wasInherited;
    if (typeof changed[name] === "string") {
      settings[noteOf(name)] = null;
    } else if (changed[name] === null || followsPolicy) {
      const limit = beginsToDelete ? Infinity : limitOf(present[name]);
      const isKept = limitOf(defaults[name]) < limit;
      const value = isKept ? present[name] : defaults[name];
      const next = limit === Infinity ? null : (value ?? null);
      settings[name] = next;
      settings[noteOf(name)] = next;
      if (isKept && present[name] !== undefined && (!wasInherited || beginsToDelete)) {
        kept.push(name);
      }
    }
  }
  if (changed[RETENTION_UNFINISHED] === null && keepsUnfinished(present)) {
    settings[RETENTION_UNFINISHED] = "keep";
    if (!isInherited(present, RETENTION_UNFINISHED)) kept.push(RETENTION_UNFINISHED);
  } else if (changed[RETENTION_UNFINISHED] !== undefined) {
    settings[noteOf(RETENTION_UNFINISHED)] = null;
  }
  return { settings, kept };
}

function limitOf(value = "-1"): number {
  return Number(value) >= 0 ? Number(value) : Infinity;
}
