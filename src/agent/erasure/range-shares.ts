/**
 * The log can track only a limited number of erased offset ranges. This file gives each topic administrator a share of
 * that limit, so that one administrator cannot use it all and block the erasures of others.
 */
import { DEFAULT_TOPIC, limitError, Shares, sourceIdOfDelayed, sourcesOf } from "#base";
import * as logLimits from "../../storage/log/limits.ts";

/** Whether the client that asks for an erasure may administer a topic. */
export type Administers = (topic: string) => boolean;

interface Table {
  readonly erasures: { readonly all: readonly { readonly topicId: number }[] };
  withId(id: number): { readonly name: string } | undefined;
}

const OWN = "own";

/**
 * Enforces each client's share of erased offset ranges. The log does not record which client erased a range. So a
 * client's usage is the number of erased ranges in all topics that the client is allowed to administer.
 */
export class RangeShares {
  /**
   * Maps topic ids to names, even after a topic is deleted. A deleted topic's erased ranges stay in the erasure table,
   * so they must keep counting against its administrator's share. Checking who administers the topic requires its name.
   * This map is neither replicated nor persisted.
   */
  readonly #names = new Map<number, string>();

  /**
   * Throws `RESOURCE_EXHAUSTED` if an erasure in a topic would exceed the client's share of erased offset ranges.
   * `more` is the number of ranges that the erasure would add.
   */
  check(table: Table, topicId: number, more: number, administers?: Administers): void {
    const counts = new Map([[topicId, 0]]);
    for (const range of table.erasures.all) {
      const id = sourceIdOfDelayed(table.withId(range.topicId)?.name ?? "") ?? range.topicId;
      counts.set(id, (counts.get(id) ?? 0) + 1);
    }
    for (const id of this.#names.keys()) {
      if (!counts.has(id) && table.withId(id) === undefined) this.#names.delete(id);
    }
    // A client's share normally covers the erased ranges of every topic that the client administers. A cluster
    // administrator administers all topics, so other teams' erasures could exhaust that share. For a cluster
    // administrator, therefore, count only the ranges of `topicId`.
    const isOwn = administers?.(DEFAULT_TOPIC) === false ? administers : () => false;
    const shares = new Shares(logLimits.erasedRangesMax);
    for (const [id, count] of counts) {
      const name = table.withId(id)?.name ?? this.#names.get(id);
      if (name !== undefined) this.#names.set(id, name);
      // Count the ranges of a dead-letter topic against the administrators of its source topics too, because an erasure
      // by key in a source topic also erases its dead letters.
      const names = name === undefined ? [] : [name, ...sourcesOf(name)];
      shares.add(id === topicId || names.some((each) => isOwn(each)) ? OWN : "others", count);
    }
    if (shares.admits(OWN, more)) return;
    const message = `this topic and its administrator's other topics share a quota of erased offset ranges. Current usage is ${shares.of(OWN)}, and adding ${more} more would exceed the quota. A range counts towards the quota as long as its records are stored: erase fewer, wider ranges, or wait until retention or compaction has removed records that were erased earlier`;
    throw limitError("erased_ranges", message);
  }
}
