/** Decides whether all groups of a topic have ended a job. */
import type { Dispatcher, Group } from "#groups/consumers/core";
import type { PartitionReader } from "#server/service";
import type { PendingLog } from "../delays/pending-log.ts";
import type { Dependencies } from "../options.ts";
import type { RecordCache } from "../record-cache.ts";
import type { GroupEnding, GroupEndings } from "./group-endings.ts";
import { UNPLACED } from "./job-row.ts";
import type { Whereabouts } from "./job-row.ts";

/** What job ids need to know about consumer groups and their records. */
export interface JobProgress {
  readonly ends: Pick<GroupEndings, "of" | "readLetters" | "isIdle">;
  readonly cache: RecordCache;
}

export interface EndingsHost {
  readonly deps: Dependencies;
  readonly groups: Dispatcher;
  readonly progress: JobProgress;
}

/** The row of a job that is `gone` must be removed. For `dead`, `unsure` and promises, see `GroupEndings`. */
export type Ending = "unfinished" | "dead" | "ended" | "unsure" | "gone" | Promise<void>;

/** A worker group or a Kafka group, in relation to one job. */
export interface Reader {
  readonly name: string;
  readonly isKafka: boolean;
  readonly hasEnded: boolean;
  /** Whether the group is paused, or has no consumers. */
  readonly isIdle: boolean;
}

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
    let ending: Ending | undefined;
    for (const group of groups.reading(this.#topic)) {
      if (group.topicId !== log.topicId) continue;
      const found = progress.ends.of(group, { log, offset }, keyHash);
      if (typeof found !== "string") return found;
      if (isUnfinished(found)) return "unfinished";
      if (ending === undefined || ending === "ended" || found === "dead") ending = found;
    }
    if (offset < log.lowestOffset) return ending ?? "ended";
    if (deps.kafkaGroups.behind(log, offset + 1) !== undefined) return "unfinished";
    if (ending !== undefined) return ending;
    return deps.kafkaGroups.behind(log, Infinity) === undefined ? "unfinished" : "ended";
  }

  /** The ending in each worker group. Empty unless the job's record has been appended. */
  byGroup(job: Whereabouts): { group: Group; ending: GroupEnding | Promise<void> }[] {
    const { stage, partition, offset, keyHash } = job;
    if (stage !== "appended" || offset === UNPLACED || this.isGone(job)) return [];
    const { groups, progress } = this.#host;
    const log = this.logOf(partition) as PartitionReader;
    return [...groups.reading(this.#topic)]
      .filter(({ topicId }) => topicId === log.topicId)
      .map((group) => ({ group, ending: progress.ends.of(group, { log, offset }, keyHash) }));
  }

  /** The groups that `of` asks about an appended job, except those whose dead letters must be read first. */
  readersOf(job: Whereabouts): Reader[] {
    const { deps, progress } = this.#host;
    const readers: Reader[] = [];
    for (const { group, ending } of this.byGroup(job)) {
      if (typeof ending !== "string") continue;
      const isIdle = progress.ends.isIdle(group);
      readers.push({ name: group.name, isKafka: false, hasEnded: !isUnfinished(ending), isIdle });
    }
    const log = job.stage === "appended" ? this.logOf(job.partition) : undefined;
    if (log === undefined || job.offset < log.lowestOffset) return readers;
    for (const { name, offset, hasMembers } of deps.kafkaGroups.committedIn?.(log) ?? []) {
      readers.push({ name, isKafka: true, hasEnded: offset > job.offset, isIdle: !hasMembers });
    }
    return readers;
  }

  /** See `GroupEndings.readLetters`. */
  readLetters(): Promise<boolean> {
    return this.#host.progress.ends.readLetters(this.#topic);
  }
}

function isUnfinished(ending: GroupEnding): ending is "queued" | "leased" | "redriven" {
  return ending === "queued" || ending === "leased" || ending === "redriven";
}
