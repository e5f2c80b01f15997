/** Decides whether a group has ended a job, so that its id can start a new one. */
import { hasFinished, isRedriving } from "#groups/consumers/core";
import type { Group } from "#groups/consumers/core";
import { failureOf } from "#server/service";
import type { ActiveGroups } from "../active-groups.ts";
import { lettersOf } from "../progress.ts";
import { includes } from "./job-lookup.ts";
import type { LetterIndex, LetterIndexes } from "./letter-index.ts";

export class JobEnds {
  readonly #groups: ActiveGroups;
  readonly #indexes: LetterIndexes;
  readonly #loads = new Map<LetterIndex, Promise<void>>();

  constructor(groups: ActiveGroups, indexes: LetterIndexes) {
    this.#groups = groups;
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
    const log = lettersOf(this.#groups.deps.topics, group);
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
      .extend(index, end, this.#groups.cache, { subject })
      .finally(() => this.#loads.delete(index));
    // Not every caller waits.
    load.catch(failureOf);
    this.#loads.set(index, load);
    return load;
  }
}
