/**
 * The log can track only a limited number of erased ranges. This file divides that limit among topic administrators.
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
   * Topic names by id. Erased ranges outlast their topic, so deleting the topic must not free the share. Only this
   * server knows these names.
   */
  readonly #names = new Map<number, string>();

  /** Throws `RESOURCE_EXHAUSTED` unless the share has capacity for `more` ranges in a topic. */
  check(table: Table, topicId: number, more: number, administers?: Administers): void {
    const counts = new Map([[topicId, 0]]);
    for (const range of table.erasures.all) {
      const id = sourceIdOfDelayed(table.withId(range.topicId)?.name ?? "") ?? range.topicId;
      counts.set(id, (counts.get(id) ?? 0) + 1);
    }
    for (const id of this.#names.keys()) {
      if (!counts.has(id) && table.withId(id) === undefined) this.#names.delete(id);
    }
    // A cluster administrator is charged only for this topic. Otherwise, other teams could use up that share.
    const isOwn = administers?.(DEFAULT_TOPIC) === false ? administers : () => false;
    const quota = new Quota(logLimits.erasedRangesMax);
    for (const [id, count] of counts) {
      const name = table.withId(id)?.name ?? this.#names.get(id);
      if (name !== undefined) this.#names.set(id, name);
      // An erasure by key also erases dead letters.
      const names = name === undefined ? [] : [name, ...sourcesOf(name)];
      quota.add(id === topicId || names.some((each) => isOwn(each)) ? OWN : "others", count);
    }
    if (quota.admits(OWN, more)) return;
    const message = `this topic and its administrator's other topics share a quota of erased offset ranges. They already use ${quota.of(OWN)}, and ${more} more would exceed the quota. A range counts towards the quota as long as its records are stored: erase fewer, wider ranges, or wait until retention or compaction has removed records that were erased earlier`;
    throw limitError("erased_ranges", message);
  }
}
