/** `POST /v1/work`: the call of a worker as JSON. */
import {
  asWholeNumber,
  CONSUMER_ORDERS,
  delayedOutput,
  parseChecked,
  recordToJson,
  scanJson,
  tooManyInWork,
  WORK_OUTCOMES,
} from "#api/codecs";
import { DEFAULT_TOPIC, invalid } from "#base";
import type {
  ConsumerStart,
  Lease,
  WorkOutput,
  WorkRefusal,
  WorkRequest,
  WorkResponse,
  WorkResult,
  WorkSettings,
} from "#base";
import type { GatewayContext } from "./context.ts";
import { errorBody, JSON_TYPE, readQuery } from "./exchange.ts";
import type { HttpExchange, Query } from "./exchange.ts";
import { Fields } from "./fields.ts";
import { isLargeJson, readLargeJson } from "./json-parts.ts";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "./limits.ts";
import { readPosition } from "./position.ts";
import { OF_DELAY, readChange } from "./schedule.ts";
import { readTopic } from "./topics.ts";

const OF_BODY: ReadonlySet<string> = new Set([
  "worker",
  "request_id",
  "results",
  "max_leases",
  "run_records",
  "max_records",
  "wait_ms",
  "settings",
]);
const OF_SETTINGS: ReadonlySet<string> = new Set([
  "from",
  "order",
  "attempts",
  "delay_ms_min",
  "delay_ms_max",
  "lease_ms",
  "rate_per_second",
  "group_concurrency",
]);
const OF_RESULT: ReadonlySet<string> = new Set([
  "lease",
  "offset",
  "outcome",
  "delay_ms",
  "error",
  "outputs",
]);
const OF_OUTPUT: ReadonlySet<string> = new Set(["topic", ...OF_DELAY]);

/** `POST /v1/work?topic=&group=` → `{"leases":[…],"refused":[…],"lag_records":0}`, with any content type. */
export async function work(context: GatewayContext, exchange: HttpExchange): Promise<void> {
  const query = readQuery(exchange.search, ["topic", "group", "topic_epoch"]);
  // The topics of the outputs are not known before the body is read.
  const body = await exchange.readBody("BATCH_TOO_LARGE", baseLimits.largeRecordBytesMax);
  // The decoded outputs take about as much memory again.
  exchange.open.hold(body.length);
  const { jsonDepthMax } = context.limits;
  const scan = (): Buffer => scanJson(body, jsonDepthMax, "the body", limits.workMarksMax);
  const request = isLargeJson(body)
    ? await readLargeJson(scan, "the body", (json) => readRequest(query, json), exchange)
    : readRequest(query, parseChecked(scan(), "the body"));
  exchange.proposed = true;
  await context.work.answer(request, {
    access: exchange.access,
    signal: () => exchange.signal,
    holding: exchange.open,
    room: exchange.open.answers,
    encode: (response) => exchange.answer(200, JSON_TYPE, responseToJson(response)),
  });
}

function readRequest(query: Query, json: unknown): WorkRequest {
  const group = query.get("group");
  if (group === undefined) throw invalid('the query parameter "group" is missing');
  const { log, topicEpoch } = readTopic(query);
  const body = new Fields(json, OF_BODY, "the body");
  return {
    topic: log || DEFAULT_TOPIC,
    topicEpoch,
    group,
    worker: body.text("worker") ?? "",
    requestId: body.text("request_id") ?? "",
    results: readResults(body.list("results") ?? []),
    maxLeases: body.number("max_leases", baseLimits.workLeasesMax) ?? 0,
    runRecords: body.number("run_records", baseLimits.runRecordsMax) ?? 0,
    maxRecords: body.number("max_records"),
    waitMs: body.number("wait_ms", baseLimits.workWaitMsMax) ?? 0,
    settings: readSettings(new Fields(body.any("settings") ?? {}, OF_SETTINGS, "settings")),
  };
}

function readSettings(settings: Fields): WorkSettings {
  const rate = settings.any("rate_per_second");
  return {
    from: readStart(settings),
    order: settings.oneOf("order", CONSUMER_ORDERS),
    attempts: settings.any("attempts") === "unlimited" ? Infinity : settings.number("attempts"),
    delayMsMin: settings.number("delay_ms_min", baseLimits.laneDelayMsMax),
    delayMsMax: settings.number("delay_ms_max", baseLimits.laneDelayMsMax),
    leaseMs: settings.number("lease_ms"),
    ratePerSecond:
      rate === undefined || typeof rate === "number"
        ? rate
        : settings.refuse("rate_per_second", "a number"),
    groupConcurrency: settings.number("group_concurrency"),
  };
}

function readStart(settings: Fields): ConsumerStart | undefined {
  const from = settings.any("from");
  if (from === undefined) return undefined;
  if (!Array.isArray(from)) {
    const position = readPosition(from, "from");
    return typeof position === "number" ? [position] : position;
  }
  if (from.length > baseLimits.topicPartitionsMax) {
    throw tooManyInWork("offsets to begin at", baseLimits.topicPartitionsMax);
  }
  return from.map((offset) => asWholeNumber(offset, "from", undefined, settings.place));
}

function readResults(list: readonly unknown[]): WorkResult[] {
  if (list.length > baseLimits.workResultsMax)
    throw tooManyInWork("results", baseLimits.workResultsMax);
  let outputCount = 0;
  return list.map((json, index) => {
    const result = new Fields(json, OF_RESULT, `results[${index}]`);
    const outputs = result.list("outputs");
    outputCount += outputs?.length ?? 0;
    if (outputCount > baseLimits.workOutputsMax)
      throw tooManyInWork("outputs", baseLimits.workOutputsMax);
    return {
      lease: result.text("lease") ?? result.refuse("lease", "a string"),
      offset:
        result.number("offset", Number.MAX_SAFE_INTEGER) ??
        result.refuse("offset", "the offset of a leased record"),
      outcome:
        result.oneOf("outcome", WORK_OUTCOMES) ??
        result.refuse("outcome", `one of ${WORK_OUTCOMES.join(", ")}`),
      delayMs: result.number("delay_ms", baseLimits.laneDelayMsMax),
      error: result.text("error"),
      outputs: outputs?.map((output, at) => readOutput(output, `${result.place}.outputs[${at}]`)),
    };
  });
}

function readOutput(json: unknown, place: string): WorkOutput {
  const output = new Fields(json, OF_OUTPUT, place);
  const topic = (output.text("topic") ?? output.refuse("topic", "a string")) || DEFAULT_TOPIC;
  const change = readChange(output);
  const { record, partition, id, delayMs, atMs, cancel } = change;
  const isPlain = record !== undefined && cancel !== true && (id ?? delayMs ?? atMs) === undefined;
  return isPlain ? { topic, partition, record } : delayedOutput(topic, change);
}

function responseToJson(response: WorkResponse): string {
  const { leases, refused, lagRecords, heldBack, waits, topicEpoch } = response;
  const held = heldBack?.length ? `,"held_back":${JSON.stringify(heldBack)}` : "";
  const why = waits?.length ? `,"waits":${JSON.stringify(waits)}` : "";
  const lists = `"leases":[${leases.map(leaseToJson).join()}],"refused":[${refused.map(refusalToJson).join()}]`;
  const epoch = topicEpoch === undefined ? "" : `,"topic_epoch":${topicEpoch}`;
  return `{${lists},"lag_records":${lagRecords}${held}${why}${epoch}}\n`;
}

function leaseToJson({ lease, topic, partition, attempt, records }: Lease): string {
  const start = JSON.stringify({ lease, topic, partition, attempt }).slice(0, -1);
  return `${start},"records":[${records.map((record) => recordToJson(record, undefined, baseLimits.workRecordsBytesMax)).join()}]}`;
}

function refusalToJson({ lease, error }: WorkRefusal): string {
  return JSON.stringify(Object.assign({ lease }, errorBody(error)));
}
