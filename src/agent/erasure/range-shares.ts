/**
 * The log can track only a limited number of erased offset ranges. This file gives each topic administrator a quota (a
 * share) of that limit, so that one administrator cannot use it all and block the erasures of others.
 */
import { DEFAULT_TOPIC, limitError, Quota, sourceIdOfDelayed, sourcesOf } from "#base";
import * as logLimits from "../../storage/log/limits.ts";

/** Whether the client that asks for an erasure may administer a topic. */
export type Administers = (topic: string) => boolean;

interface Table {
  readonly erasures: { readonly all: readonly { readonly topicId: number }[] };
  withId(id: number): { readonly name: string } | undefined;
}

const OWN = "own";

/**
 * The log does not store which client erased a range, so a client is charged for the ranges of all topics that it may
 * administer.
 */
export class RangeShares {
  /**
   * Topic names by id, including those of deleted topics. A deleted topic's erased ranges still take up space, so they
   * must keep counting against its administrator's quota, and permissions are looked up by name. This map is neither
   * replicated nor persisted.
   */
  readonly #names = new Map<number, string>();

  /** Throws `RESOURCE_EXHAUSTED` if erasing `more` additional ranges in a topic would exceed the client's quota. */
  check(table: Table, topicId: number, more: number, administers?: Administers): void {
    const counts = new Map([[topicId, 0]]);
    for (const range of table.erasures.all) {
      const id = sourceIdOfDelayed(table.withId(range.topicId)?.name ?? "") ?? range.topicId;
      counts.set(id, (counts.get(id) ?? 0) + 1);
    }
    for (const id of this.#names.keys()) {
      if (!counts.has(id) && table.withId(id) === undefined) this.#names.delete(id);
    }
    // A client is normally charged for the erased ranges of every topic that it administers. For a cluster
    // administrator that would be all topics, so other teams' erasures could exhaust its quota. Charge such a client
    // only for the ranges of `topicId`.
    const isOwn = administers?.(DEFAULT_TOPIC) === false ? administers : () => false;
    const quota = new Quota(logLimits.erasedRangesMax);
    for (const [id, count] of counts) {
      const name = table.withId(id)?.name ?? this.#names.get(id);
      if (name !== undefined) this.#names.set(id, name);
      // Count the ranges of a dead-letter topic against the administrators of its source topics too, because an erasure
      // by key in a source topic also erases its dead letters.
      const names = name === undefined ? [] : [name, ...sourcesOf(name)];
      quota.add(id === topicId || names.some((each) => isOwn(each)) ? OWN : "others", count);
    }
    if (quota.admits(OWN, more)) return;
    const message = `this topic and its administrator's other topics share a quota of erased offset ranges. Current usage is ${quota.of(OWN)}, and adding ${more} more would exceed the quota. A range counts towards the quota as long as its records are stored: erase fewer, wider ranges, or wait until retention or compaction has removed records that were erased earlier`;
    throw limitError("erased_ranges", message);
  }
}
