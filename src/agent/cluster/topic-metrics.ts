import type { Clock, Labels, Observer } from "#base";
import type { Partition, TopicTable } from "#storage/log";
import * as baseLimits from "../../base/limits.ts";
import { BusyPartitions } from "./busy-partitions.ts";

interface Shown {
  readonly labels: Labels;
  readonly partition: Partition;
}

/**
 * Reports topic metrics. There may be 100,000 topics, so per-partition metrics are reported only for the oldest
 * partitions and the busiest ones. Choosing by age keeps the set of time series stable. It also favours manually
 * created topics, which are usually older than those that an application creates for each of its customers.
 */
export class TopicMetrics {
  readonly #topics: () => TopicTable;
  readonly #observer: Observer;
  readonly #busy: BusyPartitions;
  #shown: ReadonlyMap<string, Shown> = new Map();

  constructor(topics: () => TopicTable, observer: Observer, clock: Pick<Clock, "monotonic">) {
    this.#topics = topics;
    this.#observer = observer;
    this.#busy = new BusyPartitions(topics(), clock);
  }

  /** Updates the gauges. */
  collect(): void {
    const topics = this.#topics();
    this.#observer.gauge("topics", topics.size);
    this.#observer.gauge("topic_partitions", topics.partitionCount);
    const shown = new Map<string, Shown>();
    const oldest = new Set(oldestPartitions(topics));
    for (const partition of [...oldest, ...this.#busy.choose(topics, oldest)]) {
      const { topic, partition: number } = partition;
      const name = `${topic.name}/${number}`;
      const labels = this.#shown.get(name)?.labels ?? {
        topic: topic.name,
        partition: String(number),
      };
      shown.set(name, { labels, partition });
    }
    // The number of time series is limited, so remove the obsolete series before adding new ones.
    for (const [name, { labels }] of this.#shown) if (!shown.has(name)) this.#show({ labels });
    for (const each of shown.values()) this.#show(each);
    this.#shown = shown;
  }

  /** Sets the gauges of a partition, or removes them if `partition` is absent. */
  #show({ labels, partition }: { labels: Labels; partition?: Partition }): void {
    const bytes = partition?.sizeBytes;
    this.#observer.gauge("topic_lowest_offset", partition?.lowestOffset, labels);
    this.#observer.gauge("topic_next_offset", partition?.nextOffset, labels);
    this.#observer.gauge("topic_bytes", bytes, labels);
  }
}

function* oldestPartitions({ all }: TopicTable): Generator<Partition> {
  let count = 0;
  for (const topic of all) {
    for (const partition of topic.partitions) {
      if (count++ === baseLimits.metricSeriesMax) return;
      yield partition;
    }
  }
}
