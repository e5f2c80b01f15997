/** Filters and sorts the lists of topics and of groups, page by page. */
import type {
  GetTopicTotalsRequest,
  GroupSort,
  GroupSummary,
  TopicSort,
  TopicTotals,
} from "../gen/messages.ts";
import { stuckKeysOf } from "./group-states.ts";
import { Firsts } from "./top-n.ts";

export type ListQuery = Omit<GetTopicTotalsRequest, "sort"> & {
  readonly sort?: string | undefined;
};

/** The numeric sort key for each sort order. */
export const TOPIC_SORTS: Readonly<
  Record<TopicSort, (row: Pick<TopicTotals, "partitions" | "records" | "sizeBytes">) => number>
> = {
  name: () => 0,
  partitions: (row) => row.partitions,
  records: (row) => row.records,
  size: (row) => row.sizeBytes ?? 0,
};

export const GROUP_SORTS: Readonly<Record<GroupSort, (row: GroupSummary) => number>> = {
  name: () => 0,
  members: (row) => row.members,
  lag: (row) => row.lagRecords,
  stuck: stuckKeysOf,
  dead: (row) => row.deadRecords,
};

/**
 * Whether the query has a substring filter, or an order other than ascending by name. The response to such a query
 * includes `matches`, the number of matching items across all pages.
 */
export function isListSearch({ contains = "", sort = "name", descending }: ListQuery): boolean {
  return contains !== "" || sort !== "name" || descending === true;
}

interface SortPosition {
  readonly name: string;
  /** The sort key; 0 when sorting by name. */
  readonly value: number;
}

/** Selects one page from rows that arrive in any order, holding at most two pages in memory. */
export class PageSelector<Row extends SortPosition> {
  /** The number of rows added, including those outside this page. */
  matches = 0;
  readonly #prefix: string;
  readonly #part: string;
  readonly #after: SortPosition | undefined;
  readonly #compare: (a: SortPosition, b: SortPosition) => number;
  readonly #first: Firsts<Row>;

  constructor(query: ListQuery, rowsMax: number) {
    const { prefix = "", contains = "", sort = "name", after, afterValue = 0 } = query;
    const sign = query.descending === true ? -1 : 1;
    this.#prefix = prefix;
    this.#part = contains.toLowerCase();
    this.#after = after === undefined ? undefined : { name: after, value: afterValue };
    this.#compare =
      sort === "name"
        ? (a, b) => sign * byName(a, b)
        : (a, b) => sign * (a.value - b.value) || byName(a, b);
    this.#first = new Firsts<Row>(rowsMax, this.#compare);
  }

  /**
   * Whether `name` matches the query's prefix and substring filters. Add a row only if this returns true for its name.
   */
  accepts(name: string): boolean {
    if (!name.startsWith(this.#prefix)) return false;
    return this.#part === "" || name.toLowerCase().includes(this.#part);
  }

  add(row: Row): void {
    this.matches += 1;
    if (this.#after === undefined || this.#compare(row, this.#after) > 0) this.#first.add(row);
  }

  take(): readonly Row[] {
    return this.#first.take();
  }
}

function byName(a: SortPosition, b: SortPosition): number {
  return a.name < b.name ? -1 : Number(a.name > b.name);
}
