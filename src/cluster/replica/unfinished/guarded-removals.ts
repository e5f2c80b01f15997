/**
 * Proposes the removals that enforce age and size limits, and ensures that none deletes a record that a group holds
 * (see `UnfinishedPolicy`). The total size limit must also keep unhandled dead letters.
 *
 * A retention pass plans its removals from an estimate of the consumer groups' progress, which can be stale by the time
 * planning ends. So each removal is checked against the committed progress, in the same turn in which it is proposed.
 * If the progress is unavailable, nothing is removed from the topics that wait for groups.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { DEFAULT_TOPIC_ID, isDeadName, keepsUnfinished, ProglogError } from "#base";
import type {
  GroupKinds,
  GroupProgress,
  Observer,
  ProgressLookup,
  RetentionGuard,
  TopicState,
} from "#base";
import { awaitedGroups, encodeRemovals, keptLetters, topicWithId } from "#storage/log";
import type { FinishedOffsets, Log, LogStart, Partition, Removal } from "#storage/log";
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

/** The consumer groups' progress in the topics that wait for them, at the start of a retention pass. */
export interface Survey {
  /** Whether a topic has `retention.unfinished=keep`. */
  readonly hasKeptTopics: boolean;
  readonly finished: FinishedOffsets;
  readonly backlogs: readonly Backlog[];
}

const KINDS: readonly GroupKinds[] = ["workers", "all"];
const KEEPS_ALL: GroupProgress = { group: "", offset: 0 };
const KEEPS_NOTHING: GroupProgress = { group: "", offset: Infinity };

export class GuardedRemovals {
  readonly #deps: GuardedRemovalsDeps;

  constructor(deps: GuardedRemovalsDeps) {
    this.#deps = deps;
  }

  async survey(): Promise<Survey> {
    const { committedTopics } = this.#deps.log;
    const finished = new Map<Partition, number>();
    const backlogs: Backlog[] = [];
    const estimates = new Map<GroupKinds, ProgressLookup | undefined>();
    let hasKeptTopics = false;
    let looks = 0;
    for (const topic of committedTopics.table.all) {
      const kinds = awaitedGroups(topic, committedTopics);
      if (kinds === undefined) continue;
      hasKeptTopics ||= kinds === "all";
      for (const partition of topic.partitions) {
        const { lowestOffset, nextOffset } = partition;
        if (lowestOffset === nextOffset) continue;
        if (++looks % logLimits.looksPerTurn === 0) await nextTurn();
        if (!estimates.has(kinds)) estimates.set(kinds, await this.#estimate(kinds));
        const progressOf = estimates.get(kinds);
        if (progressOf === undefined) break;
        const { group, offset } = slowestOf(progressOf, partition);
        if (offset > lowestOffset) finished.set(partition, offset);
        if (offset < nextOffset) backlogs.push({ partition, group, offset });
      }
    }
    return { hasKeptTopics, finished, backlogs };
  }

  /** Extends the result of `survey` for the total size limit. `backlogs` has only the unhandled dead letters. */
  async surveyLetters(surveyed: FinishedOffsets): Promise<Omit<Survey, "hasKeptTopics">> {
    const { committedTopics } = this.#deps.log;
    const { table } = committedTopics;
    const finished = new Map(surveyed);
    const backlogs: Backlog[] = [];
    const partitions: Partition[] = [];
    let looks = 0;
    for (const topic of table.all) {
      if (!isDeadName(topic.name)) continue;
      if (++looks % logLimits.looksPerTurn === 0) await nextTurn();
      const [first] = topic.partitions;
      if (first === undefined || keptLetters(first, table) === undefined) continue;
      finished.delete(first);
      if (first.lowestOffset < first.nextOffset) partitions.push(first);
    }
    const progressOf = partitions.length === 0 ? undefined : await this.#estimate("workers");
    if (progressOf === undefined) return { finished, backlogs };
    for (const partition of partitions) {
      if (++looks % logLimits.looksPerTurn === 0) await nextTurn();
      const { group, offset } = this.#lettersOf(progressOf, partition);
      const waits = awaitedGroups(partition.topic, committedTopics) !== undefined;
      finished.set(partition, Math.min(offset, waits ? (surveyed.get(partition) ?? 0) : Infinity));
      if (offset < partition.nextOffset) {
        backlogs.push({ partition, group, offset, isOfLetters: true });
      }
    }
    return { finished, backlogs };
  }

  async #estimate(kinds: GroupKinds): Promise<ProgressLookup | undefined> {
    return this.#guard?.estimate(kinds).catch((error: unknown) => this.#report(error));
  }

  /** Proposes at most `REMOVALS_MAX` removals. Resolves with the removals that were committed. */
  async propose(removals: readonly Removal[], limit: Limit): Promise<readonly Removal[]> {
    let committed: readonly Removal[] = [];
    for (const kinds of [undefined, ...KINDS]) {
      const part = removals.filter((removal) => this.#awaitedBy(removal, limit) === kinds);
      if (part.length === 0) continue;
      const done = await (kinds === undefined
        ? this.#commit(part, limit, undefined)
        : this.#commitFinished(part, limit, kinds));
      committed = committed.concat(done);
    }
    return committed;
  }

  /**
   * Advances the log start, which deletes records of the `default` topic, as far as that topic's worker groups allow.
   * Resolves with the progress of the group that keeps the log start from reaching the planned offset, if any.
   */
  async advanceStart(plan: () => LogStart): Promise<GroupProgress | undefined> {
    const { log, appends, losses } = this.#deps;
    const topic = topicWithId(log.topics, DEFAULT_TOPIC_ID) as TopicState;
    let holder: GroupProgress | undefined;
    const advance = async (slowest: GroupProgress): Promise<void> => {
      let logLosses: (() => void) | undefined;
      const planFinished = (): LogStart => {
        const present = log.control.logStart;
        let start = plan();
        if (start.offset > Math.max(slowest.offset, present.offset)) {
          holder = slowest;
          start = log.retention.logStartAt(Math.max(slowest.offset, present.offset));
        }
        if (start.offset === present.offset && start.index === present.index) return present;
        logLosses = losses.prepare([{ topicId: topic.id, partition: 0, offset: start.offset }]);
        return start;
      };
      if (planFinished() === log.control.logStart) return;
      await appends.propose({ kind: "logStart", plan: planFinished }, {});
      logLosses?.();
    };
    if (this.#awaitedIn(topic) === undefined) {
      await advance(KEEPS_NOTHING);
      return undefined;
    }
    const partition = { topic, partition: 0, nextOffset: Infinity };
    const isDone = await this.#removing("workers", new Set([topic.name]), (progressOf) =>
      advance(slowestOf(progressOf, partition)),
    );
    // Segments whose records are already deleted can go even if the groups are unknown.
    if (!isDone) await advance(KEEPS_ALL);
    return holder;
  }

  async #commitFinished(
    planned: readonly Removal[],
    limit: Limit,
    kinds: GroupKinds,
  ): Promise<readonly Removal[]> {
    const { log } = this.#deps;
    const topics = new Set(planned.flatMap((each) => log.topics.withId(each.topicId)?.name ?? []));
    let committed: readonly Removal[] = [];
    await this.#removing(kinds, topics, async (progressOf) => {
      const removals = planned.filter((removal) => {
        const partition = log.topics.partition(removal);
        if (partition === undefined || this.#awaitedBy(removal, limit) !== kinds) return false;
        return removal.offset <= this.#deletableEnd(progressOf, partition, limit);
      });
      if (removals.length > 0) committed = await this.#commit(removals, limit, kinds);
    });
    return committed;
  }

  /** `checked` are the groups whose progress the removals were checked against. */
  async #commit(
    removals: readonly Removal[],
    limit: Limit,
    checked: GroupKinds | undefined,
  ): Promise<readonly Removal[]> {
    const { appends, losses } = this.#deps;
    const verify = (): void => {
      const isCovered = (removal: Removal): boolean =>
        [checked, undefined].includes(this.#awaitedBy(removal, limit));
      if (removals.every(isCovered)) return;
      const message =
        "a topic began to keep unfinished records while its records were waiting to be deleted";
      throw new ProglogError("UNAVAILABLE", message, { notAppended: true });
    };
    const logLosses = losses.prepare(removals);
    await appends.propose({ kind: "removal", payload: encodeRemovals(removals), verify }, {});
    logLosses();
    return removals;
  }

  /** Resolves with false if the groups are unknown, or if `propose` fails. */
  async #removing(...call: Parameters<RetentionGuard["removing"]>): Promise<boolean> {
    const guard = this.#guard;
    try {
      await guard?.removing(...call);
      return guard !== undefined;
    } catch (error) {
      this.#report(error);
      return false;
    }
  }

  /** The offset below which the limit may delete the partition's records. */
  #deletableEnd(progressOf: ProgressLookup, partition: Partition, limit: Limit): number {
    const waits = this.#awaitedIn(partition.topic) !== undefined;
    return Math.min(
      waits ? slowestOf(progressOf, partition).offset : Infinity,
      limit === "total" ? this.#lettersOf(progressOf, partition).offset : Infinity,
    );
  }

  /** The first dead letter that the total size limit must keep. */
  #lettersOf(progressOf: ProgressLookup, partition: Partition): GroupProgress {
    const kept = keptLetters(partition, this.#deps.log.topics);
    if (kept === undefined) return KEEPS_NOTHING;
    for (const { group, lettersFrom } of progressOf(partition.topic, partition.partition)) {
      if (lettersFrom !== undefined) return { group, offset: lettersFrom };
    }
    return kept === "always" ? KEEPS_ALL : KEEPS_NOTHING;
  }

  /** The groups whose progress the removal depends on. */
  #awaitedBy(removal: Removal, limit: Limit): GroupKinds | undefined {
    const { topics } = this.#deps.log;
    const partition = topics.partition(removal);
    if (partition === undefined) return undefined;
    const hasLetters = limit === "total" && keptLetters(partition, topics) !== undefined;
    return this.#awaitedIn(partition.topic) ?? (hasLetters ? "workers" : undefined);
  }

  /** Includes uncommitted changes, because a new leader may not know yet that they are committed. */
  #awaitedIn(topic: TopicState): GroupKinds | undefined {
    const { topics: table, committedTopics } = this.#deps.log;
    return awaitedGroups(topic, { table, lacksEntries: committedTopics.lacksEntries });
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
    const reason = `retention is temporarily suspended for topics that keep unfinished records: ${error.message}`;
    this.#deps.observer.log("warn", "replica.retention-failed", { code: error.code, reason });
    return undefined;
  }
}

/** The progress of the slowest group that the topic waits for. */
function slowestOf(
  progressOf: ProgressLookup,
  { topic, partition, nextOffset }: { topic: TopicState; partition: number; nextOffset: number },
): GroupProgress {
  const waitsForAll = keepsUnfinished(topic.settings);
  let slowest: GroupProgress | undefined;
  for (const each of progressOf(topic, partition)) {
    if (each.isKafka === true && !waitsForAll) continue;
    // A Kafka client can commit an offset beyond the end of the partition. Its group may then restart from the
    // beginning, so treat all records as unfinished.
    if (each.offset > nextOffset && each.offset < Infinity) return { group: each.group, offset: 0 };
    if (slowest === undefined || each.offset < slowest.offset) slowest = each;
  }
  return slowest ?? (waitsForAll ? KEEPS_ALL : KEEPS_NOTHING);
}
