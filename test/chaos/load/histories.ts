import { CompactedPartition } from "./compacted-partition.ts";
import { History } from "./history.ts";
import { Journal } from "./journal.ts";
import { Ledger } from "./ledger.ts";
import type { RecreatedTopic } from "./recreated-topic.ts";

/** The topics besides `default` that exist for the whole run, and the numbers of their partitions. */
export const TOPICS: Readonly<Record<string, number>> = { orders: 2, stock: 1 };

/** The histories of all partitions of a run. */
export class Histories {
  readonly journal: Journal = new Journal();
  readonly default: History = new History(this.journal);
  /** One for each partition of `TOPICS`. */
  readonly topics: readonly History[] = Object.entries(TOPICS).flatMap(([topic, partitions]) =>
    Array.from(
      { length: partitions },
      (_, partition) => new History(this.journal, { topic, partition }),
    ),
  );
  /** The partitions of different topics that get the same appends to several topics. */
  readonly atomic: readonly History[] = this.topics.slice(-2);
  readonly recreated: RecreatedTopic[] = [];
  readonly compacted: readonly CompactedPartition[] = [0, 1].map(
    (partition) => new CompactedPartition(this.journal, partition),
  );
  readonly ledger: Ledger = new Ledger(this.journal);

  get all(): readonly History[] {
    const recreated = this.recreated.flatMap(({ histories }) => histories);
    return [this.default, ...this.topics, ...recreated];
  }

  /** The partitions that exist at the end. */
  get present(): readonly History[] {
    const recreated = this.recreated.flatMap(({ present }) => present ?? []);
    return [this.default, ...this.topics, ...recreated];
  }
}
