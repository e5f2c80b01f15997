import { Deque } from "#base";
import type { OffsetRange } from "../format/erased-batch.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";

type Change = PartitionId & OffsetRange;

/**
 * The most recent changes to records that were already readable: erasures, and switches to a compacted copy. A read
 * that overlaps such a change must be repeated. If every change counted for every read, a slow read would never finish
 * while other topics keep changing.
 */
export class RecentChanges {
  readonly #changes = new Deque<Change>();
  #count = 0;

  /** The number of changes so far. */
  get count(): number {
    return this.#count;
  }

  add(change: Change): void {
    this.#count += 1;
    this.#changes.push(change);
    if (this.#changes.length > limits.recentChangesMax) this.#changes.shift();
  }

  /** Records a change that may have affected any record. */
  addUnknown(): void {
    this.#count += 1;
    this.#changes.clear();
  }

  /** Whether a record of the range may have changed since `count` had this value. */
  hasSince(count: number, { topicId, partition }: PartitionId, { from, to }: OffsetRange): boolean {
    let number = this.#count - this.#changes.length;
    if (count < number) return true;
    for (const change of this.#changes) {
      number += 1;
      const isSame = change.topicId === topicId && change.partition === partition;
      if (number > count && isSame && change.from < to && from < change.to) return true;
    }
    return false;
  }
}
