import { randomBytes } from "node:crypto";
import { setImmediate as nextTurn } from "node:timers/promises";
import { encodeChange, encodeScheduleRequest, explainJobId, explainOverlap } from "#api/codecs";
import type { BatchResponse, RequestedTarget } from "#api/codecs";
import {
  checkSchedule,
  checkSignal,
  DEFAULT_TOPIC,
  Deferred,
  Deque,
  ProglogError,
  TestLink,
  throwToCaller,
  unlessAborted,
  withFields,
} from "#base";
import type {
  ProducerRecord,
  RecordHeader,
  ScheduleChange,
  ScheduleRequest,
  ScheduleResult,
  Semaphore,
} from "#base";
import {
  changeOf,
  lacksRoom,
  mayBeCausedByOneChange,
  scheduleAnswerOf,
  withoutRepeatedDelay,
} from "#clients/core";
import type { ScheduleAnswer, ScheduleOptions } from "#clients/core";
import { inBytes } from "../arguments.ts";
import { type AttemptOptions, timedOutInQueue } from "../call-limit.ts";
import type { Connection } from "../connection/connection.ts";
import { Deadline } from "../connection/throttling.ts";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import { warnings } from "../warnings.ts";
import { ScheduleCalls } from "./schedule-calls.ts";
import { withTrace } from "./trace-headers.ts";

/**
 * The number of random bytes in a generated id. Ids are not built from a prefix and a counter, because processes cloned
 * from one snapshot would then generate the same ids.
 */
const ID_BYTES = 12;

type Target = Omit<ScheduleRequest, "changes">;

/** The part of a client's `Calls` that is needed here. */
interface Calls {
  readonly address: string;
  readonly connection: Connection;
  readonly timeoutMs: number;
  readonly appends: Semaphore;
  acknowledged(
    target: RequestedTarget,
    response: Pick<BatchResponse, "baseOffset" | "recordCount" | "topicEpoch">,
  ): void;
  traceHeaders(): readonly RecordHeader[] | undefined;
  attempts<T>(options: AttemptOptions, call: (timeoutMs: number) => Promise<T>): Promise<T>;
}

interface Waiting {
  readonly bytes: Buffer;
  readonly change: ScheduleChange;
  readonly deadline: Deadline;
  /** A quota must not delay a retry beyond this time, at which the record of the first attempt may become due. */
  readonly retryUntilMs: number;
  readonly signal: AbortSignal | undefined;
  /**
   * True if the change can be retried without creating a duplicate record. A retry can still overwrite a concurrent
   * change to the same id, but so can a slow first attempt.
   */
  readonly isIdempotent: boolean;
  /** When the first attempt was sent whose failure left it unknown whether the server applied the change. */
  maybeAppliedMs?: number;
  readonly result: Deferred<ScheduleResult>;
}

/**
 * Sends changes to delayed records and schedules. To keep the changes in order, only one `Schedule` RPC per topic is in
 * flight. Changes that arrive in the meantime are batched into the next RPC.
 */
export class Schedules {
  readonly #calls: Calls;
  readonly #queues = new Map<string, Deque<Waiting>>();
  /** Created on first use, because the client has no connection yet when it creates this object. */
  #sender: ScheduleCalls | undefined;
  /** Random bytes are costly, so the tokens of one RPC share theirs. */
  #tokenPrefix: string | undefined;
  #tokenCount = 0;
  readonly #newToken = (): string =>
    (this.#tokenPrefix ??= randomBytes(ID_BYTES).toString("base64url")) +
    (this.#tokenCount++).toString(36);

  constructor(calls: Calls) {
    this.#calls = calls;
  }

  async produce(
    target: RequestedTarget,
    partition: number | undefined,
    input: ProducerRecord,
    options: ScheduleOptions,
  ): Promise<ScheduleAnswer> {
    const bytes = inBytes(withoutRepeatedDelay(input, options));
    const record = withTrace(bytes, this.#calls.traceHeaders());
    const given = changeOf(record, partition, options, warnings, this.#newToken);
    // Generate the id here, because the server would generate a different id for each attempt.
    const needsId =
      (given.id ?? given.dedupeId ?? given.jobId ?? given.cron) === undefined &&
      safeRetryMs(given, this.#calls) > this.#calls.timeoutMs;
    const change = needsId
      ? withFields(given, { id: randomBytes(ID_BYTES).toString("hex") })
      : given;
    const result = await this.change(target, change, options.signal);
    const { offset: baseOffset, topicEpoch = 0 } = result;
    if (baseOffset !== undefined) {
      const to = { log: target.log, partition: result.partition };
      this.#calls.acknowledged(to, { baseOffset, recordCount: 1, topicEpoch });
    }
    return scheduleAnswerOf(result, change);
  }

  change(
    { log, create = false }: RequestedTarget,
    change: ScheduleChange,
    signal: AbortSignal | undefined,
  ): Promise<ScheduleResult> {
    const topic = log || DEFAULT_TOPIC;
    checkSchedule({ topic, changes: [change] });
    checkSignal(signal);
    const key = `${topic} ${create}`;
    const queue = this.#queues.get(key) ?? new Deque<Waiting>();
    if (!this.#queues.has(key)) void this.#drain(key, { topic, create }, queue);
    const result = new Deferred<ScheduleResult>();
    const { timeoutMs, connection } = this.#calls;
    const deadline = new Deadline(timeoutMs, connection.throttled.appends);
    const retryMs = safeRetryMs(change, this.#calls);
    const isIdempotent = retryMs > timeoutMs;
    const retryUntilMs = performance.now() + retryMs;
    const bytes = encodeChange(change);
    queue.push({ change, isIdempotent, retryUntilMs, bytes, deadline, signal, result });
    return unlessAborted(result.promise, signal).catch(throwToCaller);
  }

  async #drain(key: string, target: Target, queue: Deque<Waiting>): Promise<void> {
    this.#queues.set(key, queue);
    await nextTurn();
    while (queue.length > 0) {
      this.#tokenPrefix = undefined;
      await this.#send(target, takeGroup(queue));
      // Yield, so that the callers that just got their results can queue their next changes.
      await nextTurn();
    }
    this.#queues.delete(key);
  }

  /** `full` is set if the changes were part of a larger RPC, which has used up its retries waiting for room. */
  async #send(target: Target, group: readonly Waiting[], full?: ProglogError): Promise<void> {
    const calls = this.#calls;
    let open = group;
    let sentMs = performance.now();
    const drop = (error: ProglogError, isOver: (each: Waiting) => boolean): void => {
      for (const each of open) if (isOver(each)) fail(each, error);
      open = open.filter((each) => !isOver(each));
    };
    const isRepeatable = (error: ProglogError): boolean => {
      if (!error.notAppended) {
        for (const each of open) each.maybeAppliedMs ??= sentMs;
        // If a change cannot safely be retried, also fail the other changes to the same id. Retrying an earlier change
        // on its own could overwrite a later change that the server has already applied.
        const ids = new Set(
          open
            .filter((each) => !each.isIdempotent || each.change.dedupeId !== undefined)
            .map(({ change }) => change.id),
        );
        drop(
          error,
          ({ change }) => (change.jobId ?? change.dedupeId) === undefined && ids.has(change.id),
        );
      }
      if (lacksRoom(error)) {
        // Keep half of the time for finding the changes that need no room.
        const leftMs = (open[0]?.deadline.atMs ?? 0) - performance.now();
        const mustSplit =
          open.length > 1 && leftMs < calls.timeoutMs / 2 && open.some(mayNeedNoRoom);
        if (full !== undefined || mustSplit) return false;
      }
      return error.retryable && open.length > 0 && !mayBeCausedByOneChange(error);
    };
    const attempt = async (timeoutMs: number): Promise<ScheduleResult[]> => {
      open = open.filter(({ signal }) => signal?.aborted !== true);
      const isUnsafe = (each: Waiting): boolean => latestMsOf(each) <= performance.now();
      if (open.some(isUnsafe)) drop(timedOutInQueue(), isUnsafe);
      if (open.length === 0) return [];
      const changes = open.map(({ bytes }) => bytes);
      const request = encodeScheduleRequest(
        withFields(target, { retryAgeMs: retryAgeOf(open) }),
        changes,
      );
      sentMs = performance.now();
      const areJobs = open.every(({ change }) => change.jobId !== undefined);
      this.#sender ??= new ScheduleCalls(calls.connection);
      return this.#sender.send(request, timeoutMs, areJobs, Math.min(...open.map(latestMsOf)));
    };
    const nowMs = performance.now();
    const isLate = ({ deadline }: Waiting): boolean => deadline.atMs <= nowMs;
    if (open.some(isLate)) drop(full ?? timedOutInQueue(), isLate);
    if (open[0] === undefined) return;
    try {
      const options = {
        isRepeatable,
        slots: calls.appends,
        timeoutMs: open[0].deadline.atMs - nowMs,
      };
      const results = await calls.attempts(options, attempt);
      open.forEach(({ result }, at) => result.resolve(results[at] as ScheduleResult));
    } catch (caught) {
      const cause = explainOverlap(ProglogError.from(caught));
      const error = open.some(({ change }) => change.jobId !== undefined)
        ? explainJobId(cause)
        : cause;
      const mayPartlyFit = lacksRoom(error) && open.some(mayNeedNoRoom);
      if (open.length > 1 && (mayPartlyFit || mayBeCausedByOneChange(error))) {
        const noRoom = mayPartlyFit ? error : full;
        await this.#send(target, open.slice(0, open.length >> 1), noRoom);
        await this.#send(target, open.slice(open.length >> 1), noRoom);
      } else {
        for (const each of open) fail(each, error);
      }
    }
  }
}

/**
 * For how long the change can be retried safely. The retry of a delayed record replaces the pending record with the
 * same id, but creates a duplicate once that record has been appended.
 */
function safeRetryMs(change: ScheduleChange, { address }: Calls): number {
  const { jobId, dedupeId, cron, cancel, delayMs, atMs = 0 } = change;
  if ((jobId ?? dedupeId ?? cron) !== undefined || cancel === true) return Infinity;
  return (delayMs ?? atMs - new TestLink(address).now()) - limits.scheduleRepeatMarginMs;
}

function takeGroup(queue: Deque<Waiting>): Waiting[] {
  const group: Waiting[] = [];
  let bytes = 0;
  let crons = 0;
  for (let next = queue.peek(); next !== undefined; next = queue.peek()) {
    bytes += next.bytes.length;
    crons += Number(next.change.cron !== undefined);
    const isFull = bytes > limits.scheduleCallBytes || crons > baseLimits.scheduleCronsMax;
    if ((isFull && group.length > 0) || group.length === baseLimits.scheduleChangesMax) break;
    group.push(next);
    queue.shift();
  }
  return group;
}

function latestMsOf({ maybeAppliedMs, retryUntilMs }: Waiting): number {
  return maybeAppliedMs === undefined ? Infinity : retryUntilMs;
}

/** How long ago the first attempt was sent that may have added one of these jobs. */
function retryAgeOf(group: readonly Waiting[]): number | undefined {
  let sinceMs = Infinity;
  for (const { change, maybeAppliedMs = Infinity } of group) {
    if (change.jobId !== undefined) sinceMs = Math.min(sinceMs, maybeAppliedMs);
  }
  return sinceMs === Infinity ? undefined : Math.ceil(performance.now() - sinceMs);
}

/** Cancellations, duplicates and schedules add nothing to a backlog, so the server may accept them on their own. */
function mayNeedNoRoom({ change }: Waiting): boolean {
  return change.cancel === true || (change.jobId ?? change.dedupeId ?? change.cron) !== undefined;
}

function fail({ result, maybeAppliedMs }: Waiting, error: ProglogError): void {
  const { code, message, details, notAppended } = error;
  result.reject(
    maybeAppliedMs !== undefined && notAppended
      ? new ProglogError(code, message, { details })
      : error,
  );
}
