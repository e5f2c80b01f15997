/** Follows a job from its record to its latest dead letter, to decide whether one group has ended it. */
import { isRedriving } from "#groups/consumers/core";
import type { Dispatcher, Group } from "#groups/consumers/core";
import { failureOf } from "#server/service";
import { lettersOf } from "../dead-topics.ts";
import type { LetterIndex, LetterIndexes } from "../jobs/letter-index.ts";
import type { Dependencies } from "../options.ts";
import type { RecordCache } from "../record-cache.ts";
import { standingOf, standingOfLetter } from "./standing.ts";
import type { Results, Stored } from "./standing.ts";

/**
 * The first three are unfinished. `dead` means that the job can be redriven, and `unsure` that it is either `dead` or
 * `ended`, which only further dead letters can tell.
 */
export type GroupEnding = "queued" | "leased" | "redriven" | "dead" | "ended" | "unsure";

/** The part of `ActiveGroups` that is needed here. */
interface Groups {
  readonly core: Dispatcher;
  readonly deps: Dependencies;
  readonly cache: RecordCache;
  readonly waitingResults: Results;
  readonly dying: ReadonlySet<Group>;
  peek(group: Group): { readonly workers: ReadonlyMap<string, number> } | undefined;
  pollCountOf(group: Group): number;
}

interface Host {
  readonly groups: Groups;
  whenCommitted<T>(read: () => T): Promise<T>;
}

export class GroupEndings {
  readonly #host: Host;
  readonly #indexes: LetterIndexes;
  readonly #loads = new Map<LetterIndex, Promise<void>>();

  constructor(host: Host, indexes: LetterIndexes) {
    this.#host = host;
    this.#indexes = indexes;
  }

  /** During a redrive, this can return a promise: ask again once it has resolved. It rejects if a read fails. */
  of(group: Group, record: Stored, keyHash: number): GroupEnding | Promise<void> {
    const { deps, waitingResults, dying } = this.#host.groups;
    const { log, offset } = record;
    const { dead } = group;
    const source = group.partitions[log.partition];
    if (source === undefined) return offset < log.lowestOffset ? "ended" : "queued";
    const standing = standingOf(source, record, keyHash, waitingResults);
    if (standing === "queued" || standing === "leased") return standing;
    if (standing !== "passed" || offset >= source.outcomes.deadBelow) return "ended";
    const letters = lettersOf(deps.topics, group);
    if (letters === undefined) return "ended";
    const index = this.#indexes.of(group, letters);
    const redrivenEnd = Math.min(dead.redriveTo, letters.stableOffset);
    if (index.end < redrivenEnd && letters.topicId === dead.redriveTopicId && isRedriving(group)) {
      return this.#loads.get(index) ?? this.#load(index, redrivenEnd, group.owner);
    }
    const letter = index.find(log.partition, offset);
    const found =
      typeof letter === "number"
        ? standingOfLetter(group, { log: letters, offset: letter }, keyHash, waitingResults)
        : "passed";
    if (found === "queued" || found === "leased") return "redriven";
    if (found === "dead") return found;
    const mayHaveDied =
      found === "passed" && (index.end < letters.stableOffset || dying.has(group));
    return mayHaveDied ? "unsure" : "ended";
  }

  /**
   * Indexes the dead letters of all jobs that the topic's groups have ended so far. Resolves with false if the indexes
   * do not fit into memory together.
   */
  async readLetters(topic: string): Promise<boolean> {
    const { core, cache, deps } = this.#host.groups;
    const wanted = await this.#host.whenCommitted(() =>
      [...core.reading(topic)].flatMap((group) => {
        const log = lettersOf(deps.topics, group);
        return log === undefined ? [] : { group, log, end: log.stableOffset };
      }),
    );
    for (const { group, log, end } of wanted) {
      const index = this.#indexes.of(group, log);
      await this.#indexes.extend(index, end, cache, { subject: group.owner });
    }
    return wanted.every(({ group, log, end }) => this.#indexes.of(group, log).end >= end);
  }

  isIdle(group: Group): boolean {
    const { groups } = this.#host;
    const workers = groups.peek(group)?.workers.size ?? 0;
    return group.isPaused || group.leaseCount + groups.pollCountOf(group) + workers === 0;
  }

  #load(index: LetterIndex, end: number, subject: string): Promise<void> {
    const load = this.#indexes
      .extend(index, end, this.#host.groups.cache, { subject })
      .finally(() => this.#loads.delete(index));
    // Not every caller waits.
    load.catch(failureOf);
    this.#loads.set(index, load);
    return load;
  }
}
