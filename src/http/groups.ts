/** Consumer groups, for operators. Names are parameters, because they can have any character. */
import {
  asObject,
  asWholeNumber,
  CONSUMER_ORDERS,
  describe,
  fieldOf,
  invalid,
  parseJson,
  refuseUnknownFields,
} from "../api/index.ts";
import type { JsonObject } from "../api/index.ts";
import { ALL_PARTITIONS, ProglogError, renamedKeys } from "../base/index.ts";
import type { ConsumerOrder } from "../base/index.ts";
import type { ClusterControl } from "../service/index.ts";
import type { GatewayContext } from "./context.ts";
import { readQuery } from "./exchange.ts";
import type { Exchange } from "./exchange.ts";
import { readPosition } from "./position.ts";
import type { Position } from "./position.ts";
import { topicListIn } from "./topics.ts";

/** The largest number in the fields `partition` and `limit` of gRPC. */
export const UINT32_MAX: number = 2 ** 32 - 1;
const OF_RESET: ReadonlySet<string> = new Set(["group", "topic", "partition", "to", "order"]);
const OF_DELETION: ReadonlySet<string> = new Set(["group"]);
const OF_REDRIVE: ReadonlySet<string> = new Set(["group", "topic"]);
const OF_SKIP: ReadonlySet<string> = new Set(["group", "topic", "partition", "offset", "redriven"]);

export function controlIn({ control }: GatewayContext, what = "consumer groups"): ClusterControl {
  if (control !== undefined) return control;
  throw new ProglogError("UNKNOWN_METHOD", `this server has no ${what}`);
}

/** `GET /v1/groups?prefix=&after=&limit=`: the groups by name, with their lag. */
export async function listGroups(context: GatewayContext, exchange: Exchange): Promise<void> {
  const query = readQuery(exchange.search, ["prefix", "after", "limit"]);
  const page = await controlIn(context).ask(
    "ListGroups",
    {
      prefix: query.get("prefix") ?? "",
      after: query.get("after"),
      limit: asWholeNumber(query.get("limit") ?? "0", "limit", UINT32_MAX),
    },
    exchange.access,
  );
  exchange.json(200, snakeCased(page));
}

/** `GET /v1/topics/readers?topics=a,b`: the groups that read each of these topics, with their lag. */
export async function listReaders(context: GatewayContext, exchange: Exchange): Promise<void> {
  const request = { topics: topicListIn(exchange) };
  const answer = await controlIn(context).ask("ListReaders", request, exchange.access);
  exchange.json(200, snakeCased(answer));
}

/** `GET /v1/groups/describe?group=`: members, committed offsets and lag of a group. */
export async function describeGroup(context: GatewayContext, exchange: Exchange): Promise<void> {
  const group = readQuery(exchange.search, ["group"]).get("group");
  if (group === undefined) throw invalid('the query parameter "group" is missing');
  const details = await controlIn(context).ask("DescribeGroup", { group }, exchange.access);
  exchange.json(200, snakeCased(details));
}

/** `POST /v1/groups/reset` with `{"group", "topic", "partition", "to", "order"}`: changes committed offsets. */
export async function resetGroup(context: GatewayContext, exchange: Exchange): Promise<void> {
  const control = controlIn(context);
  const body = await readFields(context, exchange, OF_RESET);
  const partition = fieldOf(body, "partition");
  const to = fieldOf(body, "to");
  const order = orderIn(body);
  const isOnlyOrder = order !== undefined && to === undefined;
  const request = {
    group: textIn(body, "group"),
    topic: topicIn(body),
    partition:
      partition === undefined || partition === ALL_PARTITIONS
        ? undefined
        : asWholeNumber(partition, "partition", UINT32_MAX),
    to: isOnlyOrder ? undefined : targetOf(to),
    order,
  };
  // From now on, only the control knows whether something was changed.
  exchange.proposed = true;
  exchange.json(200, snakeCased(await control.ask("ResetGroup", request, exchange.access)));
}

/** `POST /v1/groups/delete` with `{"group"}`. */
export async function deleteGroup(context: GatewayContext, exchange: Exchange): Promise<void> {
  const control = controlIn(context);
  const body = await readFields(context, exchange, OF_DELETION);
  const group = textIn(body, "group");
  exchange.proposed = true;
  await control.ask("DeleteGroup", { group }, exchange.access);
  exchange.json(200, { deleted: group });
}

/** `POST /v1/groups/redrive` with `{"group", "topic"}`: the group handles its dead letters again. */
export async function redriveGroup(context: GatewayContext, exchange: Exchange): Promise<void> {
  const control = controlIn(context);
  const body = await readFields(context, exchange, OF_REDRIVE);
  const request = { group: textIn(body, "group"), topic: topicIn(body) };
  exchange.proposed = true;
  exchange.json(200, snakeCased(await control.ask("RedriveGroup", request, exchange.access)));
}

/** `POST /v1/groups/skip` with `{"group", "topic", "partition", "offset", "redriven"}`: makes a record a dead letter. */
export async function skipRecord(context: GatewayContext, exchange: Exchange): Promise<void> {
  const control = controlIn(context);
  const body = await readFields(context, exchange, OF_SKIP);
  const partition = fieldOf(body, "partition");
  const redriven = fieldOf(body, "redriven") ?? false;
  if (typeof redriven !== "boolean") {
    throw invalid(`"redriven" must be true or false, not ${describe(redriven)}`);
  }
  const request = {
    group: textIn(body, "group"),
    topic: topicIn(body),
    partition:
      partition === undefined ? undefined : asWholeNumber(partition, "partition", UINT32_MAX),
    offset: asWholeNumber(fieldOf(body, "offset"), "offset"),
    redriven,
  };
  exchange.proposed = true;
  exchange.json(200, snakeCased(await control.ask("SkipRecord", request, exchange.access)));
}

export function snakeCased(answer: object): object {
  return renamedKeys(answer, (key) =>
    key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
  );
}

export async function readFields(
  { limits }: GatewayContext,
  exchange: Exchange,
  known: ReadonlySet<string>,
): Promise<JsonObject> {
  readQuery(exchange.search, []);
  const body = await exchange.readBody("BATCH_TOO_LARGE");
  const object = asObject(parseJson(body, limits.jsonDepthMax), "the body");
  refuseUnknownFields(object, known, "the body");
  return object;
}

export function textIn(body: JsonObject, name: string): string {
  const value = fieldOf(body, name);
  if (typeof value === "string") return value;
  throw invalid(`"${name}" must be a string, not ${describe(value)}`);
}

/** As over gRPC, a missing name is empty. */
function topicIn(body: JsonObject): string {
  return fieldOf(body, "topic") === undefined ? "" : textIn(body, "topic");
}

function targetOf(to: unknown): Position | "none" {
  return to === "none" ? to : readPosition(to, "to");
}

function orderIn(body: JsonObject): ConsumerOrder | undefined {
  const order = fieldOf(body, "order");
  const known = CONSUMER_ORDERS.find((each) => each === order);
  if (order === undefined || known !== undefined) return known;
  throw invalid(`"order" must be key, partition or none, not ${describe(order)}`);
}
