/** Creates, changes, deletes and describes topics. `Client` describes the calls. */
import { CONTROL_METHODS } from "../../api/index.ts";
import {
  checkPartitionCount,
  DEFAULT_PARTITIONS,
  DEFAULT_TOPIC,
  isUnlimited,
  ProglogError,
  type RetentionLimit,
  type TopicInfo,
  topicSettingNotices,
  type TopicSettings,
  unknownOptions,
  withNumericRetention,
} from "../../base/index.ts";
import { checkTarget, invalid } from "../arguments.ts";
import type { Calls } from "../calls.ts";
import type { CallOptions } from "../connection/connection.ts";
import { isNotAppended } from "../retry.ts";
import { warnOnce } from "../warnings.ts";
import { listTopic } from "./partition-counts.ts";

/** How much of each partition is kept. `"unlimited"` removes a limit; 0 deletes all records, as in Kafka. */
export interface TopicRetention {
  readonly ms?: RetentionLimit | undefined;
  readonly bytes?: RetentionLimit | undefined;
}

/** What is not given stays as it is. */
export interface ChangeTopicOptions extends CallOptions {
  /** From 1 to 1,024. The number cannot decrease. */
  readonly partitions?: number | undefined;
  readonly retention?: TopicRetention | undefined;
  /** By Kafka's names, such as `max.message.bytes`. In a change, an empty value removes a setting. */
  readonly settings?: TopicSettings | undefined;
}

/** By default, a topic has one partition and keeps all records. */
export interface CreateTopicOptions extends ChangeTopicOptions {
  /** An existing topic is no error. */
  readonly ifMissing?: boolean | undefined;
}

const CHANGE_OPTIONS: Readonly<Record<keyof ChangeTopicOptions, true>> = {
  partitions: true,
  retention: true,
  settings: true,
  signal: true,
};
const CREATE_OPTIONS: Readonly<Record<keyof CreateTopicOptions, true>> = {
  ...CHANGE_OPTIONS,
  ifMissing: true,
};
const RETENTION_OPTIONS: Readonly<Record<keyof TopicRetention, true>> = { ms: true, bytes: true };

export async function createTopic(
  calls: Calls,
  name: string,
  options: CreateTopicOptions,
): Promise<{ readonly created: boolean }> {
  checkOptions("createTopic()", options, CREATE_OPTIONS);
  const { partitions = DEFAULT_PARTITIONS, ifMissing = false } = options;
  const request = encodeChange("CreateTopic", name, options);
  if (ifMissing && name === DEFAULT_TOPIC) return { created: false };
  try {
    await change(calls, "CreateTopic", name, request, options);
  } catch (error) {
    if (ifMissing && ProglogError.from(error).code === "TOPIC_EXISTS") return { created: false };
    throw error;
  }
  warnOfSettings(name, options);
  calls.counts.set(name, partitions);
  return { created: true };
}

export async function changeTopic(
  calls: Calls,
  name: string,
  options: ChangeTopicOptions,
): Promise<void> {
  checkOptions("changeTopic()", options, CHANGE_OPTIONS);
  await change(calls, "SetTopic", name, encodeChange("SetTopic", name, options), options);
  warnOfSettings(name, options);
  if (options.partitions !== undefined) calls.counts.set(name, options.partitions);
}

export async function deleteTopic(calls: Calls, name: string, options: CallOptions): Promise<void> {
  checkTarget({ log: name });
  const request = CONTROL_METHODS.DeleteTopic.encodeRequest({ name, log: "" });
  await change(calls, "DeleteTopic", name, request, options);
}

export async function describeTopic(
  calls: Calls,
  name: string,
  { signal }: CallOptions,
): Promise<TopicInfo> {
  checkTarget({ log: name });
  if (name === DEFAULT_TOPIC) {
    throw invalid(
      `the topic "${DEFAULT_TOPIC}" has one partition and no settings of a topic: use offsets()`,
    );
  }
  const count = await calls.counts.forRead(name, { signal });
  return calls.reading(signal, async (timeoutMs) => {
    const topic = await listTopic(calls.connection, name, { signal, timeoutMs });
    if (topic?.partitions.length === count) return topic;
    // Throws if the topic was deleted meanwhile.
    const now = await calls.counts.forRead(name, { signal });
    if (topic?.partitions.length === now) return topic;
    throw new ProglogError(
      "UNAVAILABLE",
      `the server does not have the last change of the topic "${name}" yet`,
    );
  });
}

async function change(
  calls: Calls,
  method: "CreateTopic" | "SetTopic" | "DeleteTopic",
  name: string,
  request: Buffer,
  { signal }: CallOptions,
): Promise<void> {
  try {
    await calls.attempts(
      { signal, isRepeatable: isNotAppended, turns: calls.appends },
      (timeoutMs) =>
        calls.connection.unary(method, request, () => undefined, { signal, timeoutMs }),
    );
  } finally {
    calls.counts.forget(name);
    calls.unnamed.forget(name);
  }
}

function encodeChange(
  method: "CreateTopic" | "SetTopic",
  name: string,
  options: ChangeTopicOptions,
): Buffer {
  checkTarget({ log: name });
  if (options.partitions !== undefined) checkPartitionCount(options.partitions);
  const { partitions = 0 } = options;
  return CONTROL_METHODS[method].encodeRequest({
    name,
    partitions,
    settings: settingsOf(options),
    log: "",
  });
}

function settingsOf({ retention = {}, settings = {} }: ChangeTopicOptions): TopicSettings {
  checkOptions('"retention"', retention, RETENTION_OPTIONS);
  const all = { ...settings };
  for (const [name, value] of Object.entries<unknown>(all)) {
    if (typeof value !== "string") {
      throw invalid(
        `the setting ${name} of a topic must be a text like "1000", not a ${typeof value}`,
      );
    }
  }
  for (const unit of ["ms", "bytes"] as const) {
    const limit = retention[unit];
    if (limit === undefined) continue;
    const name = `retention.${unit}`;
    if (name in all) throw invalid(`${name} is given twice, in "retention" and in "settings"`);
    if (!isUnlimited(limit) && !(Number.isSafeInteger(limit) && Number(limit) >= -1)) {
      throw invalid(
        `${name} must be a whole number from 0 on, or "unlimited", not ${String(limit)}`,
      );
    }
    all[name] = isUnlimited(limit) ? "-1" : String(limit);
  }
  return withNumericRetention(all);
}

function warnOfSettings(name: string, options: ChangeTopicOptions): void {
  for (const notice of topicSettingNotices(settingsOf(options), name)) warnOnce(notice);
}

/** Unknown options are errors here: a topic with another retention than intended loses records. */
function checkOptions(call: string, options: unknown, known: Readonly<Record<string, true>>): void {
  if (typeof options !== "object" || options === null) {
    throw invalid(`${call} needs an object with the options ${Object.keys(known).join(", ")}`);
  }
  const problem = unknownOptions(call, options, known);
  if (problem !== undefined) throw invalid(problem);
}
