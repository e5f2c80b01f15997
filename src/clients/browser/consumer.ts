/** Consumers over `POST /v1/work`. */
import {
  changeOfOutput,
  encodeTexts,
  keepAlive,
  type Lease,
  systemClock,
  systemRandom,
  type WorkRequest,
  type WorkResponse,
  type WorkResult,
} from "#base";
import {
  type Consumer,
  type ConsumerOptions,
  GroupConsumer,
  nextWorkerName,
  type WorkerPorts,
} from "#clients/core";
import { type Endpoint, warn } from "./endpoint.ts";
import { errorOfBody } from "./http-error.ts";
import { heldBackIn } from "./offsets.ts";
import { asObjects, type Json, recordFromJson, unreadable } from "./record-json.ts";
import { changeToJson } from "./schedule.ts";

/** The names of JSON fields. With them, the largest call fits into the body of a request. */
const FRAMING_BYTES = 64;

export function openConsumer(
  endpoint: Endpoint,
  topic: string,
  group: string,
  options: ConsumerOptions,
): Consumer {
  const encoder = new TextEncoder();
  const ports: WorkerPorts = {
    work: (request, signal) => work(endpoint, request, signal),
    clock: systemClock,
    random: systemRandom,
    // A page knows neither its host nor its process.
    workerName: () => nextWorkerName("browser"),
    warn,
    inBytes: (record) => {
      endpoint.warnings.ofFields(record, "log.topic");
      return encodeTexts(record, (text) => encoder.encode(text));
    },
    framingBytes: FRAMING_BYTES,
    recordBytesMax: endpoint.recordBytesMax,
    started: keepAlive,
  };
  return new GroupConsumer(ports, topic, group, options);
}

async function work(
  endpoint: Endpoint,
  request: WorkRequest,
  signal: AbortSignal,
): Promise<WorkResponse> {
  const { topic, group, topicEpoch, settings } = request;
  const epoch = topicEpoch === undefined ? "" : `&topic_epoch=${topicEpoch}`;
  const body = JSON.stringify({
    worker: request.worker,
    request_id: request.requestId,
    results: request.results.map((result) => resultToJson(result, endpoint)),
    max_leases: request.maxLeases,
    run_records: request.runRecords,
    max_records: request.maxRecords,
    wait_ms: request.waitMs,
    settings: {
      from: settings.from,
      order: settings.order,
      attempts: settings.attempts === Infinity ? "unlimited" : settings.attempts,
      delay_ms_min: settings.delayMsMin,
      delay_ms_max: settings.delayMsMax,
      lease_ms: settings.leaseMs,
      rate_per_second: settings.ratePerSecond,
      group_concurrency: settings.groupConcurrency,
    },
  });
  const path = `/v1/work?topic=${topic}&group=${group}${epoch}`;
  return responseFromJson(await endpoint.postOnce(path, body, signal));
}

function resultToJson(result: WorkResult, endpoint: Endpoint): Json {
  const { lease, offset, outcome, delayMs, error } = result;
  const outputs = result.outputs?.map((output) => ({
    topic: output.topic,
    ...changeToJson(changeOfOutput(output, output.delay ?? {}), endpoint),
  }));
  return { lease, offset, outcome, delay_ms: delayMs, error, outputs };
}

function responseFromJson(json: Json): WorkResponse {
  const { leases, refused, lag_records: lagRecords, topic_epoch: topicEpoch } = json;
  return {
    leases: asObjects(leases).map(leaseFromJson),
    refused: asObjects(refused).map((each) => ({
      lease: String(each["lease"]),
      error: errorOfBody(each),
    })),
    lagRecords: Number(lagRecords),
    ...heldBackIn(json),
    waits: asObjects(json["waits"] ?? []).map(({ reason, message }) => ({
      reason: String(reason),
      message: String(message),
    })),
    topicEpoch: typeof topicEpoch === "number" ? topicEpoch : undefined,
  };
}

function leaseFromJson(json: Json): Lease {
  const { lease, topic, partition, attempt, records } = json;
  if (typeof lease !== "string" || !Array.isArray(records) || records.length === 0) {
    throw unreadable();
  }
  const source = { topic: String(topic), partition: Number(partition) };
  return {
    lease,
    ...source,
    attempt: Number(attempt),
    records: records.map((each: unknown) => ({ term: 0, ...recordFromJson(each, source) })),
  };
}
