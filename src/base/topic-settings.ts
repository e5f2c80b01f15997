import { ProglogError } from "./errors.ts";
import { nearest } from "./input/nearest.ts";
import { batchBytesMax, topicSettingsBytesMax } from "./limits.ts";
import type { TopicSettings } from "./topic.ts";

/** The partitions of a new topic, unless its creator states their number. */
export const DEFAULT_PARTITIONS = 1;

/** The value of a setting that is in force for a topic. */
export function settingOf(settings: TopicSettings, name: EffectiveSettingName): string {
  return settings[name] ?? EFFECTIVE_SETTINGS[name].fallback;
}

/** How much of a partition is kept; −1 keeps everything. */
export interface TopicRetentionRule {
  readonly retentionMs: number;
  readonly retentionBytes: number;
}

/** As in Kafka, retention applies only if `cleanup.policy` includes `delete`, which is the default. */
function allowsDeletion(settings: TopicSettings): boolean {
  return settingOf(settings, "cleanup.policy").includes("delete");
}

export function retentionOf(settings: TopicSettings): TopicRetentionRule {
  if (!allowsDeletion(settings)) return { retentionMs: -1, retentionBytes: -1 };
  return {
    retentionMs: limitOf(settingOf(settings, "retention.ms")),
    retentionBytes: limitOf(settingOf(settings, "retention.bytes")),
  };
}

/** No age and no size reaches 2^53. */
function limitOf(value: string): number {
  const limit = Number(value);
  return limit >= 0 && limit < Number.MAX_SAFE_INTEGER ? limit : -1;
}

/** Whether a topic is deleted when all its records were removed. */
export function isDeletedWhenEmpty(settings: TopicSettings): boolean {
  return settingOf(settings, "delete.when.empty") === "true";
}

/** Whether records get the time of their append instead of the producer's. */
export function hasAppendTimes(settings: TopicSettings): boolean {
  return settingOf(settings, "message.timestamp.type") === "LogAppendTime";
}

/** The items of a list, as Kafka reads them: without spaces around them, and each once. */
export function settingItems(list: string): string[] {
  if (list.trim() === "") return [];
  return [...new Set(list.split(",").map((item) => item.trim()))];
}

/** A signed number of so many bits, as Kafka reads it; undefined if the text is none. */
export function settingInteger(text: string, bits: 32 | 64): bigint | undefined {
  const [, sign = "", digits] = /^([+-]?)0*(\d{1,19})$/.exec(text.trim()) ?? [];
  if (digits === undefined) return undefined;
  const number = BigInt(sign + digits);
  return BigInt.asIntN(bits, number) === number ? number : undefined;
}

type EffectiveSettingName =
  | "retention.ms"
  | "retention.bytes"
  | "max.message.bytes"
  | "cleanup.policy"
  | "message.timestamp.type"
  | "delete.when.empty";

interface EffectiveSetting {
  /** Kafka's name of the type. */
  readonly type: "boolean" | "string" | "int" | "long" | "list";
  /** The value for a topic that does not set it. */
  readonly fallback: string;
  /** The one spelling of a value that readers of the setting see; undefined if it is not accepted. */
  readonly parse: (value: string) => string | undefined;
  readonly what: string;
  /** The nearest value that release 0.2.0 accepts, and that deletes no more records there. */
  readonly substitute?: (parsed: string) => string;
}

const integer =
  (bits: 32 | 64, min = -Infinity) =>
  (value: string): string | undefined => {
    const number = settingInteger(value, bits);
    return number !== undefined && number >= min ? String(number) : undefined;
  };

const within =
  (min: number, max: number) =>
  (parsed: string): string =>
    String(Math.min(max, Math.max(min, Number(parsed))));

function oneOf(value: string, values: readonly string[]): string | undefined {
  return values.find((each) => each === value);
}

const POLICIES = ["delete", "compact"];

/** The settings with an effect, and what they accept, which is what Kafka accepts. */
export const EFFECTIVE_SETTINGS: Readonly<Record<EffectiveSettingName, EffectiveSetting>> = {
  "retention.ms": {
    type: "long",
    fallback: "-1",
    parse: integer(64, -1),
    what: "a number of milliseconds, or -1 to keep records for ever",
    substitute: within(-1, Number.MAX_SAFE_INTEGER),
  },
  "retention.bytes": {
    type: "long",
    fallback: "-1",
    parse: integer(64),
    what: "a number of bytes, or -1 to keep everything",
    substitute: within(-1, Number.MAX_SAFE_INTEGER),
  },
  "max.message.bytes": {
    type: "int",
    fallback: String(batchBytesMax),
    parse: integer(32, 0),
    what: "a number of bytes below 2^31",
    substitute: within(1, batchBytesMax),
  },
  "cleanup.policy": {
    type: "list",
    fallback: "delete",
    parse: (value) => {
      const items = settingItems(value);
      return items.every((item) => POLICIES.includes(item)) ? items.join(",") : undefined;
    },
    what: 'a list of "delete" and "compact"',
    substitute: (parsed) => parsed || "compact",
  },
  "message.timestamp.type": {
    type: "string",
    fallback: "CreateTime",
    parse: (value) => oneOf(value.trim(), ["CreateTime", "LogAppendTime"]),
    what: '"CreateTime" or "LogAppendTime"',
    substitute: () => "CreateTime",
  },
  "delete.when.empty": {
    type: "boolean",
    fallback: "false",
    parse: (value) => oneOf(value.trim().toLowerCase(), ["true", "false"]),
    what: '"true" or "false"',
  },
};

/** For names from outside, which may be those of properties of every object. */
const BY_NAME: ReadonlyMap<string, EffectiveSetting> = new Map(Object.entries(EFFECTIVE_SETTINGS));

/** The other settings of a topic in Kafka 4.4. They are only stored and shown, because Kafka's tools set them. */
const STORED_SETTINGS = [
  "compression.gzip.level",
  "compression.lz4.level",
  "compression.type",
  "compression.zstd.level",
  "delete.retention.ms",
  "errors.deadletterqueue.group.enable",
  "file.delete.delay.ms",
  "flush.messages",
  "flush.ms",
  "follower.replication.throttled.replicas",
  "index.interval.bytes",
  "internal.segment.bytes",
  "leader.replication.throttled.replicas",
  "local.retention.bytes",
  "local.retention.ms",
  "max.compaction.lag.ms",
  "max.decompressed.message.bytes",
  "message.timestamp.after.max.ms",
  "message.timestamp.before.max.ms",
  "message.timestamp.difference.max.ms",
  "min.cleanable.dirty.ratio",
  "min.compaction.lag.ms",
  "min.insync.replicas",
  "preallocate",
  "remote.copy.lag.bytes",
  "remote.copy.lag.ms",
  "remote.log.copy.disable",
  "remote.log.delete.on.disable",
  "remote.storage.enable",
  "segment.bytes",
  "segment.index.bytes",
  "segment.jitter.ms",
  "segment.ms",
  "unclean.leader.election.enable",
] as const;
export type StoredSettingName = (typeof STORED_SETTINGS)[number];

/** The names of all known settings, with an effect or without, in alphabetical order. */
export function topicSettingNames(): (EffectiveSettingName | StoredSettingName)[] {
  const effective = Object.keys(EFFECTIVE_SETTINGS) as EffectiveSettingName[];
  return [...effective, ...STORED_SETTINGS].sort();
}

/**
 * The settings as a topic has them: each value with an effect in its one spelling. Throws
 * `INVALID_ARGUMENT` if a value is not accepted, or if there are too many settings.
 */
export function checkTopicSettings(given: TopicSettings): TopicSettings {
  const pairs = Object.entries<unknown>(given).map(([name, value]) => [
    name,
    checkValue(name, value),
  ]);
  const settings = Object.fromEntries(pairs) as TopicSettings;
  const bytes = new TextEncoder().encode(JSON.stringify(settingsToStore(settings))).length;
  if (bytes <= topicSettingsBytesMax) return settings;
  throw invalid(
    `the settings of a topic have ${bytes} bytes; at most ${topicSettingsBytesMax} are allowed`,
  );
}

function checkValue(name: string, value: unknown): string {
  if (typeof value !== "string") {
    throw invalid(
      `the setting ${name} of a topic must be a text like "1000", not a ${typeof value}`,
    );
  }
  const setting = BY_NAME.get(name);
  if (setting === undefined) return value;
  const parsed = setting.parse(value);
  if (parsed !== undefined) return parsed;
  throw invalid(
    `the setting ${name} of a topic must be ${setting.what}, not "${value.slice(0, 100)}"`,
  );
}

/** Kafka's settings that only limit how late retention may be, with the unit of their values. */
const SEGMENT_UNITS: ReadonlyMap<string, string> = new Map([
  ["segment.ms", "milliseconds"],
  ["segment.bytes", "bytes"],
]);

const KNOWN_NAMES: ReadonlySet<string> = new Set(topicSettingNames());

/** `retention.ms`, `retention_ms` and `retentionMs` have the same letters. */
function lettersOf(name: string): string {
  return name.toLowerCase().replace(/[\s._-]/g, "");
}

const EFFECTIVE_BY_LETTERS: ReadonlyMap<string, string> = new Map(
  [...BY_NAME.keys()].map((name) => [lettersOf(name), name]),
);

/**
 * Throws `INVALID_ARGUMENT` for a setting that was meant to have an effect, and would have none: a
 * name that is at most one letter from an effective one, or a value that retention would ignore.
 * Programs also store names of their own, and what a topic has already (`present`) stays valid.
 */
export function checkNewTopicSettings(settings: TopicSettings, present: TopicSettings = {}): void {
  for (const [name, value] of Object.entries(settings)) {
    if (value === "" || present[name] === value) continue;
    const unit = SEGMENT_UNITS.get(name);
    if (unit !== undefined && Number.isNaN(Number(value))) {
      throw invalid(
        `the setting ${name} of a topic must be a number of ${unit}, not "${value.slice(0, 100)}"`,
      );
    }
    if (KNOWN_NAMES.has(name) || Object.hasOwn(present, name)) continue;
    const letters = nearest(lettersOf(name), EFFECTIVE_BY_LETTERS.keys(), 1);
    const meant = EFFECTIVE_BY_LETTERS.get(letters ?? "");
    // Beside the right name, it is a note of the program, and the setting has its effect.
    if (meant !== undefined && !Object.hasOwn(settings, meant))
      throw invalid(unknownTopicSetting(name, meant));
  }
}

/** Says that a name is unknown, with the nearest known one. */
export function unknownTopicSetting(
  name: string,
  meant: string | undefined = nearest(name, KNOWN_NAMES),
): string {
  const hint = meant === undefined ? "" : ` (did you mean ${meant}?)`;
  return `there is no setting "${name}" of a topic${hint}`;
}

/** One sentence for each setting that is only stored. An empty value removes a setting, and has none. */
export function topicSettingNotices(settings: TopicSettings): string[] {
  const notices = Object.entries(settings)
    .filter(([name, value]) => value !== "" && !BY_NAME.has(name) && !SEGMENT_UNITS.has(name))
    .map(([name]) =>
      KNOWN_NAMES.has(name)
        ? `Kafka's setting ${name} is stored, and has no effect here`
        : `${unknownTopicSetting(name)}: it is stored, and has no effect`,
    );
  if (!settings["cleanup.policy"] || allowsDeletion(settings)) return notices;
  const kept =
    "with this cleanup.policy all records are kept: there is no compaction, and no retention";
  return [...notices, kept];
}

const EXACT = ".exact";

/**
 * The settings as the log stores them. Release 0.2.0 reads them too, so a value that it does not
 * accept has a substitute, and stands under a second name, which 0.2.0 keeps and ignores. It has
 * quotes there, because 0.2.0 drops empty values.
 */
export function settingsToStore(settings: TopicSettings): TopicSettings {
  const stored = { ...settings };
  for (const [name, { parse, substitute }] of BY_NAME) {
    const value = settings[name];
    if (value === undefined || substitute === undefined) continue;
    // Release 0.2.0 has stored other spellings, such as "007".
    if (substitute(value) === value || parse(value) !== value) continue;
    stored[name] = substitute(value);
    stored[name + EXACT] = JSON.stringify(value);
  }
  return stored;
}

/** Reverses `settingsToStore`. If release 0.2.0 has changed a setting since, its value counts. */
export function settingsFromStore(stored: TopicSettings): TopicSettings {
  let settings = stored;
  for (const [name, { parse, substitute }] of BY_NAME) {
    if (stored[name + EXACT] === undefined) continue;
    const { [name + EXACT]: quoted = "", ...rest } = settings;
    const exact = parse(quoted.slice(1, -1));
    const isCurrent = exact !== undefined && substitute?.(exact) === stored[name];
    settings = isCurrent ? { ...rest, [name]: exact } : rest;
  }
  return settings;
}

function invalid(message: string): ProglogError {
  return new ProglogError("INVALID_ARGUMENT", message, { notAppended: true });
}
