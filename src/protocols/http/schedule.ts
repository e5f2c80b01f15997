/** `POST /v1/schedule`: delayed records, schedules and deduplication. */
import { asObject, parseJson, readRecord } from "#api/codecs";
import { DEFAULT_TOPIC } from "#base";
import type { ScheduleChange } from "#base";
import { jsonFieldsOf, toJson } from "#api/methods";
import type { Field } from "#api/methods";
import { BodyReader } from "./body-reader.ts";
import type { BodyRules } from "./body-reader.ts";
import type { GatewayContext } from "./context.ts";
import { JSON_TYPE, readFlag, readQuery } from "./exchange.ts";
import type { HttpExchange } from "./exchange.ts";
import * as limits from "./limits.ts";

const RULES: BodyRules = {
  readers: {
    "ScheduleRequest.changes": (json, path, reader) =>
      readChange(jsonFieldsOf("ScheduleChange"), json, path, reader),
    "ScheduleChange.record": (json, path) => readRecord(json, path),
  },
};

export async function schedule(context: GatewayContext, exchange: HttpExchange): Promise<void> {
  const query = readQuery(exchange.search, ["topic", "create"]);
  const bytes = await exchange.readBody("BATCH_TOO_LARGE");
  // Reserve memory for the decoded records, which are about as large as the body.
  exchange.open.hold(bytes.length);
  const json = parseJson(bytes, context.limits.jsonDepthMax, "the body", limits.workMarksMax);
  const request = new BodyReader(RULES).body("ScheduleRequest", json, {
    topic: query.get("topic") ?? DEFAULT_TOPIC,
    create: readFlag(query, "create"),
  });
  exchange.proposed = true;
  const call = { access: exchange.access, signal: () => exchange.signal, holding: exchange.open };
  const results = await context.work.schedule(request, call);
  exchange.respond(200, JSON_TYPE, `${toJson("ScheduleResponse", { results })}\n`);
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
