/** Creates, changes, describes and deletes topics. */
import {
  checkTopicName,
  isUnlimited,
  type PartitionCompaction,
  ProglogError,
  type RetentionLimit,
  type TopicInfo,
  topicSettingNotices,
  type TopicTotals,
  type TopicTotalsPage,
  unknownOptions,
  withNumericRetention,
} from "../base/index.ts";
import { answerOf, type PageOptions, pagePath } from "./answers.ts";
import { bodyOf, type Endpoint, type SignalOptions } from "./endpoint.ts";
import { asObject, type Json, unreadable } from "./record-json.ts";

export interface ChangeTopicOptions extends SignalOptions {
  /** The number of partitions; it cannot decrease. Default for a new topic: 1. */
  readonly partitions?: number | undefined;
  /**
   * The age and the size of a partition beyond which records are deleted. `"unlimited"` removes a
   * limit; 0 deletes all records, as in Kafka.
   */
  readonly retention?:
    | { readonly ms?: RetentionLimit | undefined; readonly bytes?: RetentionLimit | undefined }
    | undefined;
  /** With Kafka's names, such as `cleanup.policy`. */
  readonly settings?: TopicInfo["settings"] | undefined;
}

export interface CreateTopicOptions extends ChangeTopicOptions {
  /** If the topic exists, leave it as it is. */
  readonly ifMissing?: boolean | undefined;
}

const OF_CHANGE: Readonly<Record<keyof ChangeTopicOptions, true>> = {
  partitions: true,
  retention: true,
  settings: true,
  signal: true,
};
const OF_CREATION: Readonly<Record<keyof CreateTopicOptions, true>> = {
  ...OF_CHANGE,
  ifMissing: true,
};

export async function createTopic(
  endpoint: Endpoint,
  name: string,
  options: CreateTopicOptions,
): Promise<{ readonly created: boolean }> {
  refuseUnknownOptions("createTopic()", options, OF_CREATION);
  const { ifMissing, signal } = options;
  const body = toJson(options, { if_missing: ifMissing });
  const { created } = await endpoint.post(pathOf("/v1/topics", name), body, signal);
  warnOfSettings(endpoint, name, options);
  return { created: created === true };
}

export async function changeTopic(
  endpoint: Endpoint,
  name: string,
  options: ChangeTopicOptions,
): Promise<void> {
  refuseUnknownOptions("changeTopic()", options, OF_CHANGE);
  await endpoint.post(pathOf("/v1/topics/change", name), toJson(options), options.signal);
  warnOfSettings(endpoint, name, options);
}

function warnOfSettings(
  endpoint: Endpoint,
  name: string,
  { retention, settings }: ChangeTopicOptions,
): void {
  const all = { ...settings };
  for (const [unit, limit] of Object.entries(retention ?? {})) {
    if (limit !== undefined) all[`retention.${unit}`] = String(limit);
  }
  for (const notice of topicSettingNotices(all, name)) endpoint.warnings.once(notice);
}

export async function deleteTopic(
  endpoint: Endpoint,
  name: string,
  { signal }: SignalOptions,
): Promise<void> {
  await endpoint.post(pathOf("/v1/topics/delete", name), "{}", signal);
}

export async function describeTopic(
  endpoint: Endpoint,
  name: string,
  { signal }: SignalOptions,
): Promise<TopicInfo> {
  return topicFromJson(await endpoint.get(pathOf("/v1/topics/describe", name), signal, bodyOf));
}

export async function topicPage(
  endpoint: Endpoint,
  options: PageOptions,
): Promise<TopicTotalsPage> {
  const path = pagePath("/v1/topics/totals", options);
  const { topics, more } = await endpoint.get(path, options.signal, bodyOf);
  if (!Array.isArray(topics)) throw unreadable();
  return {
    topics: topics.map((each: unknown) => {
      // The names of settings stay as they are.
      const { settings, ...totals } = asObject(each);
      return { ...(answerOf(totals, "name") as object), settings } as TopicTotals;
    }),
    more: more === true,
  };
}

export function topicFromJson(topic: Json): TopicInfo {
  const { name, id, settings, compaction: state, partitions } = topic;
  if (!Array.isArray(partitions)) throw unreadable();
  return {
    name: String(name),
    id: String(id),
    settings: asObject(settings) as TopicInfo["settings"],
    ...((state === "enabled" || state === "disabled") && { compaction: state }),
    partitions: partitions.map((each: unknown) => {
      const { lowest, next, stable, size_bytes: sizeBytes, compaction } = asObject(each);
      return {
        lowest: Number(lowest),
        next: Number(next),
        ...(typeof stable === "number" && { stable }),
        sizeBytes: Number(sizeBytes),
        ...(compaction !== undefined && {
          compaction: answerOf(asObject(compaction), "records") as PartitionCompaction,
        }),
      };
    }),
  };
}

/** JSON has no `Infinity`, and a server of release 0.3.0 knows only −1 for no limit. */
function toJson({ partitions, retention, settings }: ChangeTopicOptions, more: Json = {}): string {
  const fields = {
    partitions,
    retention,
    settings: settings && withNumericRetention(settings),
    ...more,
  };
  return JSON.stringify(fields, function (this: unknown, _, value: unknown) {
    return this === retention && isUnlimited(value) ? -1 : value;
  });
}

function pathOf(route: string, name: string): string {
  checkTopicName(name);
  return `${route}?topic=${name}`;
}

export function refuseUnknownOptions(...given: Parameters<typeof unknownOptions>): void {
  const problem = unknownOptions(...given);
  if (problem === undefined) return;
  throw new ProglogError("INVALID_ARGUMENT", problem, { notAppended: true });
}
