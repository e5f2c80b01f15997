/**
 * Derives the state of jobs from the committed state of their group.
 *
 * A `JobView` is synchronous, so it sees a consistent snapshot. If it lacks a record or a part of the dead-letter
 * index, it returns a `Read`. The caller runs the read to load the missing data, and then repeats the lookup.
 */
import type { JobReport, JobState, LeasedRecord } from "#base";
import { ProglogError } from "#base";
import { headStateOf, indexAt, isCancelledIn, lowestOf, NO_KEY } from "#groups/consumers/core";
import type { Group, Lane, Source } from "#groups/consumers/core";
import type { ConsumerKey, PartitionReader, ReadCaller } from "#server/service";
import type { ActiveGroups } from "../active-groups.ts";
import { failureOfLetter } from "../dead-letter.ts";
import { lettersOf } from "../dead-topics.ts";
import { laneOf, standingOf, standingOfLetter } from "../job-ids/standing.ts";
import * as limits from "../limits.ts";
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
  /** The hash of the key, if the job's row has told it. Unlike `content`, it outlasts the record. */
  readonly keyHash?: number | undefined;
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

export interface Finding extends Pick<
  JobReport,
  "state" | "attempts" | "error" | "nextAttemptAtMs" | "progress"
> {
  /** Where an unfinished job is queued: at its record, or at its redriven letter. */
  readonly place?: { readonly source: Source; readonly offset: number; readonly lane?: Lane };
  /** The letter of a dead job. */
  readonly letter?: { readonly offset: number; readonly keyHash: number };
  /** Set only if the job is unfinished. Cheaply checks whether the job may have ended since this lookup. */
  readonly mayHaveEnded?: () => boolean;
}

export type Read = () => Promise<void>;

const UNKNOWN: Finding = { state: "unknown" };
const CANCELLED: Finding = { state: "cancelled" };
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
  /** Whether to read unfinished records, so that a transaction's gap is not taken for a job. */
  readonly #checksGaps: boolean;

  constructor(
    groups: ActiveGroups,
    indexes: LetterIndexes,
    key: ConsumerKey,
    caller: JobCaller,
    { checksGaps = false }: { readonly checksGaps?: boolean } = {},
  ) {
    this.#checksGaps = checksGaps;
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
    if (source === undefined) return this.#ifPresent(job, this.#beforeFirstPoll(job));
    if (job.basis !== this.#basis) {
      job.basis = this.#basis;
      job.letter = job.lettersEnd = undefined;
    }
    const unfinished = this.#unlessPassed(source, job);
    if (unfinished !== undefined) return this.#ifPresent(job, unfinished);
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
    if (job.letter?.offset !== found) {
      job.letter = { log: index.log, offset: found, keyHash: job.keyHash };
    }
    return this.#findingOfLetter(source.group, index, job.letter);
  }

  /** Like `look`, for a record that has been read. Returns undefined if the group has passed it. */
  lookIfOpen(job: Job): Finding | undefined {
    const source = this.#group?.partitions[job.log.partition];
    const found =
      source === undefined ? this.#beforeFirstPoll(job) : this.#unlessPassed(source, job);
    return typeof found === "function" ? undefined : found;
  }

  /**
   * The state of the job whose dead letter has been read, if it is dead or being redriven. That needs no index, because
   * a job gets a newer letter only after its redrive has ended.
   */
  lookAtLetter(letter: Tracked): Finding | undefined {
    const group = this.#group;
    if (group === undefined || this.#letters?.topicId !== letter.log.topicId) return undefined;
    const found = this.#unlessRedriven(group, letter);
    return typeof found === "function" ? undefined : found;
  }

  /** Returns `found`, unless the job is queued at an offset that has no record. */
  #ifPresent(job: Job, found: Finding | Read): Finding | Read {
    const { log, offset, content } = job;
    if (typeof found === "function" || offset >= log.stableOffset) return found;
    if (found.state !== "waiting" && found.state !== "retrying") return found;
    const mayBeHidden = this.#checksGaps && log.hasHiddenOffsets === true;
    if (log.isCompacted !== true && !mayBeHidden) return found;
    if (content === undefined) return this.#readOf(job);
    return content === "gone" ? UNKNOWN : found;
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
    const isCancelled = (): boolean => source.cancelled?.has(offset) === true;
    let keyHash = typeof content === "object" ? content.keyHash : record.keyHash;
    if (keyHash === undefined && this.#needsKey(source, offset) && !isCancelled()) {
      return content === undefined ? this.#readOf(record) : UNKNOWN;
    }
    keyHash ??= NO_KEY;
    const standing = standingOf(source, record, keyHash, this.#groups.waitingResults);
    if (standing === "passed") return undefined;
    if (standing === "cancelled") return CANCELLED;
    if (standing === "lost") return UNKNOWN;
    if (offset >= source.cursor) {
      const mayHaveEnded = (): boolean =>
        source.cursor > offset || group.isDeleted || isCancelled();
      return { state: "waiting", place: { source, offset }, mayHaveEnded };
    }
    const lane = laneOf(source, offset, keyHash) as Lane;
    const mayHaveEnded = (): boolean =>
      (lanes.get(lane.key)?.from ?? Infinity) > offset ||
      isCancelled() ||
      isCancelledIn(lane, offset);
    const isLeased = standing === "leased";
    const place = { source, offset, lane };
    const progress = log.isErased(offset) ? "" : (lane.progress?.get(offset) ?? "");
    if (lane.from < offset) {
      return isLeased
        ? { state: "active", attempts: 1, progress, mayHaveEnded }
        : { state: "waiting", place, mayHaveEnded };
    }
    const showsError =
      !log.isErased(offset) && (source !== group.dead || this.#caller.mayReadLetters());
    const error = showsError ? lane.error : "";
    return { ...findingOfHead(lane, isLeased), error, progress, place, mayHaveEnded };
  }

  /** Whether only the record's key can tell if it is in a lane. */
  #needsKey(source: Source, offset: number): boolean {
    if (source.group.order !== "key" || offset >= source.cursor) return false;
    return offset >= this.#lowestOf(source) && laneOf(source, offset, NO_KEY) === undefined;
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

  /** Returns undefined if the letter was redriven, and the group has passed it. */
  #unlessRedriven(group: Group, letter: Tracked): Finding | Read | undefined {
    const { log, offset, content } = letter;
    const isGone = offset < log.lowestOffset || log.isErased(offset) || content === "gone";
    if (!isGone && content === undefined) return this.#readOf(letter);
    const keyHash = (typeof content === "object" ? content.keyHash : letter.keyHash) ?? NO_KEY;
    const standing = standingOfLetter(group, letter, keyHash, this.#groups.waitingResults);
    if (standing === "leased") return this.#unlessPassed(group.dead, letter);
    if (isGone || typeof content !== "object" || standing === "lost") return UNKNOWN;
    if (standing === "queued") return this.#unlessPassed(group.dead, letter);
    if (standing === "passed") return undefined;
    if (standing === "cancelled") return CANCELLED;
    const error = this.#caller.mayReadLetters() ? content.error : "";
    return { state: "dead", attempts: content.attempts, error, letter: { offset, keyHash } };
  }

  #findingOfLetter(group: Group, index: LetterIndex, letter: Tracked): Finding | Read {
    const { dead } = group;
    const { offset } = letter;
    const open = this.#unlessRedriven(group, letter) ?? this.#unlessIndexed(index, letter);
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
    return () => this.#indexes.extend(index, end, this.#groups.cache, this.#caller);
  }

  #readOf(record: Tracked): Read {
    return async () => {
      const { log, offset } = record;
      const options = { readBytes: limits.headReadBytes, sender: this.#caller };
      const chunk = await readChunk(this.#groups.cache, log, offset, options);
      const found = chunk?.recordAt(offset);
      if (chunk === undefined || (found?.kind !== "record" && found?.kind !== "unfit")) {
        record.content = "gone";
        return;
      }
      const keyHash = chunk.keys[indexAt(chunk, offset)] as number;
      record.content = contentOf(found.record, keyHash);
    };
  }

  #lowestOf(source: Source): number {
    const lowest = this.#lowest.get(source) ?? lowestOf(source);
    this.#lowest.set(source, lowest);
    return lowest;
  }
}

function stateOfHead(lane: Lane): JobState {
  const state = headStateOf(lane);
  return state === "delayed" ? "waiting" : state;
}

export function findingOfHead(lane: Lane, isLeased: boolean): Finding {
  const state = stateOfHead(lane);
  const attempts = lane.failures + lane.expiries + (isLeased ? 1 : 0);
  // A postponed job that is due is queued like any other. Clients tell the two kinds apart by this time.
  const isQueued = headStateOf(lane) === "waiting";
  if (state === "active" || isQueued) return { state, attempts, nextAttemptAtMs: 0 };
  // After an expired lease or a manual retry, the next attempt has no time of its own, and is due now.
  const dueAtMs = state === "retrying" ? lane.source.group.context.wallMs : 0;
  return { state, attempts, nextAttemptAtMs: lane.notBeforeMs || dueAtMs };
}

export function contentOf({ headers }: LeasedRecord, keyHash: number): Tracked["content"] {
  return { keyHash, ...failureOfLetter(headers) };
}

export function keepsChanging(): ProglogError {
  return new ProglogError("UNAVAILABLE", "the state of the job keeps changing: try again");
}
