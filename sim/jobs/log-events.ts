/** The events that the committed log shows: records, delayed records, copies and dead letters appear and disappear. */
import {
  deadTopicOf,
  decodeBatch,
  ENTRY_TYPE,
  HELD_TOPIC,
  outcomesTopicOf,
  sourceIdOfDelayed,
} from "../../src/base/index.ts";
import type { Entry, StoredOutcome } from "../../src/base/index.ts";
import { decodeRemovals, TopicTable } from "../../src/storage/log/index.ts";
import type { OffsetRange, Partition } from "../../src/storage/log/index.ts";
import { partsOf } from "../replica/content.ts";
import { FENCES } from "./endpoint.ts";
import type { Event } from "./linearize.ts";
import {
  GROUPS,
  isEnding,
  isHeld,
  isInQueue,
  jobOf,
  orderIn,
  WAITING,
  withJob,
  withProgress,
} from "./model.ts";
import type { Group, Job, Model, Order, Setup } from "./model.ts";
import { recorded, type Totals, withEnding, withoutOutcomes } from "./outcome-rules.ts";
import { UNPLACED, withIdFreed } from "./rules.ts";

/** A partition of the topic, its delayed records, or the dead letters of a group. */
type Place = number | "delayed" | Group;

type Location = Pick<Job, "stage" | "offset" | "index" | "dueAtMs">;
type IsErased = (position: Pick<StoredOutcome, "partition" | "offset">) => boolean;
type Has = (offset?: number) => boolean;

export class LogEvents {
  /** Of the last entry. */
  index = 0;
  readonly topic: string;
  readonly setup: Setup;
  /** By partition, the highest offset below which an operator has asked to delete. Retention causes other removals. */
  readonly deletedBefore: number[] = [0, 0, 0];
  /** The endings that the outcomes have reported. */
  totals: Totals = { finished: 0, dead: 0, cancelled: 0 };
  /** The erased records, with the number of the `take` that has reported each. */
  readonly #erased: (OffsetRange & { partition: number; take: number })[] = [];
  #takes = 0;
  readonly #topics = new TopicTable();
  readonly #events: Event<Model>[] = [];

  constructor(topic: string, setup: Setup) {
    this.setup = setup;
    this.topic = topic;
  }

  /** The events since the last call. */
  take(): Event<Model>[] {
    this.#takes += 1;
    return this.#events.splice(0);
  }

  committed(entry: Entry): void {
    const { type, payload, index } = entry;
    this.index = index;
    this.#topics.apply(entry);
    if (type === ENTRY_TYPE.removal) {
      const { removals, erasures } = decodeRemovals(payload);
      for (const each of removals) {
        this.#gone(this.#topics.partition(each), { from: 0, to: each.offset }, "deleted");
      }
      for (const each of erasures) this.#gone(this.#topics.partition(each), each, "erased");
    }
    const outputs: string[] = [];
    const results: unknown[] = [];
    for (const { batch, ...id } of partsOf(type, payload)) {
      const to = this.#topics.partition(id);
      if (to?.topic.name === this.#outcomesTopic) results.push(...this.#outcomes(batch));
      if (to?.topic.name === FENCES) {
        const values = decodeBatch(batch).map(({ value }) => textOf(value) ?? "");
        outputs.push(...values.filter((value) => value.startsWith(this.topic)));
      }
      if (to?.topic.name === HELD_TOPIC) this.#held(batch);
      const place = this.#placeOf(to);
      if (place === undefined) continue;
      for (const { offset, value, timestampMs } of decodeBatch(batch)) {
        // The delayed records share their partition with tombstones and bookkeeping.
        if (!Buffer.from(value ?? []).includes('{"serial"')) continue;
        const order = orderIn(value);
        const text = `${JSON.stringify(order)} is stored at ${place}/${offset}`;
        const add = (rule: string, apply: Event<Model>["apply"]): void =>
          void this.#events.push({ rule, text, index, apply });
        if (order.replace === true && place === (order.delayMs ? "delayed" : order.partition)) {
          this.#events.push(replacing(order));
        }
        if (place === "delayed") {
          const at = { stage: place, offset, index, dueAtMs: timestampMs };
          add(
            "J1",
            (model) => moved(model, order, at) ?? added(model, { ...order, ...this.setup }, at),
          );
        } else if (typeof place === "string") {
          add("J2", (model) => died(model, order, place, offset));
        } else if (place !== order.partition) {
          add("J4", () => []);
        } else if (order.delayMs === undefined) {
          add("J1", (model) =>
            added(model, { ...order, ...this.setup }, { stage: "appended", offset, index }),
          );
        } else {
          add("J3", (model) => released(model, order, offset, index));
        }
      }
    }
    const hasOutput = (result: unknown): boolean =>
      result === undefined || outputs.includes(result as string);
    if (outputs.length !== results.length || !results.every(hasOutput)) {
      const text = `the outputs ${JSON.stringify(outputs)} accompany the results ${JSON.stringify(results)}`;
      this.#events.push({ rule: "J10", text, index, apply: () => [] });
    }
  }

  get #outcomesTopic(): string {
    return outcomesTopicOf({ topic: this.topic, name: this.setup.owner });
  }

  #erasedBeforeStep(): IsErased {
    const ranges = this.#erased.filter(({ take }) => take < this.#takes);
    return ({ partition, offset = -1 }) =>
      ranges.some(
        (each) => each.partition === partition && each.from <= offset && offset < each.to,
      );
  }

  /** Returns the results of the finished jobs. */
  #outcomes(batch: Uint8Array): unknown[] {
    return decodeBatch(batch).flatMap(({ offset: at, key, value, headers }) => {
      const outcome = {
        ...(JSON.parse(textOf(value) ?? "") as StoredOutcome),
        key: textOf(key),
        at,
      };
      const { state, count, partition, offset, result } = outcome;
      this.totals = { ...this.totals, [state]: this.totals[state] + (count ?? 1) };
      const header = (name: string): string | undefined =>
        textOf(headers.find((each) => each.key === `proglog-${name}`)?.value);
      // An erasure finds an outcome by its key or by these headers, and covers those that are written while it runs.
      const isErasable =
        header("partition") === partition?.toString() && header("offset") === offset?.toString();
      const isTooLate = this.#erasedBeforeStep()(outcome);
      const isAnonymous = [outcome.key, outcome.id, outcome.tenant, offset, result].every(
        (each) => each === undefined,
      );
      const isValid = isErasable && !isTooLate && (count === undefined || isAnonymous);
      this.#events.push({
        rule: "J10",
        text: `the outcome ${JSON.stringify(outcome)} is stored`,
        index: this.index,
        apply: (model) => (isValid ? recorded(model, outcome) : []),
      });
      return state === "finished" ? [result] : [];
    });
  }

  #held(batch: Uint8Array): void {
    const prefix = `${this.#topics.named(this.topic)?.id}/`;
    for (const { key, value, headers } of decodeBatch(batch)) {
      const position = Buffer.from(key ?? []).toString();
      // An error has the same key as a copy, but no headers.
      if (headers.length === 0 || !position.startsWith(prefix)) continue;
      const order = orderIn(value);
      const text = `${JSON.stringify(order)} is copied`;
      const isErasedBefore = this.#erasedBeforeStep();
      this.#events.push({
        rule: "J6",
        text,
        index: this.index,
        apply: (model) => copied(model, order, isErasedBefore),
      });
    }
  }

  #gone(of: Partition | undefined, range: OffsetRange, how: Job["gone"]): void {
    const place = this.#placeOf(of);
    const has = (offset = -1): boolean => range.from <= offset && offset < range.to;
    if (of?.topic.name === this.#outcomesTopic) {
      this.#events.push({
        rule: "J10",
        text: `the outcomes ${range.from} to ${range.to - 1} are ${how}`,
        index: this.index,
        apply: (model) => [withoutOutcomes(model, has)],
      });
    }
    if (place === undefined || (place === "delayed" && how === "deleted")) return;
    if (how === "erased" && typeof place === "number") {
      this.#erased.push({ ...range, partition: place, take: this.#takes });
    }
    const isRetention =
      how === "deleted" && typeof place === "number" && range.to > (this.deletedBefore[place] ?? 0);
    this.#events.push({
      rule: "J2",
      text: `${place}/${range.from} to ${range.to - 1} are ${isRetention ? "expired" : how}`,
      index: this.index,
      apply: (model) =>
        place === "delayed" || typeof place === "number"
          ? withCopiesSettled(withoutRecords(model, place, has, how), isRetention)
          : [withoutLetters(model, place, has)],
    });
  }

  #placeOf(of: Partition | undefined): Place | undefined {
    const { topic } = this;
    if (of === undefined || of.topic.name === topic) return of?.partition;
    const isDelayed = sourceIdOfDelayed(of.topic.name) === (this.#topics.named(topic)?.id ?? -1);
    if (isDelayed && of.partition === 0) return "delayed";
    return GROUPS.find((name) => deadTopicOf({ topic, name }) === of.topic.name);
  }
}

function textOf(bytes: Uint8Array | null | undefined): string | undefined {
  return bytes ? Buffer.from(bytes).toString() : undefined;
}

/** The leader stops the replaced job when it builds the entry. The new job is visible only once that is committed. */
function replacing(order: Order): Event<Model> {
  return {
    rule: "J1",
    text: `job ${order.serial} replaces the holder of its id`,
    apply: (model) => (jobOf(model, order.serial) ? [model] : withIdFreed(model, order)),
  };
}

function moved(model: Model, { serial }: Order, at: Location): Model[] | undefined {
  const job = jobOf(model, serial);
  if (job?.isMoving !== true || job.stage !== "delayed") return undefined;
  return [withJob(model, { ...job, ...at, isMoving: false })];
}

function added(model: Model, order: Order & Setup, at: Location): Model[] {
  const { serial, dedupeId } = order;
  const isRepeated = dedupeId !== undefined && model.some((job) => job.dedupeId === dedupeId);
  if (isRepeated || jobOf(model, serial) !== undefined) return [];
  return withIdFreed(model, order).map((freed) => withNewJob(freed, order, at));
}

/** The owner changes only once the topic has a job. */
function withNewJob(model: Model, order: Order & Setup, at: Location): Model {
  const { serial, jobId } = order;
  const { owner } = model[0] ?? order;
  const job = { ...order, ...at, owner, isNewest: true, in: { key: WAITING, none: WAITING } };
  const others = model.map((each) =>
    jobId !== undefined && each.jobId === jobId ? { ...each, isNewest: false } : each,
  );
  // Only the order within an id matters. Sorting the rest lets equivalent models be equal.
  const last = model.findLastIndex((each) => each.serial < serial || each.jobId === (jobId ?? ""));
  return others.toSpliced(last + 1, 0, job);
}

/** A release that is in flight survives the erasure of its delayed record. */
function released(model: Model, { serial }: Order, offset: number, index: number): Model[] {
  const job = jobOf(model, serial);
  if (job?.stage !== "delayed") return [];
  return [withJob(model, { ...job, stage: "appended", offset, index, gone: undefined })];
}

function copied(model: Model, { serial }: Order, isErasedBefore: IsErased): Model[] {
  const job = jobOf(model, serial);
  // A copy that is in flight outlives an operator's deletion or erasure. The server removes it afterwards.
  const stored =
    job?.gone !== undefined && !isErasedBefore(job) ? { ...job, gone: undefined } : job;
  const groups = GROUPS.filter((group) => stored !== undefined && isHeld(stored, group));
  if (job === undefined) return [];
  if (groups.length === 0) return isEnding(job, job.owner) ? [model] : [];
  const marked = groups.reduce(
    (each, group) => withProgress(each, group, { copy: each.in[group].copy ?? "possible" }),
    job,
  );
  return withCopiesSettled(withJob(model, marked), false);
}

/** Retention passes a held job only if its group has a copy. After an operator's command, a lookup must tell. */
function withCopiesSettled(model: Model, isRetention: boolean): Model[] {
  const outcomes = isRetention ? (["certain"] as const) : (["certain", undefined] as const);
  let models = [model];
  for (const group of GROUPS) {
    for (const { serial, gone, in: progress } of model) {
      if (gone !== "deleted" || progress[group].copy !== "possible") continue;
      models = models.flatMap((jobs) => {
        const job = jobOf(jobs, serial) as Job;
        const isNeeded = isHeld({ ...job, gone: undefined }, group);
        return (isNeeded ? outcomes : [undefined]).map((copy) =>
          withJob(jobs, withProgress(job, group, { copy })),
        );
      });
    }
  }
  return models;
}

function died(model: Model, { serial }: Order, group: Group, letter: number): Model[] {
  const job = jobOf(model, serial);
  if (job?.in[group].state !== "rejected") return [];
  const dead = {
    state: "dead",
    letter,
    isLetterGone: false,
    isReplaced: undefined,
    ...UNPLACED,
  } as const;
  const owed = isInQueue(job, group) && ({ owes: "dead" } as const);
  return [
    withJob(model, withEnding(withProgress(job, group, { ...dead, ...owed }), group, "dead")),
  ];
}

function withoutRecords(
  model: Model,
  place: number | "delayed",
  has: Has,
  gone: Job["gone"],
): Model {
  const isHere = (job: Job): boolean =>
    place === (job.stage === "appended" ? job.partition : "delayed");
  return model.map((job): Job => {
    if (!isHere(job) || !has(job.offset)) return job;
    if (gone === "erased") return { ...job, gone };
    return job.isBelowLowest ? job : { ...job, gone: job.gone ?? gone, isBelowLowest: true };
  });
}

function withoutLetters(model: Model, group: Group, has: Has): Model {
  return model.map((job) => {
    const isLetterGone = has(job.in[group].letter);
    return isLetterGone ? withProgress(job, group, { isLetterGone }) : job;
  });
}
