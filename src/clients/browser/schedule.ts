/** Delays, schedules and deduplication over `POST /v1/schedule`. */
import { checkSchedule, encodeTexts, ProglogError, throwToCaller } from "#base";
import type { ScheduleChange, ScheduleRequest } from "#base";
import { fromJson, toJson, unreadable } from "#api/methods";
import type { JsonWriters } from "#api/methods";
import { changeOf, scheduleAnswerOf, withoutRepeatedDelay } from "#clients/core";
import type { ScheduleAnswer, ScheduleOptions } from "#clients/core";
import type { Endpoint } from "./endpoint.ts";
import { recordToJson } from "./record-json.ts";
import type { HttpRecordInput, Json } from "./record-json.ts";

interface Target extends Omit<ScheduleRequest, "changes"> {
  readonly partition?: number;
}

export function produceScheduled(
  endpoint: Endpoint,
  target: Target,
  input: HttpRecordInput,
  options: ScheduleOptions,
): Promise<ScheduleAnswer> {
  const given = withoutRepeatedDelay(input, options);
  endpoint.warnings.ofFields(given, "log.topic");
  const record = encodeTexts(given, (text) => new TextEncoder().encode(text));
  const change = changeOf(record, target.partition, options, endpoint.warnings);
  return sendChange(endpoint, target, change, options.signal);
}

export async function sendChange(
  endpoint: Endpoint,
  { topic, create }: Target,
  change: ScheduleChange,
  signal: AbortSignal | undefined,
): Promise<ScheduleAnswer> {
  checkSchedule({ topic, changes: [change] });
  const path = `/v1/schedule?topic=${topic}${create === true ? "&create=true" : ""}`;
  const body = toJson("ScheduleRequest", { changes: [change] }, changeWriters(endpoint));
  let notAppended = true;
  const attempt = (): Promise<Json> =>
    endpoint.postOnce(path, body, signal).catch((cause: unknown) => {
      const error = endpoint.errorOf(cause, signal);
      // An earlier attempt may have been applied, so report `notAppended` only if it holds for every attempt.
      notAppended &&= error.notAppended;
      const { code, message, details } = error;
      throw new ProglogError(code, message, { cause, details, notAppended });
    });
  const json = await endpoint
    .retrying(attempt, {
      signal,
      changes: change.dedupeId === undefined,
    })
    .catch(throwToCaller);
  const [result] = fromJson("ScheduleResponse", json).results;
  if (result === undefined) throw unreadable();
  return scheduleAnswerOf(result);
}

export function changeWriters({ warnings }: Endpoint): JsonWriters {
  return { "ScheduleChange.record": (record) => JSON.stringify(recordToJson(record, warnings)) };
}
