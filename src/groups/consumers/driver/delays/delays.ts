/**
 * Delayed records, schedules and deduplication on the leader. They are written in the rounds of consumers, so a
 * handler's delayed outputs share the entry of its result, and the expected offset of the state record fences deposed
 * leaders.
 *
 *     plans.ts            what a change or a release writes
 *     delayed-topic.ts    when to scan and to read
 *     pending-log.ts      how to scan and to read
 *     lookups.ts          the record of an id
 *     listing.ts          pages of records
 *     occurrences.ts      `overlap`, and schedules after a wrong clock
 */
import {
  changeOfOutput,
  limitError,
  ProglogError,
  Quota,
  randomId,
  reported,
  RoundRobinQueue,
  Semaphore,
  unknownTopic,
} from "#base";
import type {
  Delay,
  RescheduleRequest,
  ScheduleChange,
  ScheduleRequest,
  ScheduleResult,
  WorkOutput,
  WorkRequest,
} from "#base";
import type { Dispatcher } from "#groups/consumers/core";
import { memoryPlan } from "#memory";
import { failureOf, rejectionOf, topicDeleted } from "#server/service";
import type { WorkCaller } from "#server/service";
import { placeOutput } from "../attachments.ts";
import type { Attachment, Attachments } from "../attachments.ts";
import * as limits from "../limits.ts";
import type { Dependencies } from "../options.ts";
import { checkScheduled } from "../output-validation.ts";
import { loadCron } from "./cron.ts";
import type { DelayedTopic } from "./delayed-topic.ts";
import { DelayedTopics } from "./delayed-topics.ts";
import type { Found, Watch } from "./lookups.ts";
import { checkTimes, planChanges, planMove, planOffset, planRelease, planRepair } from "./plans.ts";
import type { Plan, PlanContext, PlannedResult } from "./plans.ts";
import { decodeMarker, keyOf } from "./stored.ts";

interface Decision {
  readonly topic: DelayedTopic;
  readonly subject: string;
  readonly steps: number;
  /** Runs in a round, and again if the plan needs the next entry. Throws the reason to reject the call. */
  readonly plan: () => Plan;
  /** Whether `plan` evaluates a cron expression, so that even a rejection can be slow. */
  readonly hasCron?: boolean;
}

interface ScheduleCall extends Decision {
  readonly resolve: (results: readonly PlannedResult[]) => void;
  readonly reject: (error: ProglogError) => void;
}

/** An occurrence of a schedule with `overlap`, in the entry in flight. */
interface Occurrence {
  readonly topic: DelayedTopic;
  readonly attachment: Attachment;
  readonly watch: Watch;
}

/** The topics of a worker's delayed outputs, or why they cannot have any. */
export type OutputTopics = Map<string, DelayedTopic | ProglogError | undefined>;

export class Delays implements PlanContext {
  readonly deps: Dependencies;
  readonly groups: Dispatcher;
  readonly topics: DelayedTopics;
  keylessSerial = 0;
  readonly #requestRound: () => void;
  /** Calls, and topics with due records or markers. Subjects are served round robin. */
  readonly #queue = new RoundRobinQueue<ScheduleCall | DelayedTopic>();
  readonly #awake = new Set<DelayedTopic>();
  readonly #callQuota = new Quota(limits.queuedCallsMax);
  /** The calls of the entry in flight. */
  #decided: (readonly [ScheduleCall, readonly PlannedResult[]])[] = [];
  readonly #occurrences: Occurrence[] = [];
  /** Limits the memory of pending records that are read in order to be rewritten. */
  readonly #copies = new Semaphore(memoryPlan().delayedRecordBytes / limits.copiedPendingBytesMin);
  #idPrefix: string | undefined;
  #ids = 0;

  constructor(deps: Dependencies, groups: Dispatcher, requestRound: () => void) {
    this.deps = deps;
    this.groups = groups;
    this.#requestRound = requestRound;
    this.topics = new DelayedTopics(deps, {
      wake: (topic) => this.#wake(topic),
      repair: (topic, key) =>
        this.#amend(topic, key, { subject: topic.owner }, (found) =>
          planRepair(this, topic, found),
        ),
    });
  }

  get hasWork(): boolean {
    return this.#queue.length > 0;
  }

  /** Even a call with only duplicates needs an entry, to show that this server still leads. */
  get hasResponses(): boolean {
    return this.#decided.length > 0;
  }

  newId(): string {
    this.#idPrefix ??= randomId(this.deps.random).toString(36);
    return `${this.#idPrefix}-${(this.#ids++).toString(36)}`;
  }

  schedule(request: ScheduleRequest, caller: WorkCaller): Promise<ScheduleResult[]> {
    const { changes } = request;
    const { subject, signal } = caller;
    return this.#counted(subject, async () => {
      const topic = await this.#before(subject, () => this.#prepare(request, caller));
      const atMs = Math.ceil(this.deps.clock.now());
      if (topic === undefined) {
        return changes.map(({ id = "" }) => ({ id, atMs, duplicate: false }));
      }
      const { lookups } = topic.records;
      const previousSchedules = new Map<ScheduleChange, Watch>();
      try {
        for (const change of changes) {
          if (change.overlap === undefined) continue;
          const watch = lookups.begin(keyOf(change.id ?? ""));
          previousSchedules.set(change, watch);
          await this.#before(subject, () =>
            lookups.locate(watch, "schedule", signal).then(() => watch.read("terms")),
          );
        }
        const steps = changes.reduce((sum, { cron }) => sum + stepsOf(cron), 0);
        const hasCron = changes.some(({ cron }) => cron !== undefined);
        const plan = (): Plan => planChanges(this, topic, changes, { previousSchedules, subject });
        const results = await this.#submit({ topic, subject, steps, hasCron, plan });
        return await withOriginalResults(topic, results);
      } finally {
        for (const watch of previousSchedules.values()) lookups.end(watch);
      }
    });
  }

  /** Writes no entry, so it works even while the disk is full. */
  pending(name: string, id: string, { subject, signal }: WorkCaller): Promise<Found | undefined> {
    return this.#counted(subject, async () => {
      // After the barrier, a deposed leader knows of its successor, and has closed the topic.
      await this.deps.topics.readBarrier(signal);
      const records = (await this.#existing(name))?.records;
      if (records === undefined) return undefined;
      const watch = records.lookups.begin(keyOf(id));
      try {
        await records.lookups.locate(watch, "any", signal);
        await watch.read("whole");
        const { found, last } = watch;
        await records.untilCommitted(last?.offset ?? -1, signal);
        return found;
      } finally {
        records.lookups.end(watch);
      }
    });
  }

  tryCancel(name: string, id: string, caller: WorkCaller): Promise<boolean> {
    return this.#counted(caller.subject, async () => {
      const topic = await this.#before(caller.subject, () => this.#existing(name));
      return topic !== undefined && this.#amend(topic, keyOf(id), caller, "cancel");
    });
  }

  reschedule(name: string, request: RescheduleRequest, caller: WorkCaller): Promise<boolean> {
    const { id, delayMs, atMs } = request;
    const time = { delayMs, atMs };
    return this.#counted(caller.subject, async () => {
      const topic = await this.#before(caller.subject, async () => {
        await checkTimes(this.deps, [time]);
        return this.#existing(name);
      });
      if (topic === undefined) return false;
      return this.#amend(topic, keyOf(id), caller, (found) => planMove(this, topic, found, time));
    });
  }

  /** Resolves when the attachments are committed. They must fit into one entry. */
  async write(topic: DelayedTopic, attachments: readonly Attachment[]): Promise<void> {
    const plan = (): Plan => ({ attachments, results: [] });
    await this.#submit({ topic, subject: topic.owner, steps: attachments.length, plan });
  }

  /**
   * Rejects if the worker should retry its call, or servers need an upgrade. Other problems fail only the records with
   * such outputs.
   */
  async openOutputs({ results }: WorkRequest, caller: WorkCaller): Promise<OutputTopics> {
    const opened: OutputTopics = new Map();
    for (const { topic, delay } of results.flatMap(({ outputs = [] }) => outputs)) {
      if (delay === undefined || opened.get(topic) !== undefined) continue;
      try {
        placeOutput(this.deps.topics, { topic, record: { value: null } }, 0);
        opened.set(topic, await this.topics.open({ topic, changes: [delay] }, caller));
      } catch (caught) {
        const error = this.#rejection(caught, caller.subject);
        if (error.retryable || error.code === "UNAVAILABLE") throw error;
        opened.set(topic, error);
      }
    }
    return opened;
  }

  /** Throws the reason to reject the output. */
  planOutput(output: WorkOutput, delay: Delay, opened?: OutputTopics): readonly Attachment[] {
    const topic = opened?.get(output.topic) ?? this.topics.find(output.topic);
    if (topic instanceof ProglogError) throw topic;
    if (delay.cancel === true && topic?.records.isOpen !== true) return [];
    if (topic?.exists !== true) throw topicDeleted(output.topic);
    return planChanges(this, topic, [changeOfOutput(output, delay)]).attachments;
  }

  /** Adds calls and releases to the entry of a round, and leaves most of the entry's capacity to the consumers. */
  run(entry: Attachments): void {
    const endBytes = entry.bytes + limits.delayEntryBytes;
    this.keylessSerial += 1;
    for (let steps = 0; steps < limits.delayRoundSteps && entry.bytes < endBytes;) {
      const next = this.#queue.peek();
      if (next === undefined) return;
      const isCall = "plan" in next;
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

  /** `offsetOf` tells where an attachment of the entry was appended. */
  committed(offsetOf: (attachment: Attachment) => number | undefined): void {
    for (const occurrence of this.#occurrences.splice(0)) {
      this.#storeOffset(occurrence, offsetOf(occurrence.attachment));
    }
    if (this.hasResponses) {
      for (const [call, results] of this.#decided.splice(0)) call.resolve(results);
    }
  }

  /** The entry with the decided calls has failed with `cause`. Call it after `close`. */
  failed(cause: ProglogError): void {
    const { code, message, details } = this.topics.closed ?? cause;
    const isRejected = code === "NOT_LEADER" && cause.notAppended;
    // Otherwise the calls' outcome is unknown, and clients would take `NOT_LEADER` to mean that nothing was appended.
    const error = isRejected
      ? new ProglogError(code, message, { details, notAppended: true })
      : new ProglogError(code === "NOT_LEADER" ? "UNAVAILABLE" : code, message, { details });
    for (const [call] of this.#decided.splice(0)) call.reject(error);
  }

  /** The calls of an entry in flight wait for its outcome, which a deposed leader learns from its successor. */
  close(error: ProglogError): void {
    for (const each of this.#queue) if ("plan" in each) each.reject(rejectionOf(error));
    this.topics.close(error);
  }

  async #prepare(request: ScheduleRequest, caller: WorkCaller): Promise<DelayedTopic | undefined> {
    const { deps } = this;
    const { changes } = request;
    const { subject, signal } = caller;
    await checkScheduled(deps.topics, request, subject);
    if (this.topics.find(request.topic) === undefined) {
      await this.topics.checks.run(() => checkTimes(deps, changes), subject);
      // If the topic has no delays, a cancellation succeeds without an entry, so the topic list must be up to date.
      await deps.topics.readBarrier();
    }
    const topic = await this.topics.open(request, caller);
    if (topic === undefined) return topic;
    const { records, markers } = topic;
    if (changes.some(({ overlap }) => overlap !== undefined)) {
      // Validate first, because a rejected call must not raise the feature level.
      await this.topics.checks.run(() => checkTimes(deps, changes), subject);
      await this.topics.allowOverlap(topic);
    }
    if (changes.some(({ dedupeId }) => dedupeId !== undefined)) {
      await markers.until(() => markers.table.isComplete, signal);
    }
    if (changes.some(({ cron }) => cron !== undefined)) {
      await loadCron();
      await records.until(() => records.table.horizonMs > deps.clock.now(), signal);
    }
    return topic;
  }

  /** Counts a call against its subject's quota while it runs. */
  async #counted<T>(subject: string, call: () => Promise<T>): Promise<T> {
    this.#callQuota.add(subject, 1);
    try {
      if (this.#callQuota.admits(subject, 0)) return await call();
      const full = limitError(
        "consumer_calls",
        "too many calls for delayed records are queued: try again",
      );
      throw this.#rejection(full, subject);
    } finally {
      this.#callQuota.add(subject, -1);
    }
  }

  /** Runs steps that precede the write, so a failure is reported as having changed nothing. */
  async #before<T>(subject: string, steps: () => Promise<T>): Promise<T> {
    try {
      return await steps();
    } catch (caught) {
      throw this.#rejection(caught, subject);
    }
  }

  /** Resolves when the entry with the decision is committed. */
  #submit(decision: Decision): Promise<readonly PlannedResult[]> {
    return new Promise((resolve, reject) => {
      if (this.topics.closed !== undefined) throw rejectionOf(this.topics.closed);
      const { topic, subject, steps, plan, hasCron = false } = decision;
      this.#queue.push(subject, { topic, subject, steps, plan, hasCron, resolve, reject });
      this.#requestRound();
    });
  }

  /** Undefined if the topic has never had a delayed record. That response has no entry, so it needs a read barrier. */
  async #existing(name: string): Promise<DelayedTopic | undefined> {
    const { topics } = this.deps;
    if (this.topics.find(name) === undefined) await topics.readBarrier();
    if (topics.named(name) === undefined) throw unknownTopic(name, topics.listed.names);
    return this.topics.find(name);
  }

  /** Changes the key's pending record, using its state at the time of the round. Resolves with whether it existed. */
  async #amend(
    topic: DelayedTopic,
    key: Uint8Array,
    { subject, signal }: WorkCaller,
    change: ((found: Found) => Attachment[]) | "cancel",
  ): Promise<boolean> {
    const { records } = topic;
    const watch = records.lookups.begin(key);
    const decide = async (): Promise<boolean> => {
      const isSchedule = await this.#before(subject, async () => {
        await watch.read(change === "cancel" ? "terms" : "whole");
        const { cron, previous } = watch.found?.terms ?? {};
        if (cron !== undefined) await loadCron();
        if (previous !== undefined) await this.deps.kafkaGroups.loaded();
        signal?.throwIfAborted();
        return cron !== undefined;
      });
      let wasPending = false;
      const plan = (): Plan => {
        const { found } = watch;
        wasPending = found !== undefined;
        const attachments =
          found && (change === "cancel" ? [records.tombstone(key)] : change(found));
        return { attachments: attachments ?? [], results: [] };
      };
      await this.#submit({ topic, subject, plan, steps: isSchedule ? limits.stepsPerCron : 1 });
      return wasPending;
    };
    try {
      await this.#before(subject, () => records.lookups.locate(watch, "any", signal));
      const slots = Math.ceil((watch.last?.sizeBytes || 1) / limits.copiedPendingBytesMin);
      return await (change === "cancel" ? decide() : this.#copies.run(decide, subject, slots));
    } finally {
      records.lookups.end(watch);
    }
  }

  /** Starts watching a schedule before adding the attachments that replace it, so that the watch needs no read. */
  #add(entry: Attachments, topic: DelayedTopic, attachments: readonly Attachment[]): void {
    const [attachment] = attachments;
    if (attachment?.scheduleKey !== undefined) {
      const watch = topic.records.lookups.begin(attachment.scheduleKey);
      this.#occurrences.push({ topic, attachment, watch });
    }
    entry.add(attachments);
  }

  /** Stores an occurrence's offset in its schedule. If this fails, the next leader's review stores a range instead. */
  #storeOffset({ topic, attachment, watch }: Occurrence, offset: number | undefined): void {
    const plan = (): Plan => {
      const { found } = watch;
      if (found === undefined || offset === undefined) return { attachments: [], results: [] };
      return { attachments: planOffset(topic, found, attachment.partition, offset), results: [] };
    };
    void this.#submit({ topic, subject: topic.owner, steps: 1, plan })
      .catch(failureOf)
      .then(() => topic.records.lookups.end(watch));
  }

  #wake(topic: DelayedTopic): void {
    if (!this.#awake.has(topic)) this.#queue.push(topic.owner, topic);
    this.#awake.add(topic);
    this.#requestRound();
  }

  /** Returns the number of steps used; undefined if the call needs the next entry. */
  #decide(call: ScheduleCall, entry: Attachments): number | undefined {
    const { topic, steps, hasCron } = call;
    let plan: Plan;
    try {
      if (!topic.exists) throw topicDeleted(topic.source.name);
      plan = call.plan();
    } catch (caught) {
      call.reject(this.#rejection(caught, call.subject));
      // Charge a whole round: to reject a date such as 30 February, the cron library searches 400 years.
      return hasCron === true ? limits.delayRoundSteps : steps;
    }
    if (!entry.fit(plan.attachments)) return undefined;
    this.#add(entry, topic, plan.attachments);
    this.#decided.push([call, plan.results]);
    return steps;
  }

  /** Releases up to one quantum of a topic's due records. The return value is as for `#decide`. */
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
      this.#add(entry, topic, attachments);
      fetched.shift();
      steps += stepsOf(next.pending?.terms.cron);
      if (steps >= limits.quantumSteps || entry.bytes >= endBytes) break;
    }
    return steps + expired.length;
  }

  #rejection(caught: unknown, subject: string): ProglogError {
    return reported(this.deps.observer, rejectionOf(caught), subject);
  }
}

function stepsOf(cron: string | undefined): number {
  return cron === undefined ? 1 : limits.stepsPerCron;
}

/** Reads the original results of duplicates from their markers. Duplicates are rare, so these are not cached. */
async function withOriginalResults(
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
