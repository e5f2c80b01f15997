/**
 * Proposes the removals that enforce age and size limits, and ensures that none deletes an unfinished record of a topic
 * with `retention.unfinished=keep`. The total size limit must also keep the dead letters of such a topic.
 *
 * A retention pass plans its removals from an estimate of the consumer groups' progress, which can be stale by the time
 * planning ends. So each removal is checked against the committed progress, in the same turn in which it is proposed.
 * If the progress is unavailable, nothing is removed from these topics.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { isDerivedName, keepsUnfinished, ProglogError } from "#base";
import type { GroupProgress, Observer, ProgressLookup, RetentionGuard } from "#base";
import { encodeRemovals, keepsLetters } from "#storage/log";
import type { FinishedOffsets, Log, Partition, Removal } from "#storage/log";
import * as logLimits from "../../../storage/log/limits.ts";
import type { Appends } from "../appends/appends.ts";
import type { LossLog } from "./loss-log.ts";

export interface GuardedRemovalsDeps {
  readonly log: Log;
  readonly appends: Pick<Appends, "isLeading" | "propose">;
  readonly guard: () => RetentionGuard | undefined;
  readonly losses: Pick<LossLog, "prepare">;
  readonly observer: Observer;
}

/**
 * A partition with unfinished records, and the progress of its slowest consumer group. `group` is empty if the topic
 * has no consumer group.
 */
export interface Backlog extends GroupProgress {
  readonly partition: Partition;
  /** Set if the records are dead letters that only the total size limit must keep. */
  readonly isOfLetters?: boolean;
}

/** The limit that a removal enforces: one of the topic's own, or the total size limit. */
export type Limit = "topic" | "total";

/** The consumer groups' progress in topics with `retention.unfinished=keep`, at the start of a retention pass. */
export interface Survey {
  readonly hasTopics: boolean;
  readonly finished: FinishedOffsets;
  readonly backlogs: readonly Backlog[];
}

const NO_GROUP: GroupProgress = { group: "", offset: 0 };

export class GuardedRemovals {
  readonly #deps: GuardedRemovalsDeps;

  constructor(deps: GuardedRemovalsDeps) {
    this.#deps = deps;
  }

  async survey(): Promise<Survey> {
    const finished = new Map<Partition, number>();
    const backlogs: Backlog[] = [];
    let hasTopics = false;
    let progressOf: ProgressLookup | undefined;
    let looks = 0;
    topics: for (const topic of this.#deps.log.committedTopics.table.all) {
      if (!keepsUnfinished(topic.settings)) continue;
      hasTopics = true;
      for (const partition of topic.partitions) {
        const { lowestOffset, nextOffset } = partition;
        if (lowestOffset === nextOffset) continue;
        if (++looks % logLimits.looksPerTurn === 0) await nextTurn();
        progressOf ??= await this.#estimate();
        if (progressOf === undefined) break topics;
        const { group, offset } = slowestOf(progressOf, partition);
        if (offset > lowestOffset) finished.set(partition, Math.min(offset, nextOffset));
        if (offset < nextOffset) backlogs.push({ partition, group, offset });
      }
    }
    return { hasTopics, finished, backlogs };
  }

  /** Extends the result of `survey` for the total size limit. `backlogs` has only the unhandled dead letters. */
  async surveyLetters(surveyed: FinishedOffsets): Promise<Omit<Survey, "hasTopics">> {
    const { table } = this.#deps.log.committedTopics;
    const finished = new Map(surveyed);
    const backlogs: Backlog[] = [];
    const partitions: Partition[] = [];
    let looks = 0;
    for (const topic of table.all) {
      if (!isDerivedName(topic.name)) continue;
      if (++looks % logLimits.looksPerTurn === 0) await nextTurn();
      const [first] = topic.partitions;
      if (first === undefined || !keepsLetters(first, table)) continue;
      finished.delete(first);
      if (first.lowestOffset < first.nextOffset) partitions.push(first);
    }
    const progressOf = partitions.length === 0 ? undefined : await this.#estimate();
    if (progressOf === undefined) return { finished, backlogs };
    for (const partition of partitions) {
      if (++looks % logLimits.looksPerTurn === 0) await nextTurn();
      const { group, offset } = lettersOf(progressOf, partition);
      finished.set(partition, this.#deletableEnd(progressOf, partition, "total"));
      if (offset < partition.nextOffset) {
        backlogs.push({ partition, group, offset, isOfLetters: true });
      }
    }
    return { finished, backlogs };
  }

  async #estimate(): Promise<ProgressLookup | undefined> {
    return this.#guard?.estimate().catch((error: unknown) => this.#report(error));
  }

  /** Proposes at most `REMOVALS_MAX` removals. Resolves with the removals that were committed. */
  async propose(removals: readonly Removal[], limit: Limit): Promise<readonly Removal[]> {
    const kept = new Map<Removal, Partition>();
    for (const removal of removals) {
      const partition = this.#keeping(removal, limit);
      if (partition !== undefined) kept.set(removal, partition);
    }
    const others = removals.filter((removal) => !kept.has(removal));
    if (others.length > 0) await this.#proposeUnguarded(others, limit);
    return kept.size === 0 ? others : [...others, ...(await this.#proposeFinished(kept, limit))];
  }

  async #proposeUnguarded(removals: readonly Removal[], limit: Limit): Promise<void> {
    const { appends, losses } = this.#deps;
    const verify = (): void => this.#checkUnkept(removals, limit);
    const logLosses = losses.prepare(removals);
    await appends.propose({ kind: "removal", payload: encodeRemovals(removals), verify }, {});
    logLosses();
  }

  async #proposeFinished(
    planned: ReadonlyMap<Removal, Partition>,
    limit: Limit,
  ): Promise<readonly Removal[]> {
    const topics = new Set(Array.from(planned.values(), ({ topic }) => topic.name));
    let committed: readonly Removal[] = [];
    const propose = async (progressOf: ProgressLookup): Promise<void> => {
      const removals: Removal[] = [];
      for (const [removal, partition] of planned) {
        const end = this.#deletableEnd(progressOf, partition, limit);
        if (removal.offset <= end) removals.push(removal);
      }
      if (removals.length === 0) return;
      // If only the source has the setting, other groups that read the dead-letter topic can lose records.
      const unkept = removals.filter((removal) => this.#keeping(removal, "topic") === undefined);
      const logLosses = this.#deps.losses.prepare(unkept);
      const verify = (): void => this.#checkUnkept(unkept, "topic");
      const payload = encodeRemovals(removals);
      await this.#deps.appends.propose({ kind: "removal", payload, verify }, {});
      logLosses();
      committed = removals;
    };
    await this.#guard?.removing(topics, propose).catch((error: unknown) => this.#report(error));
    return committed;
  }

  #checkUnkept(removals: readonly Removal[], limit: Limit): void {
    if (removals.every((removal) => this.#keeping(removal, limit) === undefined)) return;
    const message =
      "retention.unfinished=keep was set on a topic while its records were waiting to be deleted";
    throw new ProglogError("UNAVAILABLE", message, { notAppended: true });
  }

  /** The offset below which the limit may delete the partition's records. */
  #deletableEnd(progressOf: ProgressLookup, partition: Partition, limit: Limit): number {
    const { topic, nextOffset } = partition;
    return Math.min(
      keepsUnfinished(topic.settings) ? slowestOf(progressOf, partition).offset : nextOffset,
      this.#keepsLetters(partition, limit) ? lettersOf(progressOf, partition).offset : nextOffset,
    );
  }

  #keepsLetters(partition: Partition, limit: Limit): boolean {
    return limit === "total" && keepsLetters(partition, this.#deps.log.topics);
  }

  /**
   * Returns the removal's partition if `retention.unfinished=keep` protects it from the limit, even if that setting
   * is not committed yet. Otherwise returns undefined.
   */
  #keeping(removal: Removal, limit: Limit): Partition | undefined {
    const partition = this.#deps.log.topics.partition(removal);
    if (partition === undefined || keepsUnfinished(partition.topic.settings)) return partition;
    return this.#keepsLetters(partition, limit) ? partition : undefined;
  }

  /**
   * The source of the consumer groups' progress. Undefined on a follower, and while the topic table is damaged, because
   * the topics that store group state may then be missing.
   */
  get #guard(): RetentionGuard | undefined {
    const { log, appends, guard } = this.#deps;
    const { table, lacksEntries } = log.committedTopics;
    return appends.isLeading && !table.isIncomplete && !lacksEntries ? guard() : undefined;
  }

  /** Only logs the error, because a problem with the groups must not stop retention in other topics. */
  #report(error: unknown): undefined {
    if (!(error instanceof ProglogError)) throw error;
    const reason = `retention is temporarily suspended for topics with retention.unfinished=keep: ${error.message}`;
    this.#deps.observer.log("warn", "replica.retention-failed", { code: error.code, reason });
    return undefined;
  }
}

/** The first unhandled dead letter. If the group was deleted, all letters count, because a new one can redrive them. */
function lettersOf(progressOf: ProgressLookup, { topic, partition }: Partition): GroupProgress {
  for (const { group, lettersFrom } of progressOf(topic, partition)) {
    if (lettersFrom !== undefined) return { group, offset: lettersFrom };
  }
  return NO_GROUP;
}

function slowestOf(
  progressOf: ProgressLookup,
  { topic, partition, nextOffset }: Partition,
): GroupProgress {
  let slowest: GroupProgress | undefined;
  for (const each of progressOf(topic, partition)) {
    // A Kafka client can commit an offset beyond the end of the partition. Its group may then restart from the
    // beginning, so treat all records as unfinished.
    if (each.offset > nextOffset && each.offset < Infinity) return { group: each.group, offset: 0 };
    if (slowest === undefined || each.offset < slowest.offset) slowest = each;
  }
  return slowest ?? NO_GROUP;
}
