/**
 * The retention of a topic for which a Kafka client specifies none. The server's default is copied into the topic's
 * settings, so that changing the flag later deletes no records. A note (a hidden setting) marks the value as inherited,
 * because tools remove every topic setting that their own configuration lacks.
 */
import { allowsDeletion, KAFKA_NOTE, keepsUnfinished, RETENTION_UNFINISHED } from "#base";
import type { TopicSettings } from "#base";

const RETENTION = ["retention.ms", "retention.bytes"] as const;

/** The topic settings in a request. A null value removes the setting. */
export type GivenSettings = Readonly<Record<string, string | null>>;

/**
 * The name of the note for a setting. The note stores the inherited value, so it stops matching when the setting is
 * changed through another protocol.
 */
function noteOf(name: string): string {
  return `${KAFKA_NOTE}default.${name}`;
}

/** Whether a setting was copied from the server's default, and not set by a client. */
export function isInherited(settings: TopicSettings, name: string): boolean {
  return settings[name] !== undefined && settings[noteOf(name)] === settings[name];
}

/** The settings that a new topic gets besides those of the request. */
export function inheritedSettings(
  defaults: TopicSettings,
  given: GivenSettings = {},
): TopicSettings {
  const inherited = Object.entries(defaults).filter(([name]) => given[name] === undefined);
  return Object.fromEntries([
    ...inherited,
    ...inherited.map(([name, value]) => [noteOf(name), value] as const),
  ]);
}

export interface RetentionChange {
  /** Overrides for the settings in the request. */
  readonly settings: GivenSettings;
  /** The settings that were reset, and keep their value. */
  readonly kept: readonly string[];
}

/**
 * Computes the effect of a settings change on retention. A limit that is reset gets the default, but keeps its value if
 * the default would delete more records.
 */
export function retentionChange(
  changed: GivenSettings,
  present: TopicSettings,
  defaults: TopicSettings,
): RetentionChange {
  const policy = changed["cleanup.policy"];
  // Retention limits have no effect on a compact-only topic, so once deletion is enabled, any limit deletes more.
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
    kept.push(RETENTION_UNFINISHED);
  }
  return { settings, kept };
}

function limitOf(value = "-1"): number {
  return Number(value) >= 0 ? Number(value) : Infinity;
}
