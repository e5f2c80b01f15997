/** The consumer groups of Kafka clients, for operators. Names are parameters, because they can have any character. */
import {
  asObject,
  asWholeNumber,
  describe,
  fieldOf,
  invalid,
  parseJson,
  refuseUnknownFields,
} from "../api/index.ts";
import type { JsonObject } from "../api/index.ts";
import { ALL_PARTITIONS, ProglogError } from "../base/index.ts";
import type { ClusterControl } from "../service/index.ts";
import type { GatewayContext } from "./context.ts";
import { readQuery } from "./exchange.ts";
import type { Exchange } from "./exchange.ts";
import { readPosition } from "./position.ts";

/** The largest number in the fields `partition` and `limit` of gRPC. */
const UINT32_MAX = 2 ** 32 - 1;
const OF_RESET: ReadonlySet<string> = new Set(["group", "topic", "partition", "to"]);
const OF_DELETION: ReadonlySet<string> = new Set(["group"]);

function controlIn({ control }: GatewayContext): ClusterControl {
  if (control !== undefined) return control;
  throw new ProglogError("UNKNOWN_METHOD", "this server has no consumer groups");
}

/** `GET /v1/groups?prefix=&after=&limit=`: the groups by name, with their lag. */
export async function listGroups(context: GatewayContext, exchange: Exchange): Promise<void> {
  const query = readQuery(exchange.search, ["prefix", "after", "limit"]);
  const { groups, more } = await controlIn(context).ask(
    "ListGroups",
    {
      prefix: query.get("prefix") ?? "",
      after: query.get("after"),
      limit: asWholeNumber(query.get("limit") ?? "0", "limit", UINT32_MAX),
    },
    exchange.access,
  );
  exchange.json(200, {
    groups: groups.map(({ name, state, members, lagRecords, owner, sizeBytes }) => ({
      name,
      state,
      members,
      lag_records: lagRecords,
      owner,
      size_bytes: sizeBytes,
    })),
    more,
  });
}

/** `GET /v1/groups/describe?group=`: members, committed offsets and lag of a group. */
export async function describeGroup(context: GatewayContext, exchange: Exchange): Promise<void> {
  const group = readQuery(exchange.search, ["group"]).get("group");
  if (group === undefined) throw invalid('the query parameter "group" is missing');
  const details = await controlIn(context).ask("DescribeGroup", { group }, exchange.access);
  const { name, state, protocolType, lagRecords, members, partitions, omitted } = details;
  exchange.json(200, {
    name,
    state,
    protocol_type: protocolType,
    lag_records: lagRecords,
    members: members.map(({ id, instanceId, clientId, clientHost }) => ({
      id,
      instance_id: instanceId,
      client_id: clientId,
      client_host: clientHost,
    })),
    partitions: partitions.map(({ topic, partition, committed, end, member, ...rest }) => ({
      topic,
      partition,
      committed,
      end,
      lag_records: rest.lagRecords,
      member,
    })),
    omitted,
  });
}

/** `POST /v1/groups/reset` with `{"group", "topic", "partition", "to"}`: changes committed offsets. */
export async function resetGroup(context: GatewayContext, exchange: Exchange): Promise<void> {
  const control = controlIn(context);
  const body = await readFields(context, exchange, OF_RESET);
  const partition = fieldOf(body, "partition");
  const to = fieldOf(body, "to");
  const request = {
    group: textIn(body, "group"),
    topic: textIn(body, "topic"),
    partition:
      partition === undefined || partition === ALL_PARTITIONS
        ? undefined
        : asWholeNumber(partition, "partition", UINT32_MAX),
    to: to === "none" ? ("none" as const) : readPosition(to, "to"),
  };
  // From now on, only the control knows whether something was changed.
  exchange.proposed = true;
  const { partitions } = await control.ask("ResetGroup", request, exchange.access);
  exchange.json(200, {
    partitions: partitions.map(({ partition: number, oldOffset, newOffset }) => ({
      partition: number,
      old_offset: oldOffset,
      new_offset: newOffset,
    })),
  });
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

async function readFields(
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

function textIn(body: JsonObject, name: string): string {
  const value = fieldOf(body, name);
  if (typeof value === "string") return value;
  throw invalid(`"${name}" must be a string, not ${describe(value)}`);
}
