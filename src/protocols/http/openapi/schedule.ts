/** The part of the OpenAPI document about delayed records. */
import * as baseLimits from "../../../base/limits.ts";
import { responseSchemaOf, bodyOf } from "./messages.ts";
import { inQuery, json, NOT_APPENDED, operation, WHOLE } from "./parts.ts";
import type { Json } from "./parts.ts";

const SHORT_TEXT = { minLength: 1, maxLength: baseLimits.scheduleTextBytesMax };

/** JSON Schema constraints for the fields that appear in both `ScheduleChange` and `WorkOutput`. */
export const DELAY_REFINEMENTS: Readonly<Record<string, Json>> = {
  partition: WHOLE,
  id: SHORT_TEXT,
  job_id: SHORT_TEXT,
  tenant: SHORT_TEXT,
};

const change = bodyOf("ScheduleChange", {
  ...DELAY_REFINEMENTS,
  cron: SHORT_TEXT,
  time_zone: SHORT_TEXT,
  every_ms: { minimum: baseLimits.scheduleEveryMsMin },
  overlap: { enum: ["allow", "wait", "skip"] },
  call_token: SHORT_TEXT,
  dedupe_id: SHORT_TEXT,
  dedupe_ms: { minimum: 1, default: baseLimits.dedupeMsDefault },
});

export const SCHEDULE_SCHEMAS: Json = {
  ScheduleRequest: bodyOf("ScheduleRequest", {
    changes: { minItems: 1, maxItems: baseLimits.scheduleChangesMax, items: change },
  }),
  ScheduleResponse: responseSchemaOf("ScheduleResponse"),
};

const post = operation("schedule", {
  tag: "Records",
  summary: "Append records with a delay, a schedule or an id, or cancel pending ones",
  description: "The changes are applied atomically and in order.",
  parameters: [
    { ...inQuery("topic", "The topic, other than `default`.", { type: "string" }), required: true },
    inQuery("create", "Create the topic if it does not exist.", { type: "boolean" }),
    inQuery(
      "priority",
      "The priority of the records. A topic without priorities accepts only `normal`.",
      { type: "string", enum: ["high", "normal", "low"] },
    ),
  ],
  requestBody: { required: true, content: json("ScheduleRequest") },
  content: json("ScheduleResponse"),
  errors: {
    404: "There is no such topic or partition.",
    413: "A record or the body is too large.",
    429: "There are too many job ids, deduplication ids or calls, or the disk is full.",
    504: "The request timed out. Changes with `dedupe_id` or `call_token` are safe to retry.",
  },
  errorHeaders: NOT_APPENDED,
});

export const SCHEDULE_PATHS: Readonly<Record<string, Json>> = { "/v1/schedule": { post } };
