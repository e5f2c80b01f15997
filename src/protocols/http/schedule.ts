/** `POST /v1/schedule`: delayed records, schedules and deduplication. */
import { parseJson, readRecord } from "#api/codecs";
import { DEFAULT_TOPIC } from "#base";
import type { ScheduleChange } from "#base";
import type { GatewayContext } from "./context.ts";
import { readFlag, readQuery } from "./exchange.ts";
import type { HttpExchange } from "./exchange.ts";
import { Fields } from "./fields.ts";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "./limits.ts";
import { flagOf } from "./methods.ts";

/** The fields that outputs of workers have too. */
export const OF_DELAY = ["record", "partition", "id", "delay_ms", "at_ms", "cancel"] as const;
const OF_CHANGE = new Set([...OF_DELAY, "cron", "time_zone", "dedupe_id", "dedupe_ms"]);
const OF_BODY = new Set(["changes"]);

export async function schedule(context: GatewayContext, exchange: HttpExchange): Promise<void> {
  const query = readQuery(exchange.search, ["topic", "create"]);
  const bytes = await exchange.readBody("BATCH_TOO_LARGE");
  // The decoded records take about as much memory again.
  exchange.open.hold(bytes.length);
  const json = parseJson(bytes, context.limits.jsonDepthMax, "the body", limits.workMarksMax);
  const body = new Fields(json, OF_BODY, "the body");
  const list = body.list("changes") ?? body.refuse("changes", "a list");
  const request = {
    topic: query.get("topic") ?? DEFAULT_TOPIC,
    create: readFlag(query, "create"),
    changes: list.map((each, at) => readChange(new Fields(each, OF_CHANGE, `changes[${at}]`))),
  };
  exchange.proposed = true;
  const call = { access: exchange.access, signal: () => exchange.signal, holding: exchange.open };
  const results = await context.work.schedule(request, call);
  exchange.json(200, {
    results: results.map(({ id, atMs, duplicate }) => ({ id, at_ms: atMs, duplicate })),
  });
}

export function readChange(change: Fields): ScheduleChange {
  const record = change.any("record");
  const cancel = flagOf(change.any("cancel") ?? false, "cancel");
  return {
    record:
      cancel && record === undefined ? undefined : readRecord(record, `${change.place}.record`),
    cancel,
    partition: change.number("partition"),
    id: change.text("id"),
    delayMs: change.number("delay_ms", baseLimits.recordDelayMsMax),
    atMs: change.number("at_ms", baseLimits.dateMsMax),
    cron: change.text("cron"),
    timeZone: change.text("time_zone"),
    dedupeId: change.text("dedupe_id"),
    dedupeMs: change.number("dedupe_ms", baseLimits.dedupeMsMax),
  };
}
