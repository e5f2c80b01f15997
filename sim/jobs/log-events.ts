/** The events that the committed log shows: records, delayed records and dead letters appear and disappear. */
import { deadTopicOf, decodeBatch, ENTRY_TYPE, sourceIdOfDelayed } from "../../src/base/index.ts";
import type { Entry } from "../../src/base/index.ts";
import { decodeRemovals, TopicTable } from "../../src/storage/log/index.ts";
import type { OffsetRange, Partition } from "../../src/storage/log/index.ts";
import { partsOf } from "../replica/content.ts";
import type { Event } from "./linearize.ts";
import { GROUPS, holderOf, jobOf, orderIn, WAITING, withJob, withProgress } from "./model.ts";
import type { Group, Job, Model, Order } from "./model.ts";

/** A partition of the topic, its delayed records, or the dead letters of a group. */
type Place = number | "delayed" | Group;

type Location = Pick<Job, "stage" | "offset" | "index" | "dueAtMs">;

export class LogEvents {
  /** Of the last entry. */
  index = 0;
  readonly topic: string;
  readonly #topics = new TopicTable();
  readonly #events: Event<Model>[] = [];

  constructor(topic: string) {
    this.topic = topic;
  }

  /** The events since the last call. */
  take(): Event<Model>[] {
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
    for (const { batch, ...id } of partsOf(type, payload)) {
      const place = this.#placeOf(this.#topics.partition(id));
      if (place === undefined) continue;
      for (const { offset, value, timestampMs } of decodeBatch(batch)) {
        // The delayed records share their partition with tombstones and bookkeeping.
        if (!Buffer.from(value ?? []).includes('{"serial"')) continue;
        const order = orderIn(value);
        const text = `${JSON.stringify(order)} is stored at ${place}/${offset}`;
        const add = (rule: string, apply: Event<Model>["apply"]): void =>
          void this.#events.push({ rule, text, index, apply });
        if (place === "delayed") {
          const at = { stage: place, offset, index, dueAtMs: timestampMs };
          add("J1", (model) => moved(model, order, at) ?? added(model, order, at));
        } else if (typeof place === "string") {
          add(
            "J2",
            (model) => copied(model, order, place, offset) ?? died(model, order, place, offset),
          );
        } else if (place !== order.partition) {
          add("J4", () => []);
        } else if (order.delayMs === undefined) {
          add("J1", (model) => added(model, order, { stage: "appended", offset, index }));
        } else {
          add("J3", (model) => released(model, order, offset, index));
        }
      }
    }
  }

  #gone(of: Partition | undefined, range: OffsetRange, how: Job["gone"]): void {
    const place = this.#placeOf(of);
    if (place === undefined || (place === "delayed" && how === "deleted")) return;
    const has = (offset = -1): boolean => range.from <= offset && offset < range.to;
    this.#events.push({
      rule: "J2",
      text: `${place}/${range.from} to ${range.to - 1} are ${how}`,
      index: this.index,
      apply: (model) => [
        place === "delayed" || typeof place === "number"
          ? withoutRecords(model, place, has, how)
          : withoutLetters(model, place, has),
      ],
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

function moved(model: Model, { serial }: Order, at: Location): Model[] | undefined {
  const job = jobOf(model, serial);
  if (job?.isMoving !== true || job.stage !== "delayed") return undefined;
  return [withJob(model, { ...job, ...at, isMoving: false })];
}

function added(model: Model, order: Order, at: Location): Model[] {
  const { serial, jobId, dedupeId } = order;
  const isRepeated = dedupeId !== undefined && model.some((job) => job.dedupeId === dedupeId);
  if (isRepeated || (jobOf(model, serial) ?? holderOf(model, jobId)) !== undefined) return [];
  const job = { ...order, ...at, in: { key: WAITING, none: WAITING } };
  // Only the order within an id matters. Sorting the rest lets equivalent models be equal.
  const last = model.findLastIndex((each) => each.serial < serial || each.jobId === (jobId ?? ""));
  return [model.toSpliced(last + 1, 0, job)];
}

/** A release that is in flight survives the erasure of its delayed record. */
function released(model: Model, { serial }: Order, offset: number, index: number): Model[] {
  const job = jobOf(model, serial);
  if (job?.stage !== "delayed") return [];
  return [withJob(model, { ...job, stage: "appended", offset, index, gone: undefined })];
}

/** A redrive can copy a job's letter. Its call may take effect in the model before that, or after it. */
function copied(
  model: Model,
  { serial }: Order,
  group: Group,
  letter: number,
): Model[] | undefined {
  const job = jobOf(model, serial);
  if (job === undefined) return undefined;
  const { state, place, isDiscarded, letter: copiedLetter } = job.in[group];
  if (state === "dead" ? isDiscarded : place === undefined) return undefined;
  return [withJob(model, withProgress(job, group, { letter, copiedLetter, isLetterGone: false }))];
}

function died(model: Model, { serial }: Order, group: Group, letter: number): Model[] {
  const job = jobOf(model, serial);
  if (job?.in[group].state !== "rejected") return [];
  return [withJob(model, withProgress(job, group, { state: "dead", letter, isLetterGone: false }))];
}

function withoutRecords(
  model: Model,
  place: number | "delayed",
  has: (offset: number) => boolean,
  gone: Job["gone"],
): Model {
  const isHere = (job: Job): boolean =>
    place === (job.stage === "appended" ? job.partition : "delayed");
  const after = model.map((job): Job => {
    if (!isHere(job) || !has(job.offset)) return job;
    if (gone === "erased") return { ...job, gone };
    return job.isBelowLowest ? job : { ...job, gone: job.gone ?? gone, isBelowLowest: true };
  });
  return place === "delayed" ? after : obscured(after, place);
}

/** A group that skips a missing record loses the outcomes up to the end of the gap. */
export function obscured(model: Model, partition: number): Model {
  const isHere = (job: Job): boolean => job.stage === "appended" && job.partition === partition;
  const missing = model.filter((job) => isHere(job) && job.gone !== undefined);
  const last = Math.max(...missing.map(({ offset }) => offset));
  return GROUPS.reduce((jobs, group) => {
    const isSkipped = ({ in: { [group]: progress } }: Job): boolean =>
      progress.letter === undefined && !["finished", "cancelled"].includes(progress.state);
    // A missing record has no key, so a group that looks for the records of a key cannot tell if it had finished it.
    if (group === "none" && !missing.some(isSkipped)) return jobs;
    return jobs.map((job) => (isHere(job) && job.offset <= last ? obscure(job, group) : job));
  }, model);
}

/** The server cannot tell whose letter is missing. */
function withoutLetters(model: Model, group: Group, has: (offset?: number) => boolean): Model {
  return model.map((job) => {
    const isLetterGone = has(job.in[group].letter);
    const { oldLetters = [] } = job.in[group];
    const change = {
      ...(isLetterGone && { isLetterGone }),
      ...(oldLetters.some(has) && { oldLetters: oldLetters.filter((each) => !has(each)) }),
    };
    return obscure(Object.keys(change).length > 0 ? withProgress(job, group, change) : job, group);
  });
}

function obscure(job: Job, group: Group): Job {
  return job.in[group].isObscured ? job : withProgress(job, group, { isObscured: true });
}
