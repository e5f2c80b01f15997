import { tableNearlyFullRatio } from "../limits.ts";
import type { Fields, Labels, Observer } from "../observer.ts";
import { remedyFor } from "./reached-limits.ts";
import type { SharedTable } from "./reached-limits.ts";

/** The warning is logged again only after usage has dropped below this ratio. */
const RELIEVED_RATIO = 0.7;

/** Reports the usage gauge and the nearly-full warning for a bounded table that all clients share. */
export class TableUsage {
  readonly #observer: Observer;
  readonly #table: SharedTable;
  readonly #labels: Labels;
  readonly #details: (() => Fields) | undefined;
  #hasWarned = false;
  #hasGauge = false;

  /** `details` returns further fields for the warning. */
  constructor(observer: Observer, table: SharedTable, details?: () => Fields) {
    this.#details = details;
    this.#observer = observer;
    this.#table = table;
    this.#labels = { table };
  }

  /**
   * Sets the usage gauge, and warns if the table is nearly full. Pass undefined to remove the gauge, for example when
   * this server no longer holds the table. Call this whenever the table grows too, or a server whose metrics are never
   * scraped would never warn.
   *
   * The two callbacks run only when the warning is logged. `ratioOf` returns the fraction of the table's capacity that
   * a subject uses.
   */
  report(
    usedRatio: number | undefined,
    largestSubject?: () => string | undefined,
    ratioOf?: (subject: string) => number,
  ): void {
    // Avoid removing an absent gauge, because removal is slow and this runs for every group of appends.
    if (usedRatio === undefined && !this.#hasGauge) return;
    this.#hasGauge = usedRatio !== undefined;
    const ratio = usedRatio === undefined ? undefined : Math.min(1, usedRatio);
    this.#observer.gauge("table_used_ratio", ratio, this.#labels);
    if (ratio === undefined || ratio < RELIEVED_RATIO) this.#hasWarned = false;
    if (ratio === undefined || ratio < tableNearlyFullRatio || this.#hasWarned) return;
    this.#hasWarned = true;
    const subject = largestSubject?.();
    const subjectRatio = subject === undefined ? undefined : ratioOf?.(subject);
    this.#observer.log("warn", "table.nearly-full", {
      table: this.#table,
      usedRatio: rounded(ratio),
      subject: subject === "" ? "anonymous" : subject,
      subjectRatio: subjectRatio === undefined ? undefined : rounded(subjectRatio),
      ...this.#details?.(),
      remedy: remedyFor(this.#table),
    });
  }
}

function rounded(ratio: number): number {
  return Math.round(ratio * 100) / 100;
}
