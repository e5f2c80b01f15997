import { Deque } from "#base";
import type { OffsetRange } from "../format/erased-batch.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";

type Change = PartitionId & OffsetRange;

/**
 * The most recent changes to records that were already readable: erasures, and switches to a compacted copy. If such a
 * change affects the offsets of a read in progress, that read must be retried.
 *
 * Each change is stored with its partition and offsets. With only a global counter, every change would restart every
 * read, and a slow read might never finish while other topics keep changing.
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

  /** Whether any record in the range may have changed since the caller read `count` from `this.count`. */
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
