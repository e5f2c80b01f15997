/**
 * The routes that list, describe and change topics. The name is the parameter `topic` as on all
 * routes, so the gateway checks the permission before the body is read.
 */
import {
  asObject,
  asWholeNumber,
  CONTROL_METHODS,
  describe,
  fieldOf,
  invalid,
  parseJson,
  quote,
  refuseUnknownFields,
} from "../api/index.ts";
import type {
  ControlRequest,
  JsonObject,
  ListTopicsRequest,
  TopicSettingsRequest,
} from "../api/index.ts";
import {
  checkNotInternal,
  checkPartitionCount,
  checkTopicName,
  DEFAULT_TOPIC,
  isUnlimited,
  ProglogError,
  topicSettingNotices,
  withFields,
  withNumericRetention,
  zeroRetentions,
} from "../base/index.ts";
import type { TopicInfo, TopicSettings } from "../base/index.ts";
import { describeTopic, failureOf, listTopics, listTotals } from "../service/index.ts";
import type { ClusterControl } from "../service/index.ts";
import type { GatewayContext } from "./context.ts";
import { readQuery } from "./exchange.ts";
import type { Exchange } from "./exchange.ts";
import { snakeCased } from "./groups.ts";
import { settingsWarnedMax } from "./limits.ts";

const OF_CHANGE: ReadonlySet<string> = new Set(["partitions", "retention", "settings"]);
const OF_CREATION: ReadonlySet<string> = new Set([...OF_CHANGE, "if_missing"]);
const OF_DELETION: ReadonlySet<string> = new Set();
const OF_RETENTION: ReadonlySet<string> = new Set(["ms", "bytes"]);

/** `GET /v1/topics?prefix=&after=&limit=`: the topics that the caller may use, except `default`. */
export async function getTopics(context: GatewayContext, exchange: Exchange): Promise<void> {
  const { topics, more } = await listTopics(context.topics, pageIn(exchange), exchange.access);
  exchange.json(200, { topics: topics.map(topicToJson), more });
}

/** `GET /v1/topics/totals?prefix=&after=&limit=`: the same with sums in place of partitions, and with `default`. */
export async function getTotals(context: GatewayContext, exchange: Exchange): Promise<void> {
  const { topics, more } = await listTotals(context.topics, pageIn(exchange), exchange.access);
  const json = topics.map(({ settings, ...totals }) =>
    withFields(snakeCased(totals), { settings }),
  );
  exchange.json(200, { topics: json, more });
}

function pageIn({ search }: Exchange): ListTopicsRequest {
  const query = readQuery(search, ["prefix", "after", "limit"]);
  const limit = asWholeNumber(query.get("limit") ?? "0", "limit");
  return { prefix: query.get("prefix") ?? "", after: query.get("after") ?? "", limit };
}

/** `GET /v1/topics/describe?topic=`: one topic, as in the list. */
export async function getTopic({ topics }: GatewayContext, exchange: Exchange): Promise<void> {
  const topic = await describeTopic(topics, nameIn(exchange), exchange.signal);
  exchange.throwIfRevoked();
  exchange.json(200, topicToJson(topic));
}

/** `POST /v1/topics?topic=` with `{"partitions", "retention", "settings", "if_missing"}`. */
export async function createTopic(context: GatewayContext, exchange: Exchange): Promise<void> {
  const name = nameIn(exchange);
  const body = await readFields(context, exchange, OF_CREATION);
  const ifMissing = fieldOf(body, "if_missing") ?? false;
  if (typeof ifMissing !== "boolean") {
    throw invalid(`"if_missing" must be true or false, not ${describe(ifMissing)}`);
  }
  const request = readRequest(name, body);
  let created = !(ifMissing && name === DEFAULT_TOPIC);
  try {
    if (created) await ask(context, exchange, "CreateTopic", request);
  } catch (caught) {
    if (!ifMissing || failureOf(caught).code !== "TOPIC_EXISTS") throw caught;
    created = false;
  }
  exchange.json(200, { topic: name, created, ...warningsOf(request) });
}

/** `POST /v1/topics/change?topic=` with `{"partitions", "retention", "settings"}`. */
export async function changeTopic(context: GatewayContext, exchange: Exchange): Promise<void> {
  const name = nameIn(exchange);
  const body = await readFields(context, exchange, OF_CHANGE);
  const request = readRequest(name, body);
  const retention = name === DEFAULT_TOPIC ? retentionIn(request) : undefined;
  if (retention === undefined) await ask(context, exchange, "SetTopic", request);
  else
    await send(context, exchange, (control) =>
      control.ask("SetRetention", retention, exchange.access),
    );
  exchange.json(200, { changed: name, ...warningsOf(request) });
}

/** `POST /v1/topics/delete?topic=`. */
export async function deleteTopic(context: GatewayContext, exchange: Exchange): Promise<void> {
  const name = nameIn(exchange);
  await readFields(context, exchange, OF_DELETION);
  await ask(context, exchange, "DeleteTopic", { name, partitions: 0, settings: {} });
  exchange.json(200, { deleted: name });
}

function ask(
  context: GatewayContext,
  exchange: Exchange,
  method: "CreateTopic" | "SetTopic" | "DeleteTopic",
  request: TopicSettingsRequest,
): Promise<void> {
  const row = CONTROL_METHODS[method];
  if (row.scope === "topic" && !row.allowsInternal) checkNotInternal(request.name, context.topics);
  return send(context, exchange, (control) => control.ask(method, request, exchange.access));
}

async function send(
  { control, topics }: GatewayContext,
  exchange: Exchange,
  change: (control: ClusterControl) => Promise<unknown>,
): Promise<void> {
  if (control === undefined) {
    throw new ProglogError("UNKNOWN_METHOD", "this server cannot change topics");
  }
  // From now on, only the control knows whether something was changed.
  exchange.proposed = true;
  await change(control);
  // The next request to this server should see the change. It is committed even if this fails.
  if (!topics.isLeading) await topics.readBarrier(exchange.signal).catch(failureOf);
}

/** The change as `default` takes it, where 0 is no limit. Undefined unless it changes only the retention. */
function retentionIn({
  partitions,
  settings,
}: TopicSettingsRequest): ControlRequest<"SetRetention"> | undefined {
  const { "retention.ms": ms, "retention.bytes": bytes, ...others } = settings;
  if (partitions > 1 || Object.keys(others).length > 0 || (ms ?? bytes) === undefined)
    return undefined;
  const limitOf = (text: string | undefined, name: string): number | undefined => {
    if (text === undefined) return undefined;
    if (zeroRetentions(settings).includes(name))
      throw invalid(
        `${name} of "${DEFAULT_TOPIC}" must be above 0, or -1 or unlimited for no limit`,
      );
    return text === "" || text === "-1" ? 0 : asWholeNumber(text, name);
  };
  return {
    retentionMs: limitOf(ms, "retention.ms"),
    retentionBytes: limitOf(bytes, "retention.bytes"),
  };
}

function warningsOf({ name, settings }: TopicSettingsRequest): { readonly warnings?: string[] } {
  const warnings = topicSettingNotices(settings, name, settingsWarnedMax);
  return warnings.length === 0 ? {} : { warnings };
}

function nameIn({ search }: Exchange): string {
  const name = readQuery(search, ["topic"]).get("topic");
  if (name === undefined) throw invalid('the query parameter "topic" is missing: add ?topic=NAME');
  checkTopicName(name);
  return name;
}

/** An empty body has no fields. */
async function readFields(
  { limits }: GatewayContext,
  exchange: Exchange,
  known: ReadonlySet<string>,
): Promise<JsonObject> {
  const body = await exchange.readBody("BATCH_TOO_LARGE");
  if (body.length === 0) return {};
  const object = asObject(parseJson(body, limits.jsonDepthMax), "the body");
  refuseUnknownFields(object, known, "the body");
  return object;
}

function readRequest(name: string, body: JsonObject): TopicSettingsRequest {
  const given = fieldOf(body, "partitions");
  const partitions = given === undefined ? 0 : asWholeNumber(given, "partitions");
  if (given !== undefined) checkPartitionCount(partitions);
  return { name, partitions, settings: readSettings(body) };
}

/** `retention` is a shorter way to write two settings. The leader checks the values. */
function readSettings(body: JsonObject): TopicSettings {
  const given = asObject(fieldOf(body, "settings") ?? {}, '"settings"');
  const settings = Object.entries(given).map(([name, value]): [string, string] => {
    if (typeof value === "string") return [name, value];
    throw invalid(`the setting ${quote(name)} must be a string, not ${describe(value)}`);
  });
  const retention = asObject(fieldOf(body, "retention") ?? {}, '"retention"');
  refuseUnknownFields(retention, OF_RETENTION, '"retention"');
  for (const [unit, limit] of Object.entries(retention)) {
    const name = `retention.${unit}`;
    if (Object.hasOwn(given, name)) {
      throw invalid(`${name} is given in "retention" and in "settings": give it once`);
    }
    settings.push([name, limitAsSetting(limit, name)]);
  }
  return withNumericRetention(Object.fromEntries(settings));
}

function limitAsSetting(limit: unknown, name: string): string {
  if (limit === -1 || isUnlimited(limit)) return "-1";
  try {
    return String(asWholeNumber(limit, name));
  } catch (caught) {
    throw invalid(`${ProglogError.from(caught).message}. For no limit, write "unlimited"`);
  }
}

function topicToJson({ name, id, settings, compaction: state, partitions }: TopicInfo): object {
  return {
    name,
    id,
    settings,
    compaction: state,
    partitions: partitions.map(({ lowest, next, stable, sizeBytes, compaction }) => ({
      lowest,
      next,
      stable,
      size_bytes: sizeBytes,
      compaction: compaction && snakeCased(compaction),
    })),
  };
}
