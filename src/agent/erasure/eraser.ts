/**
 * The erasures of operators, on the leader. The log only knows ranges of offsets, so servers of 0.3.0,
 * backups and restores apply an erasure by key like any other.
 *
 *     search.ts, sought.ts   the offsets of a key, of its dead letters, and of errors that may quote it
 *     tombstones.ts          what keeps former values from coming back
 *
 * Each step can be repeated, so the same command completes an erasure that a failure has interrupted.
 */
import {
  CONSUMERS_TOPIC,
  DEFAULT_TOPIC_ID,
  delayedTopicOf,
  hasCompactPolicy,
  isInternalName,
  isInternalTopic,
  limitError,
  ProglogError,
  Semaphore,
  sourcesOf,
  within,
} from "#base";
import type { Clock, TopicPartition } from "#base";
import { isUnreadable } from "#storage/compression";
import type { Consumers } from "#groups/consumers/driver";
import { Erasures, findPartition, isErasable, topicWithId } from "#storage/log";
import type { Erasure, OffsetRange, Partition } from "#storage/log";
import type { ControlResponse } from "#api/methods";
import { failureOf } from "#server/service";
import { Batches } from "./batches.ts";
import * as limits from "./limits.ts";
import { RangeShares } from "./range-shares.ts";
import type { Administers } from "./range-shares.ts";
import { Search } from "./search.ts";
import type { SearchDeps } from "./search.ts";
import type { Sought } from "./sought.ts";
import { appendTombstones, Tombstones } from "./tombstones.ts";

export type ErasedConsumers = Pick<Consumers, "rewrite" | "settle">;

export interface EraserDeps extends Omit<SearchDeps, "signal" | "errorless"> {
  readonly clock: Clock;
  /** Whether topics can have different administrators, who must leave ranges of erased records to each other. */
  readonly hasShares: boolean;
  readonly consumers: ErasedConsumers;
}

/** A search for the errors of consumers that has not begun. Further erasures share it. */
interface ErrorSearch {
  archiveFromIndex: number | undefined;
  readonly problems: Promise<readonly string[]>;
}

export class Eraser {
  readonly #deps: EraserDeps & SearchDeps;
  readonly #closing = new AbortController();
  readonly #shares = new RangeShares();
  /** By topic. Erasures of different topics do not wait for each other. */
  readonly #turns = new Map<string, { readonly turn: Semaphore; count: number }>();
  readonly #running = new Set<Promise<unknown>>();
  /** By the topic of the erased records. */
  readonly #errorSearches = new Map<string, ErrorSearch>();

  constructor(deps: EraserDeps) {
    this.#deps = { ...deps, signal: this.#closing.signal, errorless: new Erasures() };
    deps.calls.handle("findRemoved", (payload) => this.#track(Search.answer(this.#deps, payload)));
  }

  /** Erases the records in a range. Rejects like `Replica.eraseRecords`. */
  async eraseRange(
    of: TopicPartition,
    range: OffsetRange,
    administers?: Administers,
  ): Promise<ControlResponse<"EraseRecords">> {
    const { replica } = this.#deps;
    const partition = replica.topicTable.named(of.topic)?.partitions[of.partition];
    this.#checkShare(partition?.topicId ?? DEFAULT_TOPIC_ID, 1, administers);
    const incomplete: string[] = [];
    const tables = { tombstones: 0, mayRevive: false };
    if (partition !== undefined && hasCompactPolicy(partition.topic.settings)) {
      // Otherwise, each of two erasures could rely on the record that the other one erases.
      await this.#inTurn(of.topic, () =>
        replica.eraser.eraseRecords(of, range, async () => {
          tables.tombstones = await this.#preventRevival(partition, range, incomplete);
        }),
      );
    } else {
      await replica.eraser.eraseRecords(of, range, async () => {
        tables.mayRevive = await this.#hasKeyAfterOthers(of, range);
      });
    }
    const { tombstones, mayRevive } = tables;
    const errors = this.#eraseErrors(of.topic, undefined);
    incomplete.push(...((await within(this.#deps.clock, limits.errorsWaitMsMax, errors)) ?? []));
    return {
      ...(tombstones > 0 && { tombstones }),
      ...(mayRevive && { mayRevive }),
      ...(incomplete.length > 0 && { incomplete }),
    };
  }

  /** Resolves with the number of tombstones. Content must go even if they fail, so that is only a problem. */
  async #preventRevival(
    partition: Partition,
    range: OffsetRange,
    problems: string[],
  ): Promise<number> {
    const tombstones = new Tombstones(this.#deps, partition, range);
    const whyNot = async (work: Promise<void>): Promise<string> => {
      try {
        await work;
        return tombstones.pendingKeys === 0 ? "" : "an open transaction has a record of the key";
      } catch (error) {
        if (!(error instanceof ProglogError)) throw error;
        return error.message;
      }
    };
    const append = async (): Promise<string> => {
      const reason = unread || (await whyNot(this.#track(tombstones.append())));
      if (reason !== "") this.#deps.observer.log("warn", "erasure.incomplete", { topic, reason });
      return reason;
    };
    const topic = partition.topic.name;
    const unread = await whyNot(tombstones.readKeys());
    const reason =
      (await within(this.#deps.clock, limits.tombstonesWaitMsMax, append())) ??
      "the leader is still reading the topic, and appends it afterwards";
    if (reason !== "")
      problems.push(`A former value may be current again, for lack of a tombstone (${reason}).`);
    return tombstones.count;
  }

  /** Whether a record of the range has a key, and others are before it. Reading those would take too long. */
  async #hasKeyAfterOthers(of: TopicPartition, range: OffsetRange): Promise<boolean> {
    const { replica, signal } = this.#deps;
    const records = replica.partitions.find(of);
    if (range.from <= records.lowestOffset) return false;
    const batches = new Batches(replica, signal);
    const keyed: number[] = [];
    for await (const batch of batches.read(records, range, "uncommitted", () => undefined)) {
      if (!isErasable(batch)) continue;
      const visited = batches.visit(batch, ({ offset, keyStart }) => {
        if (keyStart >= 0 && offset >= range.from && offset < range.to) keyed[0] = offset;
      });
      await visited.catch((error: unknown) => {
        if (!isUnreadable(error)) throw error;
      });
      if (keyed.length > 0) return true;
    }
    return false;
  }

  /** Erases all records of a key in a topic, and their dead letters. */
  eraseKey(
    topic: string,
    key: Uint8Array,
    administers?: Administers,
  ): Promise<ControlResponse<"EraseKey">> {
    return this.#inTurn(topic, async () => {
      const { replica } = this.#deps;
      await replica.readBarrier(this.#closing.signal);
      const { topicId } = findPartition(replica.topicTable, { topic, partition: 0 });
      const search = new Search(this.#deps, this.#soughtFor(topic, topicId, key));
      const delayed = await this.#eraseDelayed(topic, topicId, key, administers);
      await search.searchReadable();
      await search.searchRemoved(topicId);
      replica.eraser.checkRoom(search.found.count);
      this.#checkShare(topicId, search.found.count, administers);
      const tombstones = await this.#announce(topicId, key, search.readable.all);
      await search.searchReadable();
      const counts = { records: delayed - tombstones, deadLetters: 0, removedRecords: 0 };
      const { problems } = search;
      const erase = async ({ found, readable }: Search): Promise<void> => {
        await replica.eraser.eraseAll(found.all);
        for (const { from, to } of found.all) counts.removedRecords += to - from;
        for (const { topicId: id, from, to } of readable.all) {
          counts[id === topicId || id === this.#delayedIdOf(topicId) ? "records" : "deadLetters"] +=
            to - from;
          counts.removedRecords -= to - from;
        }
      };
      await erase(search);
      try {
        // A consumer may have copied a record just before its erasure.
        for (let searches = 1; ; searches++) {
          for (const problem of await this.#settleConsumers()) problems.add(problem);
          const sought = this.#soughtFor(topic, topicId, key);
          const letters = new Search(this.#deps, sought);
          await letters.searchReadable(
            sought.topicIds.slice(1).filter((id) => id !== this.#delayedIdOf(topicId)),
          );
          await erase(letters);
          if (letters.found.count === 0) break;
          if (searches < limits.letterSearchesMax) continue;
          problems.add("Consumers keep writing dead letters with this key.");
          break;
        }
      } catch (error) {
        if (!(error instanceof ProglogError)) throw error;
        problems.add(`The newest dead letters were not searched (${error.message}).`);
      }
      for (const problem of await this.#eraseErrors(topic, topicId)) problems.add(problem);
      return { ...counts, records: Math.max(0, counts.records), incomplete: [...problems] };
    });
  }

  /**
   * Erases the stored copies of delayed records, and resolves with their number. This comes first, so that the
   * search of the topic finds those that were released meanwhile. A schedule then has a new copy too.
   */
  async #eraseDelayed(
    topic: string,
    topicId: number,
    key: Uint8Array,
    administers: Administers | undefined,
  ): Promise<number> {
    const { replica, consumers } = this.#deps;
    const delayedId = this.#delayedIdOf(topicId);
    if (delayedId === undefined) return 0;
    const search = new Search(this.#deps, this.#soughtFor(topic, topicId, key));
    for (let searches = 0, count = 0; searches <= limits.letterSearchesMax; searches++) {
      await search.searchReadable([delayedId]);
      const { all } = search.found;
      const total = all.reduce((sum, { from, to }) => sum + to - from, 0);
      if (total === count) return count;
      replica.eraser.checkRoom(all.length);
      this.#checkShare(topicId, all.length, administers);
      await replica.eraser.eraseAll(all);
      // After a failure, the leader has dropped what it had decided.
      await consumers.settle().catch(failureOf);
      count = total;
    }
    const message = `clients keep delaying records with this key in "${topic}": stop them, and repeat the erasure`;
    throw new ProglogError("UNAVAILABLE", message);
  }

  #delayedIdOf(topicId: number): number | undefined {
    const stored = this.#deps.replica.topicTable.named(delayedTopicOf(topicId));
    return stored !== undefined && isInternalTopic(stored) ? stored.id : undefined;
  }

  /** Ends the searches. Resolves when none of them reads the log any more. */
  async close(): Promise<void> {
    this.#closing.abort(new ProglogError("UNAVAILABLE", "the server is stopping"));
    await Promise.allSettled(this.#running);
  }

  #checkShare(topicId: number, more: number, administers?: Administers): void {
    const { hasShares, replica } = this.#deps;
    if (hasShares && more > 0) this.#shares.check(replica.topicTable, topicId, more, administers);
  }

  #soughtFor(topic: string, topicId: number, key: Uint8Array): Sought {
    const { topicTable } = this.#deps.replica;
    const topics = { named: (name: string) => topicTable.named(name), listed: topicTable };
    const derived = [...topicTable.all].filter(({ name }) =>
      sourcesOf(name, topics).includes(topic),
    );
    const delayedId = this.#delayedIdOf(topicId);
    return {
      kind: "key",
      delayedId,
      topicIds: [topicId, ...derived.map(({ id }) => id)].concat(delayedId ?? []),
      // With topics that were between them, and are deleted.
      names: [
        topic,
        ...derived.flatMap(({ name }) => {
          const sources = sourcesOf(name, topics);
          return [name, ...sources.slice(0, sources.indexOf(topic))];
        }),
      ],
      key: Buffer.from(key).toString("base64"),
    };
  }

  /**
   * Appends a tombstone to each compacted partition with the key, and resolves with their number. They
   * are erased too, but readers that follow the topic get them first, and so forget the key.
   */
  async #announce(topicId: number, key: Uint8Array, found: readonly Erasure[]): Promise<number> {
    const topic = this.#deps.replica.topicTable.withId(topicId);
    if (topic === undefined || !hasCompactPolicy(topic.settings)) return 0;
    const numbers = new Set(
      found.flatMap((each) => (each.topicId === topicId ? each.partition : [])),
    );
    let count = 0;
    for (const partition of topic.partitions.filter((each) => numbers.has(each.partition))) {
      try {
        await appendTombstones(this.#deps, partition, [{ key }]);
        count += 1;
      } catch (error) {
        // A full disk or a limit of the topic must not prevent the erasure.
        if (!(error instanceof ProglogError) || !error.notAppended) throw error;
      }
    }
    return count;
  }

  /** The id of the topic with the state of consumers; undefined if the cluster never had any. */
  get #stateId(): number | undefined {
    const { topicTable } = this.#deps.replica;
    return isInternalName(CONSUMERS_TOPIC, topicTable)
      ? topicTable.named(CONSUMERS_TOPIC)?.id
      : undefined;
  }

  /** Resolves with the problem, if there is one. */
  async #settleConsumers(): Promise<readonly string[]> {
    try {
      if (this.#stateId !== undefined) await this.#deps.consumers.settle();
      return [];
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      return [`Consumers may still write a dead letter (${error.message}).`];
    }
  }

  /** Erases the stored errors of a topic's erased records and dead letters. Resolves with what it could not do. */
  #eraseErrors(topic: string, archiveFromIndex: number | undefined): Promise<readonly string[]> {
    const stateId = this.#stateId;
    if (stateId === undefined) return Promise.resolve([]);
    const run = async (): Promise<readonly string[]> => {
      // It is registered after this function has begun.
      await Promise.resolve();
      this.#errorSearches.delete(topic);
      await this.#settleConsumers();
      const problems = await this.#eraseErrorsNow(topic, stateId, next.archiveFromIndex).catch(
        (error: unknown) => {
          if (!(error instanceof ProglogError)) throw error;
          return [`The errors that consumers have reported are not erased (${error.message}).`];
        },
      );
      for (const reason of problems)
        this.#deps.observer.log("warn", "erasure.incomplete", { topic, reason });
      return problems;
    };
    const next: ErrorSearch = this.#errorSearches.get(topic) ?? {
      archiveFromIndex,
      // No topic has this name.
      problems: this.#inTurn(`errors of ${topic}`, run),
    };
    this.#errorSearches.set(topic, next);
    next.archiveFromIndex ??= archiveFromIndex;
    return next.problems;
  }

  async #eraseErrorsNow(
    topic: string,
    stateId: number,
    archiveFromIndex: number | undefined,
  ): Promise<string[]> {
    const { replica, consumers } = this.#deps;
    const { topicId } = findPartition(replica.topicTable, { topic, partition: 0 });
    const sourceIds = this.#soughtFor(topic, topicId, new Uint8Array()).topicIds;
    // Only the errors of erased records are sought.
    const mayHaveErrors = ({ topicId: id }: Erasure): boolean =>
      sourceIds.includes(id) || topicWithId(replica.topicTable, id) === undefined;
    if (!replica.topicTable.erasures.all.some(mayHaveErrors)) return [];
    const search = new Search(this.#deps, { kind: "errors", topicIds: [stateId], sourceIds });
    await search.searchReadable();
    await search.searchRemoved(archiveFromIndex);
    // The ranges are those of the state, so that needs room too.
    for (const id of [topicId, stateId]) this.#checkShare(id, search.found.count);
    const end = search.found.all.at(-1)?.to ?? 0;
    const state = replica.topicTable.partition({ topicId: stateId, partition: 0 });
    // A leader of 0.3.0 cannot read a state with an erased record, so these are deleted first. A rewrite
    // that is running may have begun before them.
    for (let rewrites = 0; (state?.lowestOffset ?? end) < end; rewrites++) {
      if (rewrites === 2 || !(await consumers.rewrite()))
        throw new ProglogError("UNAVAILABLE", "the state of consumers cannot be written");
    }
    await replica.eraser.eraseAll(search.found.all);
    return [...search.problems];
  }

  async #inTurn<T>(topic: string, work: () => Promise<T>): Promise<T> {
    const waiting = this.#turns.get(topic) ?? { turn: new Semaphore(1), count: 0 };
    if (waiting.count > limits.waitingErasuresMax) {
      const message = `${limits.waitingErasuresMax} erasures of "${topic}" are waiting: try again later`;
      throw limitError("erasures", message, { notAppended: true });
    }
    this.#turns.set(topic, waiting);
    waiting.count += 1;
    try {
      return await this.#track(waiting.turn.run(work));
    } finally {
      if (--waiting.count === 0) this.#turns.delete(topic);
    }
  }

  async #track<T>(work: Promise<T>): Promise<T> {
    this.#running.add(work);
    try {
      return await work;
    } finally {
      this.#running.delete(work);
    }
  }
}
