import {
  COMPACTION_ENABLED,
  EFFECTIVE_SETTINGS,
  isNote,
  settingInteger,
  topicSettingNames,
  unknownTopicSetting,
} from "#base";
import type { StoredSettingName, TopicSettings } from "#base";
import { statedFactors } from "./replicas.ts";

/** Types of settings in DescribeConfigs. */
export const TYPE = { boolean: 1, string: 2, int: 3, long: 5, double: 6, list: 7 } as const;
type TypeName = keyof typeof TYPE;

interface TopicConfig {
  readonly type: number;
  /** The default value. */
  readonly value: string;
  /** Returns why a value is invalid, or undefined if it is valid. */
  readonly problem: (value: string) => string | undefined;
}

const LONG_MAX = 2n ** 63n - 1n;

const TYPES: Readonly<
  Record<TypeName, { readonly accepts: (value: string) => boolean; readonly what: string }>
> = {
  boolean: { accepts: (value) => /^(true|false)$/i.test(value), what: '"true" or "false"' },
  string: { accepts: () => true, what: "a string" },
  int: {
    accepts: (value) => settingInteger(value, 32) !== undefined,
    what: "a 32-bit integer",
  },
  long: {
    accepts: (value) => settingInteger(value, 64) !== undefined,
    what: "a 64-bit integer",
  },
  double: { accepts: (value) => !Number.isNaN(Number.parseFloat(value)), what: "a number" },
  list: { accepts: () => true, what: "a list" },
};

function config(type: TypeName, value: string | number | bigint | boolean): TopicConfig {
  const { accepts, what } = TYPES[type];
  const problem = (given: string): string | undefined =>
    accepts(given) ? undefined : `it must be ${what}`;
  return { type: TYPE[type], value: String(value), problem };
}

/** A flag for a feature that this server lacks. Only `false` is accepted. */
function missing(reason: string): TopicConfig {
  const problem = (value: string): string | undefined =>
    /^false$/i.test(value) ? undefined : reason;
  return { ...config("boolean", false), problem };
}

const CODECS = ["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];

/**
 * Kafka topic settings that are accepted and stored, but have no effect. The default shown for each one is chosen to
 * match what this server actually does.
 */
const STORED: Readonly<Record<StoredSettingName, TopicConfig>> = {
  "compression.gzip.level": config("int", -1),
  "compression.lz4.level": config("int", 9),
  "compression.type": {
    ...config("string", "producer"),
    problem: (value: string) =>
      CODECS.includes(value) ? undefined : `it must be one of ${CODECS.join(", ")}`,
  },
  "compression.zstd.level": config("int", 3),
  "errors.deadletterqueue.group.enable": missing("share groups are not supported"),
  "file.delete.delay.ms": config("long", 60_000),
  "flush.messages": config("long", 1),
  "flush.ms": config("long", 0),
  "follower.replication.throttled.replicas": config("list", ""),
  "index.interval.bytes": config("int", 4_096),
  "internal.segment.bytes": config("int", ""),
  "leader.replication.throttled.replicas": config("list", ""),
  "local.retention.bytes": config("long", -2),
  "local.retention.ms": config("long", -2),
  "max.decompressed.message.bytes": config("int", 2_147_483_639),
  "message.timestamp.after.max.ms": config("long", LONG_MAX),
  "message.timestamp.before.max.ms": config("long", LONG_MAX),
  // The next setting exists only in Kafka 3.9 and earlier.
  "message.timestamp.difference.max.ms": config("long", LONG_MAX),
  "min.insync.replicas": config("int", ""),
  preallocate: config("boolean", false),
  "remote.copy.lag.bytes": config("long", 0),
  "remote.copy.lag.ms": config("long", 0),
  "remote.log.copy.disable": config("boolean", false),
  "remote.log.delete.on.disable": config("boolean", false),
  // This setting has no effect, because proglog configures tiered storage per server, for all topics at once.
  "remote.storage.enable": config("boolean", false),
  "segment.index.bytes": config("int", 10_485_760),
  "segment.jitter.ms": config("long", 0),
  "unclean.leader.election.enable": config("boolean", false),
};

/** Kafka 4 has removed these, but topics that are copied from older brokers still have them. */
const LEGACY: ReadonlyMap<string, TopicConfig> = new Map([
  ["message.downconversion.enable", config("boolean", true)],
  ["message.format.version", config("string", "")],
]);

/**
 * Settings for which Kafka clients are shown no default value: those specific to proglog, and `internal.segment.bytes`,
 * which Kafka has for tests with small segments.
 */
const UNLISTED: ReadonlySet<string> = new Set([
  "backlog.bytes.max",
  COMPACTION_ENABLED,
  "delete.when.empty",
  "erased.records",
  "priorities.enabled",
  "retention.unfinished",
  "schema.validation",
  "internal.segment.bytes",
]);

/**
 * Returns the names of the topic settings that Kafka clients may see. Settings that the server added itself are hidden.
 * Admin tools would see them as drift from their own configuration, and overwrite all of the topic's settings.
 */
export function visibleNames(settings: TopicSettings): string[] {
  return Object.keys(settings).filter((name) => name !== COMPACTION_ENABLED && !isNote(name));
}

function isStored(name: string): name is StoredSettingName {
  return Object.hasOwn(STORED, name);
}

/**
 * The settings that Kafka clients see on every topic. For a setting that proglog implements, this table validates only
 * the value's type, and leaves further validation to the log.
 */
export const TOPIC_CONFIGS: ReadonlyMap<string, TopicConfig> = new Map(
  topicSettingNames()
    .filter((name) => !UNLISTED.has(name))
    .map((name) => {
      if (isStored(name)) return [name, STORED[name]];
      const { type, fallback } = EFFECTIVE_SETTINGS[name];
      return [name, config(type, fallback)];
    }),
);

/** Whether the setting has several values, separated by commas. */
export function isListConfig(name: string): boolean {
  return TOPIC_CONFIGS.get(name)?.type === TYPE.list;
}

/** Returns why a topic setting is invalid, or undefined if it is valid. The log validates some values further. */
export function configProblem(
  name: string,
  value: string,
  votersCount: number,
): string | undefined {
  if (UNLISTED.has(name)) return undefined;
  const known = TOPIC_CONFIGS.get(name) ?? LEGACY.get(name);
  if (known === undefined) return unknownTopicSetting(name);
  const problem = known.problem(value.trim());
  if (problem !== undefined) return `${name} cannot be "${value}": ${problem}`;
  if (name !== "min.insync.replicas") return undefined;
  const count = Number(value);
  if (count >= 1 && count <= votersCount) return undefined;
  return `min.insync.replicas must be between 1 and the number of voters (${votersCount})`;
}

/**
 * Returns the default `min.insync.replicas`, which is a majority of the replicas reported to clients. Admin tools show
 * a partition as unavailable if it has fewer in-sync replicas than this. The setting has no effect on appends, which
 * always need a majority of the voters.
 */
export function inSyncMin(settings: TopicSettings, votersCount: number): string {
  return String(Math.floor(Math.min(votersCount, ...statedFactors(settings)) / 2) + 1);
}
