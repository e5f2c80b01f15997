/** Decides whether a job has ended, so that its id can start a new one. */
import { hasFinished, includes, isRedriving } from "#groups/consumers/core";
import type { Dispatcher, Group } from "#groups/consumers/core";
import { failureOf } from "#server/service";
import type { PartitionReader } from "#server/service";
import { lettersOf } from "../dead-topics.ts";
import type { PendingLog } from "../delays/pending-log.ts";
import type { LetterIndex, LetterIndexes } from "../jobs/letter-index.ts";
import { readChunk } from "../jobs/read-chunk.ts";
import * as limits from "../limits.ts";
import type { Dependencies } from "../options.ts";
import type { RecordCache } from "../record-cache.ts";
import { UNPLACED } from "./job-row.ts";
import type { Whereabouts } from "./job-row.ts";

/** What job ids need to know about consumer groups and their records. */
export interface JobProgress {
  /** A promise means that dead letters must be read first. Ask again when it has resolved. */
  hasEnded(
    group: Group,
    partition: number,
    offset: number,
    keyHash: number,
  ): boolean | Promise<void>;
  /** Reads a committed record, to see whether compaction has removed it. */
  exists(log: PartitionReader, offset: number, subject: string): Promise<boolean>;
}

export interface EndingsHost {
  readonly deps: Dependencies;
  readonly groups: Dispatcher;
  readonly progress: JobProgress;
}

/** The row of a job that is `gone` must be removed. A promise is that of `JobProgress.hasEnded`. */
export type Ending = "unfinished" | "ended" | "gone" | Promise<void>;

/** Decides for all groups of a topic. */
export class JobEndings {
  readonly #host: EndingsHost;
  readonly #topic: string;
  readonly #records: PendingLog;
  readonly #logs: (PartitionReader | undefined)[] = [];

  constructor(host: EndingsHost, topic: string, records: PendingLog) {
    this.#host = host;
    this.#topic = topic;
    this.#records = records;
  }

  logOf(partition: number): PartitionReader | undefined {
    const { topics } = this.#host.deps;
    return (this.#logs[partition] ??= topics.partition({ topic: this.#topic, partition }));
  }

  isGone({ stage, partition, offset, atMs }: Whereabouts): boolean {
    if (offset === UNPLACED) return false;
    if (stage === "cancelled") return this.#records.reader.isErased(offset);
    if (stage === "appended") return this.logOf(partition)?.isErased(offset) ?? true;
    // The log eventually forgets an erasure. The floor then still shows that the record is not pending.
    return this.#records.reader.isErased(offset) || atMs < this.#records.table.floor.atMs;
  }

  of(job: Whereabouts): Ending {
    const { stage, partition, offset, keyHash } = job;
    if (this.isGone(job)) return "gone";
    if (stage === "cancelled") return "ended";
    if (stage === "delayed" || offset === UNPLACED) return "unfinished";
    const { deps, groups, progress } = this.#host;
    const log = this.logOf(partition) as PartitionReader;
    const isDeleted = offset < log.lowestOffset;
    let hasGroups = false;
    for (const group of groups.reading(this.#topic)) {
      if (group.topicId !== log.topicId) continue;
      hasGroups = true;
      // A redriven job runs from its dead letter, which can outlive the record.
      if (isDeleted && !hasPassed(group, partition, offset, keyHash)) continue;
      const ended = progress.hasEnded(group, partition, offset, keyHash);
      if (ended === false) return "unfinished";
      if (ended !== true) return ended;
    }
    if (isDeleted) return "ended";
    if (deps.kafkaGroups.behind(log, offset + 1) !== undefined) return "unfinished";
    hasGroups ||= deps.kafkaGroups.behind(log, Infinity) !== undefined;
    return hasGroups ? "ended" : "unfinished";
  }
}

function hasPassed(group: Group, partition: number, offset: number, keyHash: number): boolean {
  return hasFinished(group.partitions[partition], { from: offset, to: offset + 1 }, keyHash);
}

/** The part of `ActiveGroups` that is needed to read dead letters. */
interface LettersHost {
  readonly deps: Dependencies;
  readonly cache: RecordCache;
}

/** Decides for one group. */
export class GroupEndings {
  readonly #host: LettersHost;
  readonly #indexes: LetterIndexes;
  readonly #loads = new Map<LetterIndex, Promise<void>>();

  constructor(host: LettersHost, indexes: LetterIndexes) {
    this.#host = host;
    this.#indexes = indexes;
  }

  /**
   * Whether the job is finished, cancelled, or dead and not being redriven. During a redrive, this can return a promise
   * instead: ask again once it has resolved. It rejects if the dead letters cannot be read.
   */
  hasEnded(group: Group, partition: number, offset: number, hash: number): boolean | Promise<void> {
    const { partitions, dead, choice } = group;
    const source = partitions[partition];
    if (!source || !hasFinished(source, { from: offset, to: offset + 1 }, hash)) return false;
    if (offset >= source.outcomes.deadBelow || !isRedriving(group)) return true;
    const log = lettersOf(this.#host.deps.topics, group);
    if (log?.topicId !== dead.redriveTopicId) return true;
    const index = this.#indexes.of(group, log);
    const end = Math.min(dead.redriveTo, log.stableOffset);
    if (index.end < end) return this.#loads.get(index) ?? this.#load(index, end, group.owner);
    const letter = index.find(partition, offset);
    if (typeof letter !== "number" || letter >= end) return true;
    if (letter < log.lowestOffset || log.isErased(letter)) return true;
    if (choice !== undefined && !includes(choice.redriven, letter)) return true;
    return hasFinished(dead, { from: letter, to: letter + 1 }, hash);
  }

  #load(index: LetterIndex, end: number, subject: string): Promise<void> {
    const load = this.#indexes
      .extend(index, end, this.#host.cache, { subject })
      .finally(() => this.#loads.delete(index));
    // Not every caller waits.
    load.catch(failureOf);
    this.#loads.set(index, load);
    return load;
  }
}

export function jobProgressOf(
  { cache }: { readonly cache: RecordCache },
  hasEnded: JobProgress["hasEnded"],
): JobProgress {
  return {
    hasEnded,
    async exists(log, offset, subject) {
      const chunk = await readChunk(cache, log, offset, {
        readBytes: limits.headReadBytes,
        sender: subject,
      });
      const kind = chunk?.recordAt(offset).kind;
      return kind === "record" || kind === "unfit";
    },
  };
}
