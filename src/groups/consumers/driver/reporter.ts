import { deadTopicOf, labelsBy, TableUsage } from "#base";
import type { Observer, Quota } from "#base";
import type { Dispatcher, Group, Outcome, Report } from "#groups/consumers/core";

const OUTCOMES: readonly Outcome[] = ["done", "failed", "released", "expired", "dead", "skipped"];
const byOutcome = labelsBy("outcome");

/** The metrics and log events of consumers. The gauges of each group come from its summary. */
export class Reporter {
  readonly #observer: Observer;
  readonly #groups: TableUsage;
  readonly #partitions: TableUsage;
  readonly #lanes: TableUsage;
  readonly #polls: TableUsage;

  constructor(observer: Observer) {
    this.#observer = observer;
    this.#groups = new TableUsage(observer, "consumer_groups");
    this.#partitions = new TableUsage(observer, "consumer_partitions");
    this.#lanes = new TableUsage(observer, "consumer_lanes");
    this.#polls = new TableUsage(observer, "consumer_polls");
  }

  /** For an entry that is committed. It causes at most one event of a kind for each group. */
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

  usage(core: Dispatcher, polls: Quota): void {
    reportLargest(this.#groups, core.groupQuota);
    reportLargest(this.#partitions, core.partitionQuota);
    reportLargest(this.#lanes, core.context.lanes);
    reportLargest(this.#polls, polls);
  }

  /** This server no longer has the tables. */
  close(): void {
    for (const usage of [this.#groups, this.#partitions, this.#lanes, this.#polls]) {
      usage.report(undefined);
    }
  }
}

function reportLargest(usage: TableUsage, quota: Quota): void {
  const subject = quota.largest;
  usage.report(quota.ratioOf(subject ?? ""), () => subject);
}
