import { limits, TableUsage } from "../base/index.ts";
import type { Observer } from "../base/index.ts";
import type { ReplicaLog } from "./ports.ts";
import type { ProducerTable } from "./producers.ts";
import { topicsUsedRatio } from "./topic-creators.ts";
import type { TopicCreators } from "./topic-creators.ts";

export interface TableReportsParts {
  readonly log: Pick<ReplicaLog, "topics">;
  readonly producers: ProducerTable;
  readonly creators: TopicCreators;
  readonly observer: Observer;
}

/** Reports how full the tables of the log are that all clients share. */
export class TableReports {
  readonly #parts: TableReportsParts;
  readonly #partitions: TableUsage;
  readonly #batches: TableUsage;
  readonly #erasures: TableUsage;

  constructor(parts: TableReportsParts) {
    const { observer } = parts;
    this.#parts = parts;
    this.#partitions = new TableUsage(observer, "partitions", "Delete topics that are not used.");
    this.#batches = new TableUsage(
      observer,
      "producer_batches",
      "Use fewer idempotent producers, or let each write to fewer partitions.",
    );
    this.#erasures = new TableUsage(
      observer,
      "erased_ranges",
      "Delete old records, or shorten the retention.",
    );
  }

  /** Only the leader knows which batches are recent, and who created topics. */
  report(isLeading: boolean): void {
    const { log, producers, creators } = this.#parts;
    const { batchesUsage } = producers;
    this.#partitions.report(
      isLeading ? topicsUsedRatio(log.topics) : undefined,
      () => creators.largest(),
      (subject) => creators.countOf(subject) / limits.partitionsMax,
    );
    this.#batches.report(
      isLeading ? batchesUsage.usedRatio : undefined,
      () => batchesUsage.largestOwner(),
      (subject) => batchesUsage.ratioOf(subject),
    );
    const { count } = log.topics.erasures;
    this.#erasures.report(isLeading ? count / limits.erasedRangesMax : undefined);
  }
}
