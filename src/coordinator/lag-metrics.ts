import { textPrefix } from "../base/index.ts";
import type { Labels, Observer } from "../base/index.ts";
import type { GroupTable } from "../groups/index.ts";
import type { Topics } from "../service/index.ts";
import * as limits from "./limits.ts";
import { ProgressReader } from "./progress.ts";
import type { DecodeAssignment } from "./progress.ts";
import { byText, Firsts } from "./top-n.ts";

export interface GroupLagOptions {
  readonly topics: Topics;
  /** The committed offsets; undefined while another server coordinates the groups. */
  readonly table: () => GroupTable | undefined;
  readonly decodeAssignment: DecodeAssignment;
  readonly observer: Observer;
}

interface Lag {
  readonly group: string;
  readonly topic: string;
  readonly lagRecords: number;
}

/**
 * The metric of the lag, for each group and topic. There may be 100,000 committed offsets, so they are
 * summed up in steps, and only the pairs with the largest lag have a metric.
 */
export class GroupLagMetrics {
  readonly #options: GroupLagOptions;
  #shown: ReadonlyMap<string, Labels> = new Map();
  #running: Promise<void> | undefined;

  constructor(options: GroupLagOptions) {
    this.#options = options;
  }

  /** Updates the gauges. Calls at the same time share the work. */
  update(): Promise<void> {
    this.#running ??= this.#update().finally(() => {
      this.#running = undefined;
    });
    return this.#running;
  }

  async #update(): Promise<void> {
    const table = this.#options.table();
    const largest = table === undefined ? [] : await this.#largest(table);
    // The next leader reports them if this server was deposed meanwhile.
    this.#show(this.#options.table() === table ? largest : []);
  }

  async #largest(table: GroupTable): Promise<readonly Lag[]> {
    const largest = new Firsts<Lag>(limits.groupLagSeriesMax, byLag);
    const { topics, decodeAssignment } = this.#options;
    const progress = new ProgressReader(topics, table, decodeAssignment);
    for (const groupId of table.groupIds) {
      const group = textPrefix(groupId, limits.groupLabelCharsMax);
      const sums = new Map<string, number>();
      await progress.forEach(groupId, ({ topic, lagRecords }) => {
        sums.set(topic, (sums.get(topic) ?? 0) + lagRecords);
      });
      for (const [topic, lagRecords] of sums) largest.add({ group, topic, lagRecords });
    }
    return largest.take();
  }

  #show(lags: readonly Lag[]): void {
    const { observer } = this.#options;
    const shown = new Map<string, Labels>();
    const values = new Map<Labels, number>();
    for (const { group, topic, lagRecords } of lags) {
      const key = `${topic}/${group}`;
      const labels = shown.get(key) ?? this.#shown.get(key) ?? { group, topic };
      shown.set(key, labels);
      values.set(labels, (values.get(labels) ?? 0) + lagRecords);
    }
    // Those that are gone come first, because the number of series is limited.
    for (const [key, labels] of this.#shown) {
      if (!shown.has(key)) observer.gauge("consumer_group_lag_records", undefined, labels);
    }
    for (const [labels, lagRecords] of values) {
      observer.gauge("consumer_group_lag_records", lagRecords, labels);
    }
    this.#shown = shown;
  }
}

/** The largest lag first. Equal ones have a fixed order, so that the choice does not change. */
function byLag(a: Lag, b: Lag): number {
  return b.lagRecords - a.lagRecords || byText(a.group, b.group) || byText(a.topic, b.topic);
}
