/** The part of the OpenAPI document about delayed records. */
import * as baseLimits from "../../../base/limits.ts";
import { complete, inQuery, json, NOT_APPENDED, operation, ref, WHOLE } from "./parts.ts";
import type { Json } from "./parts.ts";

function text(description: string): Json {
  return { type: "string", minLength: 1, maxLength: baseLimits.scheduleTextBytesMax, description };
}

/** The fields that outputs of workers have too. */
export const DELAY_PROPERTIES: Json = {
  partition: { description: "Default: that of the key; without a key, any.", ...WHOLE },
  record: ref("NewRecord"),
  id: text("Replaces the pending record with this id. Default: a new id."),
  delay_ms: { ...WHOLE, maximum: baseLimits.recordDelayMsMax },
  at_ms: { description: "When the record is due, in milliseconds since 1970.", ...WHOLE },
};

const change = {
  type: "object",
  description: "A record needs `dedupe_id`, or one of `delay_ms`, `at_ms` and `cron`, or both.",
  properties: {
    ...DELAY_PROPERTIES,
    cancel: { type: "boolean", description: "In place of `record`: removes the one with `id`." },
    cron: text("Five fields. The record is appended at each of these times. It needs `id`."),
    time_zone: text("For `cron`. Default: `UTC`."),
    dedupe_id: text("Further changes with this value are dropped for `dedupe_ms`."),
    dedupe_ms: {
      ...WHOLE,
      minimum: 1,
      maximum: baseLimits.dedupeMsMax,
      default: baseLimits.dedupeMsDefault,
    },
  },
  additionalProperties: false,
};

const result = complete({ id: { type: "string" }, at_ms: WHOLE, duplicate: { type: "boolean" } });

export const SCHEDULE_SCHEMAS: Json = {
  ScheduleRequest: complete({
    changes: { type: "array", minItems: 1, maxItems: baseLimits.scheduleChangesMax, items: change },
  }),
  ScheduleResponse: complete({ results: { type: "array", items: result } }),
};

const post = operation("schedule", {
  tag: "Records",
  summary: "Append records later, by a schedule or without duplicates, or cancel pending ones",
  description: "The changes are applied in their order, all or none.",
  parameters: [
    { ...inQuery("topic", "It cannot be `default`.", { type: "string" }), required: true },
    inQuery("create", "Create the topic if it does not exist.", { type: "boolean" }),
  ],
  requestBody: { required: true, content: json("ScheduleRequest") },
  content: json("ScheduleResponse"),
  errors: {
    404: "There is no such topic or partition.",
    413: "A record or the body is too large.",
    429: "There is no room for another `dedupe_id` or call, or the disk is full.",
    504: "The time limit passed. Changes with `dedupe_id` can be repeated.",
  },
  errorHeaders: NOT_APPENDED,
});

export const SCHEDULE_PATHS: Readonly<Record<string, Json>> = { "/v1/schedule": { post } };
