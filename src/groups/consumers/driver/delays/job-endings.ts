/** Decides whether a job has ended for all groups of its topic. */
import { hasFinished } from "#groups/consumers/core";
import type { Dispatcher, Group } from "#groups/consumers/core";
import type { PartitionReader } from "#server/service";
import { readChunk } from "../jobs/read-chunk.ts";
import * as limits from "../limits.ts";
import type { Dependencies } from "../options.ts";
import type { RecordCache } from "../record-cache.ts";
import { UNPLACED } from "./job-row.ts";
import type { Whereabouts } from "./job-row.ts";
import type { PendingLog } from "./pending-log.ts";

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

export function jobProgressOf(
  { cache }: { readonly cache: RecordCache },
  hasEnded: JobProgress["hasEnded"],
): JobProgress {
  return {
    hasEnded,
    async exists(log, offset, subject) {
      const chunk = await readChunk(cache, log, offset, {
        readBytes: limits.headReadBytes,
        subject,
      });
      const kind = chunk?.recordAt(offset).kind;
      return kind === "record" || kind === "unfit";
    },
  };
}
