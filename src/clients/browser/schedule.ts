/** Delays, schedules, job ids and deduplication over `POST /v1/schedule`. */
import {
  checkSchedule,
  checkSignal,
  Deferred,
  encodeTexts,
  limits,
  onAbort,
  ProglogError,
  systemRandom,
  throwToCaller,
  unlessAborted,
} from "#base";
import type { ScheduleChange, ScheduleRequest, ScheduleResult } from "#base";
import { fromJson, toJson, unreadable } from "#api/methods";
import type { JsonWriters } from "#api/methods";
import {
  changeOf,
  jobIdUnsupported,
  lacksRoom,
  mayBeCausedByOneChange,
  scheduleAnswerOf,
  withoutRepeatedDelay,
} from "#clients/core";
import type { ScheduleAnswer, ScheduleOptions } from "#clients/core";
import type { Endpoint } from "./endpoint.ts";
import { recordToJson } from "./record-json.ts";
import type { HttpRecordInput } from "./record-json.ts";

/** The size of a batched request, unless a single change is larger. */
const BATCH_CHARS_MAX = 256 * 1024;

interface Target extends Omit<ScheduleRequest, "changes"> {
  readonly partition?: number;
}

interface Waiting {
  readonly json: string;
  readonly change: ScheduleChange;
  readonly signal: AbortSignal | undefined;
  readonly result: Deferred<ScheduleResult>;
}

/** What earlier attempts have shown, which still holds after their batch is split. */
interface History {
  /** When the first attempt was sent that the server may have applied. */
  maybeAppliedMs?: number;
  hasWaitedForRoom?: boolean;
}

/** The batches that are collecting jobs, by request path. */
const collecting = new WeakMap<Endpoint, Map<string, Waiting[]>>();

export async function produceScheduled(
  endpoint: Endpoint,
  target: Target,
  input: HttpRecordInput,
  options: ScheduleOptions,
): Promise<ScheduleAnswer> {
  const given = withoutRepeatedDelay(input, options);
  endpoint.warnings.ofFields(given, "log.topic");
  const record = encodeTexts(given, (text) => new TextEncoder().encode(text));
  const change = changeOf(record, target.partition, options, endpoint.warnings, newToken);
  const result = await sendChange(endpoint, target, change, options.signal);
  const { partition = 0, offset, topicEpoch = 0 } = result;
  if (offset !== undefined) {
    endpoint.acknowledged({ topic: target.topic, partition }, { next: offset + 1, topicEpoch });
  }
  return scheduleAnswerOf(result, change);
}

function newToken(): string {
  return `${systemRandom.u32()}-${systemRandom.u32()}`;
}

export function sendChange(
  endpoint: Endpoint,
  { topic, create }: Target,
  change: ScheduleChange,
  signal: AbortSignal | undefined,
): Promise<ScheduleResult> {
  checkSchedule({ topic, changes: [change] });
  checkSignal(signal);
  const path = `/v1/schedule?topic=${topic}${create === true ? "&create=true" : ""}`;
  const json = toJson("ScheduleChange", change, changeWriters(endpoint));
  const waiting = { json, change, signal, result: new Deferred<ScheduleResult>() };
  if (change.jobId === undefined) void send(endpoint, path, [waiting], {});
  else batchFor(endpoint, path).push(waiting);
  return unlessAborted(waiting.result.promise, signal).catch(throwToCaller);
}

/** Calls that start together share requests. Later calls do not wait for them, because `fetch` has no timeout. */
function batchFor(endpoint: Endpoint, path: string): Waiting[] {
  const batches = collecting.get(endpoint) ?? new Map<string, Waiting[]>();
  const batch = batches.get(path) ?? [];
  if (batch.length > 0) return batch;
  collecting.set(endpoint, batches.set(path, batch));
  void Promise.resolve().then(async () => {
    batches.delete(path);
    while (batch.length > 0) {
      let chars = 0;
      const end = batch.findIndex(
        ({ json }, at) =>
          ((chars += json.length) > BATCH_CHARS_MAX && at > 0) || at === limits.scheduleChangesMax,
      );
      await send(endpoint, path, batch.splice(0, end < 0 ? batch.length : end), {});
    }
  });
  return batch;
}

/** Settles the results of the group, except those whose signal is aborted. */
async function send(
  endpoint: Endpoint,
  path: string,
  group: readonly Waiting[],
  history: History,
): Promise<void> {
  const { jobId, dedupeId } = (group[0] as Waiting).change;
  const abandoned = new AbortController();
  let callers = group.length;
  const releases = group.map(({ signal }) =>
    onAbort(signal, () => {
      if (--callers === 0) abandoned.abort();
    }),
  );
  const retries = endpoint.retries();
  let open = group;
  try {
    while ((open = open.filter(({ signal }) => signal?.aborted !== true)).length > 0) {
      const sentMs = performance.now();
      const sinceMs = jobId === undefined ? undefined : history.maybeAppliedMs;
      const age = sinceMs === undefined ? "" : `,"retry_age_ms":${Math.ceil(sentMs - sinceMs)}`;
      const body = `{"changes":[${open.map(({ json }) => json).join()}]${age}}`;
      try {
        const { results } = fromJson(
          "ScheduleResponse",
          await endpoint.postOnce(path, body, abandoned.signal),
        );
        if (results.length !== open.length) throw unreadable();
        open.forEach(({ result }, at) => result.resolve(results[at] as ScheduleResult));
        return;
      } catch (caught) {
        const error = ProglogError.from(caught);
        if (!error.notAppended) history.maybeAppliedMs ??= sentMs;
        const isFinal =
          jobId === undefined
            ? dedupeId === undefined && !error.notAppended
            : mayBeCausedByOneChange(error) ||
              (history.hasWaitedForRoom === true && lacksRoom(error));
        if (isFinal) throw error;
        await retries.failed(error, abandoned.signal);
      }
    }
  } catch (caught) {
    const cause = ProglogError.from(caught);
    const isUnsupported = rejectsField(cause, "job_id|call_token|retry_age_ms");
    // Duplicates need no room, so the server accepts them on their own.
    if (open.length > 1 && !isUnsupported && (lacksRoom(cause) || mayBeCausedByOneChange(cause))) {
      history.hasWaitedForRoom ||= lacksRoom(cause);
      await send(endpoint, path, open.slice(0, open.length >> 1), { ...history });
      await send(endpoint, path, open.slice(open.length >> 1), history);
      return;
    }
    const { code, message, details } = isUnsupported ? jobIdUnsupported(cause) : cause;
    const notAppended = history.maybeAppliedMs === undefined;
    for (const { result } of open) {
      result.reject(new ProglogError(code, message, { cause, details, notAppended }));
    }
  } finally {
    for (const release of releases) release();
  }
}

/** Whether an older server has rejected one of these fields, which are separated by `|`. */
export function rejectsField({ code, message }: ProglogError, fields: string): boolean {
  return code === "INVALID_ARGUMENT" && new RegExp(`unknown field "(${fields})"`).test(message);
}

export function changeWriters({ warnings }: Endpoint): JsonWriters {
  return { "ScheduleChange.record": (record) => JSON.stringify(recordToJson(record, warnings)) };
}
