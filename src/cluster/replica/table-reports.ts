import { TableUsage } from "#base";
import type { Observer } from "#base";
import type { Log } from "#storage/log";
import { topicsUsedRatio } from "./appends/topic-creators.ts";
import type { TopicCreators } from "./appends/topic-creators.ts";
import * as baseLimits from "../../base/limits.ts";
import * as logLimits from "../../storage/log/limits.ts";
import type { ProducerTable } from "./producers/producers.ts";

export interface TableReportsDeps {
  readonly log: Pick<Log, "topics">;
  readonly producers: ProducerTable;
  readonly creators: TopicCreators;
  readonly observer: Observer;
}

/** Reports how full the tables of the log are that all clients share. */
export class TableReports {
  readonly #deps: TableReportsDeps;
  readonly #partitions: TableUsage;
  readonly #batches: TableUsage;
  readonly #erasures: TableUsage;
  readonly #transactions: TableUsage;

  constructor(deps: TableReportsDeps) {
    const { observer } = deps;
    this.#deps = deps;
    this.#partitions = new TableUsage(observer, "partitions");
    this.#batches = new TableUsage(observer, "producer_batches");
    this.#erasures = new TableUsage(observer, "erased_ranges");
    this.#transactions = new TableUsage(observer, "open_transactions");
  }

  /** Only the leader knows which batches are recent, and who created topics. */
  report(isLeading: boolean): void {
    const { log, producers, creators } = this.#deps;
    const { batchesUsage } = producers;
    this.#partitions.report(
      isLeading ? topicsUsedRatio(log.topics) : undefined,
      () => creators.largest(),
      (subject) => creators.countOf(subject) / baseLimits.partitionsMax,
    );
    this.#batches.report(
      isLeading ? batchesUsage.usedRatio : undefined,
      () => batchesUsage.largestOwner(),
      (subject) => batchesUsage.ratioOf(subject),
    );
    const { count } = log.topics.erasures;
    this.#erasures.report(isLeading ? count / logLimits.erasedRangesMax : undefined);
    const { openBytes, isEmpty } = log.topics.transactions;
    const bytesMax = baseLimits.openTransactionsBytesMax;
    this.#transactions.report(
      isLeading && !isEmpty ? openBytes.total / bytesMax : undefined,
      () => openBytes.largest,
      (subject) => openBytes.of(subject) / bytesMax,
    );
  }
}
