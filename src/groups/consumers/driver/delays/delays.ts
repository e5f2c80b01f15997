/**
 * Delayed records, schedules and deduplication on the leader. They are written in the rounds of consumers, so a
 * handler's delayed outputs share the entry of its result, and the state's offset excludes former leaders.
 *
 *     plans.ts            what a change or a release writes
 *     delayed-topic.ts    when to scan and to read
 *     pending-log.ts      how to scan and to read
 */
import {
  changeOfOutput,
  limitError,
  ProglogError,
  Quota,
  randomId,
  reported,
  RoundRobinQueue,
} from "#base";
import type {
  Delay,
  ScheduleChange,
  ScheduleRequest,
  ScheduleResult,
  WorkOutput,
  WorkRequest,
} from "#base";
import { failureOf, refusalOf, topicDeleted } from "#server/service";
import type { WorkCaller } from "#server/service";
import { placeOutput } from "../attachments.ts";
import type { Attachment, Attachments } from "../attachments.ts";
import * as limits from "../limits.ts";
import type { Dependencies } from "../options.ts";
import { checkScheduled } from "../output-validation.ts";
import { loadCron } from "./cron.ts";
import type { DelayedTopic } from "./delayed-topic.ts";
import { DelayedTopics } from "./delayed-topics.ts";
import { checkTimes, planChanges, planRelease } from "./plans.ts";
import type { Plan, PlanContext, PlannedResult } from "./plans.ts";
import { decodeMarker } from "./stored.ts";

interface ScheduleCall {
  readonly topic: DelayedTopic;
  readonly changes: readonly ScheduleChange[];
  readonly subject: string;
  readonly resolve: (results: readonly PlannedResult[]) => void;
  readonly reject: (error: ProglogError) => void;
}

/** The topics of a worker's delayed outputs, or why they cannot have any. */
export type OutputTopics = Map<string, DelayedTopic | ProglogError | undefined>;

export class Delays implements PlanContext {
  readonly deps: Dependencies;
  readonly topics: DelayedTopics;
  keylessSerial = 0;
  readonly #requestRound: () => void;
  /** Calls, and topics with due records or markers. Subjects are served round robin. */
  readonly #queue = new RoundRobinQueue<ScheduleCall | DelayedTopic>();
  readonly #awake = new Set<DelayedTopic>();
  readonly #callQuota = new Quota(limits.queuedCallsMax);
  /** The calls of the entry in flight. */
  #decided: (readonly [ScheduleCall, readonly PlannedResult[]])[] = [];
  #idPrefix: string | undefined;
  #ids = 0;

  constructor(deps: Dependencies, requestRound: () => void) {
    this.deps = deps;
    this.#requestRound = requestRound;
    this.topics = new DelayedTopics(deps, (topic) => this.#wake(topic));
  }

  get hasWork(): boolean {
    return this.#queue.length > 0;
  }

  /** Even a call with only duplicates needs an entry, to show that this server still leads. */
  get hasAnswers(): boolean {
    return this.#decided.length > 0;
  }

  newId(): string {
    this.#idPrefix ??= randomId(this.deps.random).toString(36);
    return `${this.#idPrefix}-${(this.#ids++).toString(36)}`;
  }

  async schedule(request: ScheduleRequest, caller: WorkCaller): Promise<ScheduleResult[]> {
    const { subject } = caller;
    this.#callQuota.add(subject, 1);
    try {
      const topic = await this.#prepare(request, caller).catch((caught: unknown) => {
        throw this.#refusal(caught, subject);
      });
      const atMs = Math.ceil(this.deps.clock.now());
      if (topic === undefined)
        return request.changes.map(({ id = "" }) => ({ id, atMs, duplicate: false }));
      const results = await new Promise<readonly PlannedResult[]>((resolve, reject) => {
        if (this.topics.closed !== undefined) throw refusalOf(this.topics.closed);
        this.#queue.push(subject, { topic, changes: request.changes, subject, resolve, reject });
        this.#requestRound();
      });
      return await withFirstAnswers(topic, results);
    } finally {
      this.#callQuota.add(subject, -1);
    }
  }

  /** Rejects if the worker should repeat its call, or servers need an upgrade. Other problems fail only the records with such outputs. */
  async openOutputs({ results }: WorkRequest, caller: WorkCaller): Promise<OutputTopics> {
    const opened: OutputTopics = new Map();
    for (const { topic, delay } of results.flatMap(({ outputs = [] }) => outputs)) {
      if (delay === undefined || opened.get(topic) !== undefined) continue;
      try {
        placeOutput(this.deps.topics, { topic, record: { value: null } }, 0);
        opened.set(topic, await this.topics.open({ topic, changes: [delay] }, caller));
      } catch (caught) {
        const error = this.#refusal(caught, caller.subject);
        if (error.retryable || error.code === "UNAVAILABLE") throw error;
        opened.set(topic, error);
      }
    }
    return opened;
  }

  /** Throws the reason to refuse the output. */
  planOutput(output: WorkOutput, delay: Delay, opened?: OutputTopics): readonly Attachment[] {
    const topic = opened?.get(output.topic) ?? this.topics.find(output.topic);
    if (topic instanceof ProglogError) throw topic;
    if (delay.cancel === true && topic?.records.isOpen !== true) return [];
    if (topic?.exists !== true) throw topicDeleted(output.topic);
    return planChanges(this, topic, [changeOfOutput(output, delay)]).attachments;
  }

  /** Adds calls and releases to the entry of a round, and leaves most of it to the consumers. */
  run(entry: Attachments): void {
    const endBytes = entry.bytes + limits.delayEntryBytes;
    this.keylessSerial += 1;
    for (let steps = 0; steps < limits.delayRoundSteps && entry.bytes < endBytes;) {
      const next = this.#queue.peek();
      if (next === undefined) return;
      const isCall = "changes" in next;
      const used = isCall ? this.#decide(next, entry) : this.#release(next, entry, endBytes);
      if (used === undefined) return;
      steps += used;
      this.#queue.shift(used / limits.quantumSteps);
      if (isCall) continue;
      this.#awake.delete(next);
      if (next.exists && (next.fetched.length > 0 || used >= limits.quantumSteps)) this.#wake(next);
      next.advance();
    }
  }

  committed(): void {
    if (this.hasAnswers)
      for (const [call, results] of this.#decided.splice(0)) call.resolve(results);
  }

  /** The entry with the decided calls has failed with `cause`. Call it after `close`. */
  failed(cause: ProglogError): void {
    const { code, message, details } = this.topics.closed ?? cause;
    const isRefused = code === "NOT_LEADER" && cause.notAppended;
    // Otherwise their outcome is unknown, and clients take `NOT_LEADER` for a refusal.
    const error = isRefused
      ? new ProglogError(code, message, { details, notAppended: true })
      : new ProglogError(code === "NOT_LEADER" ? "UNAVAILABLE" : code, message, { details });
    for (const [call] of this.#decided.splice(0)) call.reject(error);
  }

  /** The calls of an entry in flight wait for its outcome, which a former leader learns from the next one. */
  close(error: ProglogError): void {
    for (const each of this.#queue) if ("changes" in each) each.reject(refusalOf(error));
    this.topics.close(error);
  }

  async #prepare(request: ScheduleRequest, caller: WorkCaller): Promise<DelayedTopic | undefined> {
    const { deps } = this;
    const { changes } = request;
    const { subject, signal } = caller;
    if (!this.#callQuota.admits(subject, 0)) {
      throw limitError("consumer_calls", "too many calls with delays wait: try again");
    }
    await checkScheduled(deps.topics, request, subject);
    if (this.topics.find(request.topic) === undefined) {
      await this.topics.checks.run(() => checkTimes(deps, changes), subject);
      // A cancellation is then answered without an entry, so this server must know all topics.
      await deps.topics.readBarrier();
    }
    const topic = await this.topics.open(request, caller);
    if (topic === undefined) return topic;
    const { records, markers } = topic;
    if (changes.some(({ dedupeId }) => dedupeId !== undefined)) {
      await markers.until(() => markers.table.isComplete, signal);
    }
    if (changes.some(({ cron }) => cron !== undefined)) {
      await loadCron();
      await records.until(() => records.table.horizonMs > deps.clock.now(), signal);
    }
    return topic;
  }

  #wake(topic: DelayedTopic): void {
    if (!this.#awake.has(topic)) this.#queue.push(topic.owner, topic);
    this.#awake.add(topic);
    this.#requestRound();
  }

  /** Returns its steps; undefined if the call needs the next entry. */
  #decide(call: ScheduleCall, entry: Attachments): number | undefined {
    const { topic, changes } = call;
    const steps = changes.reduce((sum, { cron }) => sum + stepsOf(cron), 0);
    let plan: Plan;
    try {
      if (!topic.exists) throw topicDeleted(topic.source.name);
      plan = planChanges(this, topic, changes);
    } catch (caught) {
      call.reject(this.#refusal(caught, call.subject));
      // For a day such as 30 February, the library has searched 400 years.
      return changes.some(({ cron }) => cron !== undefined) ? limits.delayRoundSteps : steps;
    }
    if (!entry.fit(plan.attachments)) return undefined;
    entry.add(plan.attachments);
    this.#decided.push([call, plan.results]);
    return steps;
  }

  /** One quantum of a topic. Returns like `#decide`. */
  #release(topic: DelayedTopic, entry: Attachments, endBytes: number): number | undefined {
    if (!topic.exists) return 1;
    const { fetched, markers } = topic;
    const nowMs = this.deps.clock.now();
    const expired = markers.table
      .earliest(({ atMs }, count) => atMs < nowMs && count < limits.quantumSteps)
      .map(({ key }) => markers.tombstone(key));
    if (!entry.fit(expired)) return undefined;
    entry.add(expired);
    let steps = 1;
    for (let next = fetched.peek(); next !== undefined; next = fetched.peek()) {
      const attachments = planRelease(this, topic, next);
      if (!entry.fit(attachments)) return undefined;
      entry.add(attachments);
      fetched.shift();
      steps += stepsOf(next.pending?.terms.cron);
      if (steps >= limits.quantumSteps || entry.bytes >= endBytes) break;
    }
    return steps + expired.length;
  }

  #refusal(caught: unknown, subject: string): ProglogError {
    return reported(this.deps.observer, refusalOf(caught), subject);
  }
}

function stepsOf(cron: string | undefined): number {
  return cron === undefined ? 1 : limits.stepsPerCron;
}

/** Duplicates are rare, so the answers to the first changes are not kept in memory. */
async function withFirstAnswers(
  { markers }: DelayedTopic,
  results: readonly PlannedResult[],
): Promise<ScheduleResult[]> {
  const positions = results.flatMap(({ markerOffset: offset }) =>
    offset === undefined ? [] : { offset, sizeBytes: limits.storedValueBytes },
  );
  const found = await markers.read(positions, decodeMarker).catch((caught: unknown) => {
    // The call was applied, so the error must not have `notAppended`.
    throw new ProglogError("UNAVAILABLE", failureOf(caught).message);
  });
  return results.map(({ id, atMs, duplicate, markerOffset = -1 }) => {
    const [firstAtMs = atMs, firstId = ""] = found.get(markerOffset) ?? [];
    return { id: id || firstId, atMs: firstAtMs, duplicate };
  });
}
