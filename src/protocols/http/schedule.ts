/** `POST /v1/schedule`: delayed records, schedules and deduplication. */
import { asObject, parseJson, readRecord } from "#api/codecs";
import { DEFAULT_TOPIC, withFields } from "#base";
import type { ScheduleChange } from "#base";
import { jsonFieldsOf, membersToJson } from "#api/methods";
import type { Field } from "#api/methods";
import { BodyReader } from "./body-reader.ts";
import type { BodyRules } from "./body-reader.ts";
import type { GatewayContext } from "./context.ts";
import { JSON_TYPE, readFlag, readQuery } from "./exchange.ts";
import type { HttpExchange } from "./exchange.ts";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "./limits.ts";
import { priorityPartition } from "./priority.ts";

const RULES: BodyRules = {
  readers: {
    "ScheduleRequest.changes": (json, path, reader) =>
      readChange(jsonFieldsOf("ScheduleChange"), json, path, reader),
    "ScheduleChange.record": (json, path) => readRecord(json, path),
  },
};

export async function schedule(context: GatewayContext, exchange: HttpExchange): Promise<void> {
  const query = readQuery(exchange.search, ["topic", "create", "priority"]);
  // As over gRPC, 1 MiB of jobs must fit into a request together with their ids.
  const bytes = await exchange.readBody("BATCH_TOO_LARGE", baseLimits.batchBytesMax);
  await exchange.admitAppend(bytes.length);
  // Reserve memory for the decoded records, which are about as large as the body.
  exchange.open.hold(bytes.length);
  const json = parseJson(bytes, context.limits.jsonDepthMax, "the body", limits.workMarksMax);
  const request = new BodyReader(RULES).body("ScheduleRequest", json, {
    topic: query.get("topic") ?? DEFAULT_TOPIC,
    create: readFlag(query, "create"),
  });
  const priority = query.get("priority");
  const partition =
    priority === undefined
      ? undefined
      : await priorityPartition(
          context,
          exchange,
          request.topic,
          priority,
          request.changes.map((each) => each.partition),
        );
  const changes = request.changes.map((each) =>
    partition === undefined || each.cancel === true ? each : withFields(each, { partition }),
  );
  exchange.proposed = true;
  const { access, client, open: holding } = exchange;
  const call = { access, client, signal: () => exchange.signal, holding };
  const results = await context.work.schedule(withFields(request, { changes }), call);
  exchange.respond(200, JSON_TYPE, `{${membersToJson("ScheduleResponse", { results }, {})}}\n`);
}

/**
 * Parses one `ScheduleChange`, accepting only `fields`. `reader` must have a custom field reader for
 * `ScheduleChange.record` (see `BodyRules.readers`).
 */
export function readChange(
  fields: readonly Field[],
  json: unknown,
  path: string,
  reader: BodyReader,
): ScheduleChange {
  const change: ScheduleChange = reader.object(fields, json, path);
  // Only a cancellation needs no record.
  if (change.cancel !== true) asObject(change.record, `${path}.record`);
  return change;
}
