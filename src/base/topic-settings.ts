import { ProglogError } from "./errors.ts";
import { batchBytesMax, topicSettingsBytesMax } from "./limits.ts";
import type { TopicSettings } from "./topic.ts";

/** How much of a partition is kept; −1 keeps everything. */
export interface TopicRetentionRule {
  readonly retentionMs: number;
  readonly retentionBytes: number;
}

/** As in Kafka, retention does not apply to a topic that is only compacted: each key must keep its value. */
export function retentionOf(settings: TopicSettings): TopicRetentionRule {
  if (settings["cleanup.policy"] === "compact") return { retentionMs: -1, retentionBytes: -1 };
  const { "retention.ms": ms = "-1", "retention.bytes": bytes = "-1" } = settings;
  return { retentionMs: Number(ms), retentionBytes: Number(bytes) };
}

/** Whether a topic is deleted when all its records were removed. */
export function isDeletedWhenEmpty(settings: TopicSettings): boolean {
  return settings["delete.when.empty"] === "true";
}

const isNumber =
  (min: number, max: number) =>
  (value: string): boolean =>
    /^-?\d+$/.test(value) && Number(value) >= min && Number(value) <= max;

const isOneOf =
  (...values: readonly string[]) =>
  (value: string): boolean =>
    values.includes(value);

/**
 * The settings with an effect or a restriction, and what they accept. Others are only stored and
 * shown, because Kafka's tools set them.
 */
const TYPED: Readonly<Record<string, { accepts: (value: string) => boolean; what: string }>> = {
  "retention.ms": {
    accepts: isNumber(-1, Number.MAX_SAFE_INTEGER),
    what: "a number of milliseconds, or -1 to keep records for ever",
  },
  "retention.bytes": {
    accepts: isNumber(-1, Number.MAX_SAFE_INTEGER),
    what: "a number of bytes, or -1 to keep everything",
  },
  "max.message.bytes": {
    accepts: isNumber(1, batchBytesMax),
    what: `a number of bytes up to ${batchBytesMax}`,
  },
  "cleanup.policy": {
    accepts: isOneOf("delete", "compact", "compact,delete", "delete,compact"),
    what: '"delete" or "compact"',
  },
  "message.timestamp.type": { accepts: isOneOf("CreateTime"), what: '"CreateTime"' },
  "delete.when.empty": { accepts: isOneOf("true", "false"), what: '"true" or "false"' },
};

/** Throws `INVALID_ARGUMENT` if a value is not accepted, or if there are too many settings. */
export function checkTopicSettings(settings: TopicSettings): void {
  for (const [name, value] of Object.entries<unknown>(settings)) {
    if (typeof value !== "string") {
      throw invalid(
        `the setting ${name} of a topic must be a text like "1000", not a ${typeof value}`,
      );
    }
    const type = Object.hasOwn(TYPED, name) ? TYPED[name] : undefined;
    if (type === undefined || type.accepts(value)) continue;
    throw invalid(
      `the setting ${name} of a topic must be ${type.what}, not "${value.slice(0, 100)}"`,
    );
  }
  const bytes = new TextEncoder().encode(JSON.stringify(settings)).length;
  if (bytes <= topicSettingsBytesMax) return;
  throw invalid(
    `the settings of a topic have ${bytes} bytes; at most ${topicSettingsBytesMax} are allowed`,
  );
}

function invalid(message: string): ProglogError {
  return new ProglogError("INVALID_ARGUMENT", message, { notAppended: true });
}
