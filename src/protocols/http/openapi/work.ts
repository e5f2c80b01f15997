/** The part of the OpenAPI document about the call of workers. */
import { CONSUMER_ORDERS, WORK_OUTCOMES } from "#api/codecs";
import * as baseLimits from "../../../base/limits.ts";
import { complete, inQuery, json, operation, ref, WHOLE } from "./parts.ts";
import type { Json } from "./parts.ts";
import { DELAY_PROPERTIES } from "./schedule.ts";

function upTo(maximum: number, description: string, minimum = 0): Json {
  return { type: "integer", minimum, maximum, description };
}

function name(description: string): Json {
  return { type: "string", maxLength: baseLimits.consumerNameCharsMax, description };
}

const settings = {
  type: "object",
  description:
    "`from` and `order` are stored with a new group. The others apply to the leases and results of the call.",
  properties: {
    from: {
      description:
        "Where a new group begins: `start` (the default), `end`, a time such as 2026-01-31T12:00:00Z, or one offset for each partition.",
      oneOf: [
        { type: "string" },
        { type: "array", maxItems: baseLimits.topicPartitionsMax, items: ref("WholeNumber") },
      ],
    },
    order: {
      description:
        "Which records wait for each other. Default: that of the group, and `key` for a new one. Another one than the group's is refused.",
      enum: CONSUMER_ORDERS,
    },
    attempts: {
      description: `The failures after which a record becomes a dead letter. Default: ${baseLimits.attemptsDefault}. With \`unlimited\`, a failing record holds up its key or partition instead.`,
      oneOf: [{ type: "integer", minimum: 1 }, { const: "unlimited" }],
    },
    delay_ms_min: upTo(
      baseLimits.laneDelayMsMax,
      `The delay after the first failure. Default: ${baseLimits.backoffMsMin}.`,
    ),
    delay_ms_max: upTo(
      baseLimits.laneDelayMsMax,
      `The delay doubles up to this value. Default: ${baseLimits.backoffMsMax}.`,
    ),
    lease_ms: upTo(
      baseLimits.leaseMsMax,
      `The duration of a lease. Default: ${baseLimits.leaseMsDefault}.`,
      baseLimits.leaseMsMin,
    ),
    rate_per_second: {
      type: "number",
      description: "The records that all calls with this setting lease in a second.",
      minimum: baseLimits.ratePerSecondMin,
      maximum: baseLimits.ratePerSecondMax,
    },
    group_concurrency: upTo(
      baseLimits.groupConcurrencyMax,
      "The call gets no lease while the group has so many; with `max_records`, so many calls with leases.",
      1,
    ),
  },
  additionalProperties: false,
};

const output = {
  type: "object",
  description: "A record that is appended together with its result, and therefore once.",
  required: ["topic", "record"],
  properties: {
    topic: { type: "string", description: "It cannot be `default`." },
    ...DELAY_PROPERTIES,
  },
  additionalProperties: false,
};

const cancellation = {
  description: "Removes a pending record together with the result.",
  ...complete({ topic: { type: "string" }, id: { type: "string" }, cancel: { const: true } }),
};

const result = {
  type: "object",
  description: "The records of the lease below `offset` are done.",
  required: ["lease", "offset", "outcome"],
  properties: {
    lease: { type: "string" },
    offset: ref("WholeNumber"),
    outcome: {
      description: [
        "For the record at `offset`. `done`: it is finished, and the lease ends if this is its last record.",
        "`fail`: it used an attempt, and waits for `delay_ms` or the backoff. `reject`: it becomes a dead",
        "letter. `release`: it used no attempt, and waits for `delay_ms`, if there is one. These three end",
        "the lease. `extend`: its handler still runs, and the time of the lease begins again.",
      ].join(" "),
      enum: WORK_OUTCOMES,
    },
    delay_ms: upTo(baseLimits.laneDelayMsMax, "With `fail` and `release`."),
    error: { type: "string", description: "Why the record failed or is rejected." },
    outputs: {
      type: "array",
      description: `Only with \`done\`. At most ${baseLimits.workOutputsMax}, and ${baseLimits.workOutputsBytesMax} bytes, in one call.`,
      items: { oneOf: [output, cancellation] },
    },
  },
  additionalProperties: false,
};

const request = {
  type: "object",
  properties: {
    worker: name(
      "The same in all calls of a worker, and unique in its group. Default: each call is a worker of its own.",
    ),
    request_id: name(
      "A repeated call returns the leases of the first one, and ends it if it still waits.",
    ),
    results: {
      type: "array",
      description: "Applied in this order, before leases are chosen.",
      maxItems: baseLimits.workResultsMax,
      items: result,
    },
    max_leases: upTo(baseLimits.workLeasesMax, "Default: 0, which takes no lease."),
    run_records: upTo(
      baseLimits.runRecordsMax,
      "The most records in one lease. Default: 1. Only one in the order `none`.",
    ),
    max_records: upTo(
      baseLimits.workBatchRecordsMax,
      "The most records in all leases, which the worker handles as one batch.",
      1,
    ),
    wait_ms: upTo(
      baseLimits.workWaitMsMax,
      "How long to wait for a lease. Default: 0. A call with results does not wait.",
    ),
    settings,
  },
  additionalProperties: false,
};

const lease = complete({
  lease: { type: "string", description: "The token for results." },
  topic: {
    type: "string",
    description: "The group's topic, or that of its dead letters after a redrive.",
  },
  partition: WHOLE,
  attempt: { description: "Of the first record, from 1.", ...WHOLE },
  records: { type: "array", minItems: 1, items: ref("Record") },
});

const response = {
  type: "object",
  required: ["leases", "refused", "lag_records"],
  properties: {
    leases: { type: "array", items: lease },
    refused: {
      type: "array",
      description:
        "Results that were not applied as they were sent: the error is `LEASE_LOST`, or says why an output cannot be appended. In that case, the record has failed.",
      items: {
        allOf: [ref("Error"), { required: ["lease"], properties: { lease: { type: "string" } } }],
      },
    },
    lag_records: { description: "The unfinished records of the group.", ...WHOLE },
    held_back: ref("HeldBack"),
    waits: {
      type: "array",
      description:
        "Why records of the group are not delivered: `paused`, `keys-full`, `slow-handler`, `open-transaction` or `unreadable`.",
      items: {
        type: "object",
        required: ["reason", "message"],
        properties: { reason: { type: "string" }, message: { type: "string" } },
      },
    },
    topic_epoch: { description: "Absent for `default`.", ...WHOLE },
  },
};

export const WORK_SCHEMAS: Json = { WorkRequest: request, WorkResponse: response };

const work = operation("work", {
  tag: "Consumer groups",
  summary: "Report the results of a worker, and take leases on further records",
  description:
    "The answer is sent when results and leases are committed. The first call creates the group.",
  parameters: [
    inQuery("topic", "The topic, with all its partitions. Default: `default`.", { type: "string" }),
    { ...inQuery("group", "The name of the group.", { type: "string" }), required: true },
    inQuery(
      "topic_epoch",
      "Only the topic with this epoch. If another one has its name now, the request fails.",
      ref("Offset"),
    ),
  ],
  requestBody: { required: true, content: json("WorkRequest") },
  content: json("WorkResponse"),
  errors: {
    404: "There is no such topic.",
    413: "The body is too large.",
    429: "There is no room for another group or waiting call, or the disk is full.",
    504: "The time limit passed. Repeat the call with the same `request_id`.",
  },
});

export const WORK_PATHS: Readonly<Record<string, Json>> = { "/v1/work": { post: work } };
