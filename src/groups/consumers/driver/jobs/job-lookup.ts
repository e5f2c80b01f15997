/**
 * Derives the state of jobs from the committed state of their group.
 *
 * A `JobView` is synchronous, so it sees a consistent snapshot. If it lacks a record or a part of the dead-letter
 * index, it returns a `Read`. The caller runs the read to load the missing data, and then repeats the lookup.
 */
import type { JobReport } from "#base";
import { abortError } from "#base";
import {
  indexAt,
  isPostponed,
  laneKeyOf,
  lowestOf,
  NO_KEY,
  settledOf,
} from "#groups/consumers/core";
import type { Group, Lane, Ranges, Source } from "#groups/consumers/core";
import type { ConsumerKey, PartitionReader, ReadCaller } from "#server/service";
import type { ActiveGroups } from "../active-groups.ts";
import { failureOfLetter } from "../dead-letter.ts";
import * as limits from "../limits.ts";
import { lettersOf } from "../progress.ts";
import type { LetterIndex, LetterIndexes } from "./letter-index.ts";
import { readChunk } from "./read-chunk.ts";

export interface JobCaller extends ReadCaller {
  /** Whether the caller may see the errors of dead letters. */
  readonly mayReadLetters: () => boolean;
}

/** A job's record, or one of its dead letters. */
interface Tracked {
  readonly log: PartitionReader;
  readonly offset: number;
  /** A receipt proves that the offset had a record, rather than a transaction marker or an aborted record. */
  readonly hasReceipt?: boolean;
  /** The parts of the record that lookups need, or "gone" if it no longer exists. Undefined until it has been read. */
  content?:
    | "gone"
    | { readonly keyHash: number; readonly attempts: number; readonly error: string }
    | undefined;
  /**
   * The dead-letter topic's end offset at the time when a lookup first found this record finished. Any dead letter for
   * the record is below this offset, so lookups can stop reading there even if the topic keeps growing.
   */
  lettersEnd?: number | undefined;
}

export interface Job extends Tracked {
  /**
   * The group epoch and the dead-letter topic id at the last lookup. If either changes, the cached `letter` and
   * `lettersEnd` are stale and are cleared.
   */
  basis?: string;
  isPassed?: boolean;
  letter?: Tracked | undefined;
}

export interface Finding extends Omit<JobReport, "partition" | "offset" | "receipt"> {
  /** Set only if the job is unfinished. Cheaply checks whether the job may have ended since this lookup. */
  readonly mayHaveEnded?: () => boolean;
}

export type Read = () => Promise<void>;

const UNKNOWN: Finding = { state: "unknown" };
const FINISHED: Finding = { state: "finished" };

export class JobView {
  readonly #groups: ActiveGroups;
  readonly #indexes: LetterIndexes;
  readonly #key: ConsumerKey;
  readonly #caller: JobCaller;
  readonly #group: Group | undefined;
  readonly #letters: PartitionReader | undefined;
  readonly #basis: string;
  readonly #lowest = new Map<Source, number>();

  constructor(groups: ActiveGroups, indexes: LetterIndexes, key: ConsumerKey, caller: JobCaller) {
    this.#groups = groups;
    this.#indexes = indexes;
    this.#key = key;
    this.#caller = caller;
    this.#group = groups.find(key.group, key.topic);
    this.#letters = this.#group && lettersOf(groups.deps.topics, this.#group);
    this.#basis = `${this.#group?.epoch} ${this.#letters?.topicId}`;
  }

  look(job: Job | "lost"): Finding | Read {
    if (job === "lost") return UNKNOWN;
    const { log, offset } = job;
    if (offset >= log.highWatermark) return UNKNOWN;
    const source = this.#group?.partitions[log.partition];
    if (source === undefined) return this.#beforeFirstPoll(job);
    if (job.basis !== this.#basis) {
      job.basis = this.#basis;
      job.letter = job.lettersEnd = undefined;
    }
    const unfinished = this.#unlessPassed(source, job);
    if (unfinished !== undefined) return unfinished;
    // Drop the cached content, because compaction may have removed the record since an earlier lookup read it.
    if (!job.isPassed && log.isCompacted === true) job.content = undefined;
    job.isPassed = true;
    if (offset >= source.outcomes.deadBelow) return this.#withoutLetter(source, job);
    if (this.#letters === undefined) return UNKNOWN;
    const index = this.#indexes.of(source.group, this.#letters);
    const behind = this.#unlessIndexed(index, job);
    if (behind !== undefined) return behind;
    const found = index.find(log.partition, offset);
    if (found === "unknown") return UNKNOWN;
    if (found === "none") return this.#withoutLetter(source, job);
    if (job.letter?.offset !== found) job.letter = { log: index.log, offset: found };
    return this.#findingOfLetter(source.group, index, job.letter);
  }

  /**
   * Returns the state of a job whose group does not exist yet, or does not read the job's partition yet. This happens
   * if the job is appended before a worker polls.
   */
  #beforeFirstPoll({ log, offset }: Job): Finding {
    if (offset < log.lowestOffset) return UNKNOWN;
    const { group, topic } = this.#key;
    const mayHaveEnded = (): boolean =>
      this.#groups.find(group, topic)?.partitions[log.partition] !== undefined;
    return { state: "waiting", mayHaveEnded };
  }

  /**
   * Returns the state of a record that the group has not finished, or a read that is needed to determine it. Returns
   * undefined if the group is done with the record, whether it succeeded, was skipped or became a dead letter.
   */
  #unlessPassed(source: Source, record: Tracked): Finding | Read | undefined {
    const { log, offset, content } = record;
    const { group, lanes } = source;
    const isGone = (): boolean => offset < log.lowestOffset || log.isErased(offset);
    if (offset >= source.cursor) {
      if (isGone()) return UNKNOWN;
      return { state: "waiting", mayHaveEnded: () => source.cursor > offset || group.isDeleted };
    }
    if (offset < this.#lowestOf(source)) return undefined;
    let key = laneKeyOf(group, offset, NO_KEY);
    if (group.order === "key" && !lanes.has(key)) {
      if (content === undefined) return this.#readOf(record);
      if (content === "gone") return UNKNOWN;
      key = laneKeyOf(group, offset, content.keyHash);
    }
    const mayHaveEnded = (): boolean => (lanes.get(key)?.from ?? Infinity) > offset;
    if (mayHaveEnded()) return undefined;
    const lane = lanes.get(key) as Lane;
    const isLeased = offset < (lane.lease?.to ?? 0);
    if (!isLeased && isGone()) return UNKNOWN;
    if (lane.from < offset) {
      return isLeased
        ? { state: "active", attempts: 1, mayHaveEnded }
        : { state: "waiting", mayHaveEnded };
    }
    const showsError =
      !log.isErased(offset) && (source !== group.dead || this.#caller.mayReadLetters());
    return { ...findingOfHead(lane, isLeased), error: showsError ? lane.error : "", mayHaveEnded };
  }

  #withoutLetter({ outcomes }: Source, record: Tracked): Finding | Read {
    const { log, offset, content } = record;
    if (offset < outcomes.unknownBelow) return UNKNOWN;
    // The offset may be a gap left by compaction or an aborted transaction. Groups pass gaps without counting them as
    // skipped. If the partition can have gaps, check that the record exists before reporting it as finished.
    const mayBeHidden = log.hasHiddenOffsets === true && record.hasReceipt !== true;
    if (log.isCompacted !== true && !mayBeHidden) return FINISHED;
    if (content === undefined) return this.#readOf(record);
    return content === "gone" ? UNKNOWN : FINISHED;
  }

  #findingOfLetter(group: Group, index: LetterIndex, letter: Tracked): Finding | Read {
    const { dead, choice } = group;
    const { log, offset, content } = letter;
    if (offset < log.lowestOffset || log.isErased(offset) || content === "gone") return UNKNOWN;
    if (content === undefined) return this.#readOf(letter);
    const isSettled = dead.redriveTopicId === log.topicId && includes(settledOf(group), offset);
    if (!isSettled || includes(dead.outcomes.discarded, offset)) {
      const error = this.#caller.mayReadLetters() ? content.error : "";
      return { state: "dead", attempts: content.attempts, error };
    }
    const isInRedrive = choice === undefined || includes(choice.redriven, offset);
    const open =
      (isInRedrive ? this.#unlessPassed(dead, letter) : undefined) ??
      this.#unlessIndexed(index, letter);
    if (open !== undefined) return open;
    // The redriven job may have failed again and produced a newer dead letter. If dead letters after this offset were
    // deleted or erased, the newer one could be among them, so report the outcome as unknown.
    const mayHaveDied = offset < index.completeFrom && offset < dead.outcomes.deadBelow;
    return mayHaveDied ? UNKNOWN : this.#withoutLetter(dead, letter);
  }

  /**
   * Checks whether the dead-letter index extends far enough to contain this record's dead letter, if there is one.
   * Returns undefined if it does, and otherwise a `Read` that extends the index.
   */
  #unlessIndexed(index: LetterIndex, record: Tracked): Read | undefined {
    const end = (record.lettersEnd ??= index.log.highWatermark);
    if (index.end >= end) return undefined;
    return async () => {
      while (index.end < end) {
        if (this.#caller.signal?.aborted === true) throw abortError(this.#caller.signal);
        await index.readMore(this.#groups.cache, this.#caller.subject);
        this.#indexes.trim(index);
      }
    };
  }

  #readOf(record: Tracked): Read {
    return async () => {
      const { log, offset } = record;
      const options = { readBytes: limits.headReadBytes, subject: this.#caller.subject };
      const chunk = await readChunk(this.#groups.cache, log, offset, options);
      const found = chunk?.recordAt(offset);
      if (chunk === undefined || (found?.kind !== "record" && found?.kind !== "unfit")) {
        record.content = "gone";
        return;
      }
      const keyHash = chunk.keys[indexAt(chunk, offset)] as number;
      record.content = { keyHash, ...failureOfLetter(found.record.headers) };
    };
  }

  #lowestOf(source: Source): number {
    const lowest = this.#lowest.get(source) ?? lowestOf(source);
    this.#lowest.set(source, lowest);
    return lowest;
  }
}

function findingOfHead(lane: Lane, isLeased: boolean): Finding {
  const attempts = lane.failures + lane.expiries;
  if (isLeased) return { state: "active", attempts: attempts + 1 };
  // The job stays active until its dead letter is written, which is imminent.
  if (lane.isDoomed) return { state: "active", attempts };
  const state = attempts === 0 || isPostponed(lane) ? "waiting" : "retrying";
  return { state, attempts, nextAttemptAtMs: lane.notBeforeMs };
}

function includes(ranges: Ranges, offset: number): boolean {
  return ranges.some(({ from, to }) => from <= offset && offset < to);
}
