/**
 * Runs operators' erasure commands on the leader. An erased record keeps its offset and time, and loses its key, value
 * and headers, on every disk and in the archive. This file finds the ranges of offsets. Both kinds of erasure include
 * the error messages stored by consumers, which may quote a record. Only an erasure by key includes dead letters and
 * delayed records.
 *
 * The log stores only the ranges, never the key. So 0.3.0 servers, backups and restores apply an erasure by key like
 * any other.
 *
 *     search.ts, sought.ts              find the offsets
 *     tombstones.ts                     keeps previous values of a compacted topic from coming back
 *     cluster/replica/range-eraser.ts   appends the entries with the ranges
 *     cluster/replica/forgetter.ts      appends the entries that forget them
 *
 * ## States of a record
 *
 * ```text
 *  readable ──► found ──► hidden ──┬──► gone from this disk    each server for itself
 *     ▲           │                └──► gone from the archive  the leader ──► forgotten
 *     └───────────┘ any failure before the entry with its range is committed
 * ```
 *
 * - _Found_ is only in the memory of one command. No other leader continues that command.
 * - _Hidden_: the entry is committed, and the range is in the table `Erasures` of each replica that has applied it
 *   (`storage/log/topics/erasures.ts`). Reads return the record without its content. The command responds in this
 *   state, and the later states follow from the entry alone.
 * - _Gone from this disk_: the server has read the range, and rewritten each segment that had content (`ErasedSegments`
 *   and `Reclaim` in `storage/log/reclaim`). It rolls the active segment to do so.
 * - _Gone from the archive_: the entry has reached a pack, and its range has reached `head`. The leader has replaced
 *   each pack that had content, and deleted the old one (`storage/archive/writer/cleaner.ts`). That also covers cold
 *   segments. Until then, a restore applies the range from the tail or from `head`.
 * - _Forgotten_: the table is half full, retention or compaction has removed the record's batch, and the
 *   leader has appended an entry that takes the range out of the table. It does not wait for any disk. A
 *   server that still has the batch drops it whole (`storage/log/topics/forgetting.ts`).
 *
 * ## Invariants
 *
 * 1. **No read returns hidden content**, wherever the bytes still are: reads apply the table to what they
 *    get from memory, a segment or a pack. The table keeps a range until its batches are removed, or
 *    the log begins after its entry. By then no read can reach the records.
 * 2. **An erasure makes no other record unreadable.** It cannot be revoked, so the leader first erases each
 *    readable batch in memory (`tryErasure`, `Search`). Otherwise, a compressed batch could turn out
 *    to be impossible to rewrite, and every read of it would fail.
 * 3. **An erasure by key finds removed records too.** Retention and compaction leave them on disks and in
 *    the archive for a time, and a restore to an earlier time would return them. The response names what
 *    could not be searched, in `incomplete`.
 * 4. **A previous value does not become current again.** In a compacted topic, an erased record has no key, so it no
 *    longer replaces the records before it. An erasure by offset therefore first appends a tombstone. An erasure by key
 *    erases all values, oldest first within each partition.
 * 5. **Repeating an interrupted command completes it.** Each search leaves out what is already erased, and none needs
 *    the content of an erased record: a dead letter has the key or the offset of its origin, and an error has the
 *    offset.
 *
 * There is one exception to 4 and 5. Content must be erased even if its tombstone fails, or takes longer than
 * `tombstonesWaitMsMax`. The response of an erasure by offset says so. A repeated command cannot append that tombstone,
 * because the key is erased. An erasure by key leaves no previous value, so it reports nothing.
 *
 * ## A worked failure
 *
 * The compacted topic `users` had the key `ann` at the offsets 10, 42 and 99, and its next offset is 120.
 * Compaction has removed 10, but a segment and a pack still have it. Record 42 has a dead letter.
 *
 * 1. The leader a finds 42, 99 and the dead letter by reading the topics, and 10 among its removed batches.
 * 2. It appends a tombstone at offset 120, which is committed. Then its power fails.
 * 3. The command fails, and b is elected. Tables have dropped `ann`, but nothing is erased, and b does not
 *    know of the command.
 * 4. The operator repeats it. b finds the same records and 120, and appends another tombstone at 121.
 * 5. b appends one entry with five ranges: 10, 42, 99 and 120 to 121 of `users`, and the dead letter's range. It is
 *    committed. b finds no newer dead letters, erases the error of 42, and responds.
 * 6. The follower c begins to rewrite the segment with record 10, and its power fails. On restart, it deletes the
 *    partial file, and computes the table from the log. So 10 stays hidden. c reads the ranges again, finds the
 *    content, and rewrites the segment.
 * 7. Archive maintenance runs every 10 minutes. It gets the entry into a pack, and then replaces the packs that have
 *    the content.
 *
 * ## After a crash
 *
 * An erasure by key commits the first five of these steps in order, and an erasure by offset commits steps 2, 3 and 5.
 * If the leader fails between them, what is committed stays, and the operator must repeat the command.
 *
 * 1. The ranges of delayed records. These will not be delivered, and the topic itself is unchanged.
 * 2. The tombstones. The key counts as deleted, but the content of its records can be read.
 * 3. The ranges of the records, and for an erasure by key also the ranges of their dead letters. An entry has at most
 *    10,000 ranges (`REMOVALS_MAX`), so with more, only the first may be hidden. Errors can still quote them.
 * 4. The ranges of dead letters that consumers have written meanwhile.
 * 5. The consumer state, rewritten without the errors, and then the ranges of the records with those errors. Between
 *    the two, the errors are deleted but still on disk, where the next search finds them. An erasure by offset responds
 *    after `errorsWaitMsMax` even if this step is still running. A crash then leaves the errors until the next erasure
 *    in that topic, which finds them unless their ranges are forgotten.
 *
 * The remaining steps need no command, because a committed entry is on a majority and reaches the others.
 *
 * 6. A server renames a rewritten segment over the old one. No file records which ranges are done, so each start reads
 *    all of them again, and the spans of forgotten ones, and rewrites the segments that still have content. So does a
 *    repair or a sparse snapshot, whose source may not have rewritten its own segment yet.
 * 7. The leader rewrites packs. The range stays in `head` until no listed pack has content, so the next
 *    leader continues from there. `cleaner.ts` lists the individual steps.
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
  shutdownError,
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
  /** Whether topics can have different administrators, so that each is limited to a share of the erased ranges. */
  readonly hasShares: boolean;
  readonly consumers: ErasedConsumers;
}

/**
 * A queued search for the error messages stored by consumers. It covers all records that are erased by the time it
 * starts, so further erasures in the topic share it instead of queuing their own.
 */
interface ErrorSearch {
  archiveFromIndex: number | undefined;
  readonly problems: Promise<readonly string[]>;
}

/** Carries out the commands `EraseRecords` and `EraseKey`, and handles search requests from the leader. */
export class Eraser {
  readonly #deps: EraserDeps & SearchDeps;
  readonly #closing = new AbortController();
  readonly #shares = new RangeShares();
  /** One lock per topic, so that erasures in different topics do not wait for each other. */
  readonly #locks = new Map<string, { readonly lock: Semaphore; count: number }>();
  /** The work that `close` waits for, because it reads the log. */
  readonly #running = new Set<Promise<unknown>>();
  /** The queued searches, keyed by the topic of the erased records. */
  readonly #errorSearches = new Map<string, ErrorSearch>();

  constructor(deps: EraserDeps) {
    this.#deps = { ...deps, signal: this.#closing.signal, errorless: new Erasures() };
    deps.calls.handle("findRemoved", (payload) => this.#track(Search.respond(this.#deps, payload)));
  }

  /** Erases the records in a range. Rejects like `RangeEraser.eraseRecords`. */
  async eraseRange(
    of: TopicPartition,
    range: OffsetRange,
    administers?: Administers,
  ): Promise<ControlResponse<"EraseRecords">> {
    const { replica } = this.#deps;
    const partition = replica.topicTable.named(of.topic)?.partitions[of.partition];
    await replica.forgetter.ensureCapacity(() =>
      this.#checkShare(partition?.topicId ?? DEFAULT_TOPIC_ID, 1, administers),
    );
    const incomplete: string[] = [];
    const revival = { tombstones: 0, mayRevive: false };
    if (partition !== undefined && hasCompactPolicy(partition.topic.settings)) {
      // Without the lock, two erasures could erase the last two values of a key. Each would decide about its tombstone
      // as if the other value stayed.
      await this.#exclusively(of.topic, () =>
        replica.eraser.eraseRecords(of, range, async () => {
          revival.tombstones = await this.#preventRevival(partition, range, incomplete);
        }),
      );
    } else {
      await replica.eraser.eraseRecords(of, range, async () => {
        revival.mayRevive = await this.#hasKeyAfterOthers(of, range);
      });
    }
    const { tombstones, mayRevive } = revival;
    const errors = this.#eraseErrors(of.topic, undefined);
    incomplete.push(...((await within(this.#deps.clock, limits.errorsWaitMsMax, errors)) ?? []));
    return {
      ...(tombstones > 0 && { tombstones }),
      ...(mayRevive && { mayRevive }),
      ...(incomplete.length > 0 && { incomplete }),
    };
  }

  /**
   * Appends the tombstones of an erasure by offset, and resolves with their number. Content must be erased even if the
   * tombstones fail, so a failure only adds a sentence to `problems`. The keys are read without a timeout, because the
   * erasure destroys them. The tombstones can also be appended after the erasure.
   */
  async #preventRevival(
    partition: Partition,
    range: OffsetRange,
    problems: string[],
  ): Promise<number> {
    const tombstones = new Tombstones(this.#deps, partition, range);
    const whyNot = async (work: Promise<void>): Promise<string> => {
      try {
        await work;
        return tombstones.pendingKeys === 0
          ? ""
          : "an open transaction contains a record with the same key";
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
      "the leader is still reading the topic, and will append the tombstone afterwards";
    if (reason !== "") {
      problems.push(
        `A key may have reverted to an earlier value, because no tombstone was appended (${reason}).`,
      );
    }
    return tombstones.count;
  }

  /**
   * Whether the erasure may revive a key's previous value in a table over an uncompacted topic: a record of the range
   * has a key, and records precede the range. To be certain, the whole topic would have to be read.
   */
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
    return this.#exclusively(topic, async () => {
      const { replica } = this.#deps;
      // A leader that was replaced would miss newer records, and could report that it has found none.
      await replica.readBarrier(this.#closing.signal);
      const { topicId } = findPartition(replica.topicTable, { topic, partition: 0 });
      const search = new Search(this.#deps, this.#soughtFor(topic, topicId, key));
      const delayed = await this.#eraseDelayed(topic, topicId, key, administers);
      await search.searchReadable();
      await search.searchRemoved(topicId);
      // Check capacity before appending the tombstones, so that a rejected erasure does not delete the key from tables.
      await this.#ensureCapacity(topicId, search.found.count, administers);
      const tombstones = await this.#appendKeyTombstones(topicId, key, search.readable.all);
      // Search again to find the tombstones, which contain the key too. They are not counted as records.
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
        // A consumer may have copied a record into a dead letter just before its erasure. When the consumers have
        // settled, that dead letter is committed. It may itself have been dead-lettered, so the search is repeated
        // until it finds nothing.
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
   * Erases the stored copies of delayed records, and resolves with their number. This comes before the search of the
   * topic: in the other order, a record could be released into the topic after that search, and survive the erasure. A
   * schedule stores a new copy with each release, so this searches until it finds no more.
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
      await this.#ensureCapacity(topicId, all.length, administers);
      await replica.eraser.eraseAll(all);
      // Waits for releases that were decided before the erasure. If this fails, the leader has dropped
      // them, so the error does not matter.
      await consumers.settle().catch(failureOf);
      count = total;
    }
    const message = `clients are still scheduling delayed records with this key in "${topic}": stop those clients, then repeat the erasure`;
    throw new ProglogError("UNAVAILABLE", message);
  }

  #delayedIdOf(topicId: number): number | undefined {
    const stored = this.#deps.replica.topicTable.named(delayedTopicOf(topicId));
    return stored !== undefined && isInternalTopic(stored) ? stored.id : undefined;
  }

  /** Cancels the searches. Resolves when none of them reads the log any more. */
  async close(): Promise<void> {
    this.#closing.abort(shutdownError());
    await Promise.allSettled(this.#running);
  }

  /** Rejects with `RESOURCE_EXHAUSTED` unless the log and the share of a topic can take more ranges. */
  #ensureCapacity(topicId: number, more: number, administers?: Administers): Promise<void> {
    const { eraser, forgetter } = this.#deps.replica;
    return forgetter.ensureCapacity(() => {
      eraser.checkCapacity(more);
      this.#checkShare(topicId, more, administers);
    });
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
      // If a dead letter is itself dead-lettered, its origin is the first dead-letter topic, which may have been
      // deleted.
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
   * Appends a tombstone to each compacted partition with the key, and resolves with their number. The tombstones are
   * then erased too, without waiting for readers. A reader at the end of the topic usually receives them before that,
   * and so forgets the key. A later reader gets a record without a key.
   */
  async #appendKeyTombstones(
    topicId: number,
    key: Uint8Array,
    found: readonly Erasure[],
  ): Promise<number> {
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

  /** The id of the consumer state topic; undefined if the cluster has never had consumers. */
  get #stateId(): number | undefined {
    const { topicTable } = this.#deps.replica;
    return isInternalName(CONSUMERS_TOPIC, topicTable)
      ? topicTable.named(CONSUMERS_TOPIC)?.id
      : undefined;
  }

  /** Waits for the consumers to settle. Resolves with a message for the operator if that fails. */
  async #settleConsumers(): Promise<readonly string[]> {
    try {
      if (this.#stateId !== undefined) await this.#deps.consumers.settle();
      return [];
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      return [`Consumers may still write a dead letter (${error.message}).`];
    }
  }

  /**
   * Erases the stored errors of a topic's erased records and dead letters. Resolves with a message for each part that
   * failed.
   */
  #eraseErrors(topic: string, archiveFromIndex: number | undefined): Promise<readonly string[]> {
    const stateId = this.#stateId;
    if (stateId === undefined) return Promise.resolve([]);
    const run = async (): Promise<readonly string[]> => {
      // Yield first, because `run` can start before `next` is in the map. Once the map entry is deleted, later erasures
      // queue a new search.
      await Promise.resolve();
      this.#errorSearches.delete(topic);
      await this.#settleConsumers();
      const problems = await this.#eraseErrorsNow(topic, stateId, next.archiveFromIndex).catch(
        (error: unknown) => {
          if (!(error instanceof ProglogError)) throw error;
          return [`The errors that consumers have reported were not erased (${error.message}).`];
        },
      );
      for (const reason of problems) {
        this.#deps.observer.log("warn", "erasure.incomplete", { topic, reason });
      }
      return problems;
    };
    const next: ErrorSearch = this.#errorSearches.get(topic) ?? {
      archiveFromIndex,
      // `eraseKey` holds the lock of the topic, so this uses a separate lock. No topic has spaces in its name.
      problems: this.#exclusively(`errors of ${topic}`, run),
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
    // Only the errors of erased records are sought, so without such records the search would find nothing.
    const mayHaveErrors = ({ topicId: id }: Erasure): boolean =>
      sourceIds.includes(id) || topicWithId(replica.topicTable, id) === undefined;
    if (!replica.topicTable.erasures.all.some(mayHaveErrors)) return [];
    const search = new Search(this.#deps, { kind: "errors", topicIds: [stateId], sourceIds });
    await search.searchReadable();
    await search.searchRemoved(archiveFromIndex);
    // The ranges are caused by the topic, but will count against the consumer state topic, so both shares must have
    // capacity.
    for (const id of [topicId, stateId]) await this.#ensureCapacity(id, search.found.count);
    const end = search.found.all.at(-1)?.to ?? 0;
    const state = replica.topicTable.partition({ topicId: stateId, partition: 0 });
    // A 0.3.0 leader cannot read consumer state that contains an erased record, so a rewrite of the state deletes these
    // records first. A rewrite that is already running may have begun before them, so two rewrites may be needed.
    for (let rewrites = 0; (state?.lowestOffset ?? end) < end; rewrites++) {
      if (rewrites === 2 || !(await consumers.rewrite())) {
        throw new ProglogError("UNAVAILABLE", "the consumer state cannot be written");
      }
    }
    await replica.eraser.eraseAll(search.found.all);
    return [...search.problems];
  }

  /** Runs `work` after all earlier work on the same topic. Rejects if the topic's queue is full. */
  async #exclusively<T>(topic: string, work: () => Promise<T>): Promise<T> {
    const waiting = this.#locks.get(topic) ?? { lock: new Semaphore(1), count: 0 };
    if (waiting.count > limits.waitingErasuresMax) {
      const message = `${limits.waitingErasuresMax} erasures of "${topic}" are waiting: try again later`;
      throw limitError("erasures", message, { notAppended: true });
    }
    this.#locks.set(topic, waiting);
    waiting.count += 1;
    try {
      return await this.#track(waiting.lock.run(work));
    } finally {
      if (--waiting.count === 0) this.#locks.delete(topic);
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
