import { deadTopicOf, labelsBy, TableUsage } from "#base";
import type { Observer, Shares } from "#base";
import type { Dispatcher, Group, Outcome, Report } from "#groups/consumers/core";

const OUTCOMES: readonly Outcome[] = ["done", "failed", "released", "expired", "dead", "skipped"];
const byOutcome = labelsBy("outcome");

/** Emits the metrics and log events of consumer groups. Per-group gauges are derived from `summaryOf` instead. */
export class Reporter {
  readonly #observer: Observer;
  readonly #tables: readonly (readonly [TableUsage, Shares])[];

  constructor(observer: Observer, core: Dispatcher, polls: Shares) {
    this.#observer = observer;
    this.#tables = [
      [new TableUsage(observer, "consumer_groups"), core.groupShares],
      [new TableUsage(observer, "consumer_partitions"), core.partitionShares],
      [new TableUsage(observer, "consumer_lanes"), core.context.lanes],
      [new TableUsage(observer, "consumer_polls"), polls],
    ];
  }

  /** Reports a committed entry. Logs at most one event of each kind per group. */
  committed(reports: ReadonlyMap<Group, Report>): void {
    const observer = this.#observer;
    for (const [of, report] of reports) {
      for (const outcome of OUTCOMES) {
        const count = report[outcome];
        if (count > 0) observer.count("consumer_records_total", count, byOutcome(outcome));
      }
      const { name: group, topic } = of;
      const { expired, dead, skipped, held } = report;
      if (expired > 0) {
        observer.log("warn", "consumer.leases-expired", { group, topic, leases: expired });
      }
      if (dead > 0) {
        const fields = { group, topic, record_count: dead, deadTopic: deadTopicOf(of) };
        observer.log("warn", "consumer.dead-letters-written", fields);
      }
      if (skipped > 0) {
        observer.log("warn", "consumer.records-skipped", { group, topic, record_count: skipped });
      }
      if (held !== undefined) {
        observer.log("error", "consumer.record-held", { group, topic, reason: held });
      }
    }
  }

  usage(): void {
    for (const [usage, shares] of this.#tables) {
      const subject = shares.largest;
      usage.report(shares.ratioOf(subject ?? ""), () => subject);
    }
  }

  /** Clears the share usage gauges, because this server no longer runs the consumer groups. */
  close(): void {
    for (const [usage] of this.#tables) usage.report(undefined);
  }
}
