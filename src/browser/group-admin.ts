/** Lists, describes and changes consumer groups. */
import type {
  ConsumerOrder,
  GroupDetails,
  GroupPage,
  GroupPosition,
  GroupSummary,
  ResetPartition,
  TopicReaders,
} from "../base/index.ts";
import { answerOf, type PageOptions, pagePath, topicLists } from "./answers.ts";
import { bodyOf, type Endpoint, type SignalOptions } from "./endpoint.ts";
import type { Json } from "./record-json.ts";
import { refuseUnknownOptions } from "./topic-admin.ts";

export interface GroupsOptions extends SignalOptions {
  /** Only groups whose names begin with this. */
  readonly prefix?: string | undefined;
}

export interface GroupTopicOptions extends SignalOptions {
  /** Can be missing if consumers use the name for only one topic. */
  readonly topic?: string | undefined;
}

export interface ResetGroupOptions extends GroupTopicOptions {
  /** Default: all. */
  readonly partition?: number | undefined;
  /** The next record to process. Can be missing with `order`. */
  readonly to?: GroupPosition | undefined;
  /** The new order of a group of consumers. */
  readonly order?: ConsumerOrder | undefined;
}

/** A record as `GroupLane` names it. */
export interface SkipRecordOptions extends GroupTopicOptions {
  /** Can be missing if there is only one. */
  readonly partition?: number | undefined;
  readonly offset: number;
  readonly redriven?: boolean | undefined;
}

export interface GroupReset {
  readonly topic: string;
  readonly partitions: readonly ResetPartition[];
}

export interface GroupRedrive {
  readonly topic: string;
  /** The dead letters that the group will handle again. */
  readonly records: number;
}

const OF_TOPIC = { topic: true, signal: true } as const;
const OF_RESET = { ...OF_TOPIC, partition: true, to: true, order: true } as const;
const OF_SKIP = { ...OF_TOPIC, partition: true, offset: true, redriven: true } as const;

export async function groupPage(endpoint: Endpoint, options: PageOptions): Promise<GroupPage> {
  const json = await endpoint.get(pagePath("/v1/groups", options), options.signal, bodyOf);
  return answerOf(json, "groups") as GroupPage;
}

export async function* listGroups(
  endpoint: Endpoint,
  { prefix, signal }: GroupsOptions,
): AsyncGenerator<GroupSummary, void, undefined> {
  for (let after: string | undefined; ;) {
    const { groups, more } = await groupPage(endpoint, { prefix, after, signal });
    yield* groups;
    const last = groups.at(-1);
    if (!more || last === undefined) return;
    after = last.name;
  }
}

export async function topicReaders(
  endpoint: Endpoint,
  topics: readonly string[],
  { signal }: SignalOptions,
): Promise<TopicReaders> {
  const parts: TopicReaders[] = [];
  for (const list of topicLists(topics)) {
    const json = await endpoint.get(`/v1/topics/readers?topics=${list}`, signal, bodyOf);
    parts.push(answerOf(json, "readers") as TopicReaders);
  }
  return {
    readers: parts.flatMap(({ readers }) => readers),
    incomplete: parts.flatMap(({ incomplete }) => incomplete),
  };
}

export async function describeGroup(
  endpoint: Endpoint,
  group: string,
  { signal }: SignalOptions,
): Promise<GroupDetails> {
  const path = `/v1/groups/describe?${new URLSearchParams({ group }).toString()}`;
  return answerOf(await endpoint.get(path, signal, bodyOf), "partitions") as GroupDetails;
}

export async function resetGroup(
  endpoint: Endpoint,
  group: string,
  options: ResetGroupOptions,
): Promise<GroupReset> {
  refuseUnknownOptions("resetGroup()", options, OF_RESET);
  const { topic, partition, to, order, signal } = options;
  const body = toJson({ group, topic, partition, to, order });
  return answerOf(
    await endpoint.post("/v1/groups/reset", body, signal),
    "partitions",
  ) as GroupReset;
}

export async function deleteGroup(
  endpoint: Endpoint,
  group: string,
  options: GroupTopicOptions,
): Promise<void> {
  refuseUnknownOptions("deleteGroup()", options, OF_TOPIC);
  const { topic, signal } = options;
  if (topic === undefined) await endpoint.post("/v1/groups/delete", toJson({ group }), signal);
  else await endpoint.post("/v1/groups/reset", toJson({ group, topic, to: "none" }), signal);
}

export async function redriveGroup(
  endpoint: Endpoint,
  group: string,
  options: GroupTopicOptions,
): Promise<GroupRedrive> {
  refuseUnknownOptions("redriveGroup()", options, OF_TOPIC);
  const body = toJson({ group, topic: options.topic });
  const answer = await endpoint.post("/v1/groups/redrive", body, options.signal);
  return answerOf(answer, "records") as GroupRedrive;
}

export async function skipRecord(
  endpoint: Endpoint,
  group: string,
  options: SkipRecordOptions,
): Promise<{ readonly deadTopic: string }> {
  refuseUnknownOptions("skipRecord()", options, OF_SKIP);
  const { topic, partition, offset, redriven, signal } = options;
  const body = toJson({ group, topic, partition, offset, redriven });
  const answer = await endpoint.post("/v1/groups/skip", body, signal);
  return answerOf(answer, "dead_topic") as { readonly deadTopic: string };
}

/** JSON would turn `NaN` and an invalid date into null, which means a missing field. As text, they are refused. */
function toJson(fields: Json): string {
  const isInvalid = (value: unknown): boolean =>
    (typeof value === "number" || value instanceof Date) && !Number.isFinite(Number(value));
  const entries = Object.entries(fields).map(([key, value]) => [
    key,
    isInvalid(value) ? String(value) : value,
  ]);
  return JSON.stringify(Object.fromEntries(entries));
}
