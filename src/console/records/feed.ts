/** The data behind the record list: the loaded records, newest first, and placeholders for unloaded ranges. */
import { MAY_BE_INCOMPLETE, pause } from "#base";
import { ProglogError } from "#clients/browser";
import type {
  FoundRecord,
  HttpLog,
  SearchBound,
  SearchOptions,
  SearchPage,
} from "#clients/browser";
import * as limits from "../limits.ts";

/**
 * A placeholder for a range of records that are not loaded. A `newer` gap is at the top of the list, an `older` gap is
 * at the bottom, and a `skipped` gap is between loaded records.
 */
export interface Gap {
  readonly kind: "newer" | "skipped" | "older";
  readonly id: string;
  readonly from: SearchBound;
  readonly to: SearchBound;
  /** The number of offsets in the gap; undefined if the server has not reported it. */
  readonly size: number | undefined;
}

export type Item =
  | Gap
  | { readonly kind: "record"; readonly id: string; readonly record: FoundRecord }
  | { readonly kind: "time"; readonly id: string; readonly at: Date };

export interface FeedState {
  readonly items: readonly Item[];
  /**
   * For each partition, the offset from which `follow` polls for new records. Undefined before the first response, and
   * while newer records remain unloaded (a `newer` gap).
   */
  readonly head: readonly number[] | undefined;
  /** The id of the gap that is being loaded. */
  readonly loading: string | undefined;
  readonly error: ProglogError | undefined;
  /**
   * `searched` is the total number of offsets that the server has searched. `skipped` is the number of new offsets that
   * the last `follow` call left unloaded.
   */
  readonly searched: number;
  readonly skipped: number;
  /** The number of records that retention deleted before they were loaded. */
  readonly deleted: number;
  /** True if rows were dropped to limit the list's length. `searched` then includes offsets no longer in the list. */
  readonly hasDropped: boolean;
  /** Whether an open transaction is preventing the list from showing the committed records that follow it. */
  readonly isHeldBack: boolean;
}

export interface FeedOptions {
  readonly source: Pick<HttpLog, "search">;
  /** Offset arrays, such as `head`, have one element per partition, starting with this partition. */
  readonly firstPartition: number;
  readonly filter: Pick<SearchOptions, "text" | "ignoreCase" | "fields">;
  /** Narrows the server's matches, for conditions that a search cannot express. */
  readonly accepts?: ((record: FoundRecord) => boolean) | undefined;
  /** The list begins around this offset or time. Default: at the newest record. */
  readonly anchor: number | Date | undefined;
}

export function idOf({ partition, offset }: { partition: number; offset: number }): string {
  return `${partition}/${offset}`;
}

/** Loads the record list from the server, one request at a time. Do not call `follow` while `load` is running. */
export class RecordFeed {
  state: FeedState;
  onChange: (state: FeedState) => void = () => undefined;
  readonly #options: FeedOptions;
  #running: AbortController | undefined;
  #hasResponse = false;
  #hasDropped = false;
  #gaps = 0;
  /** How many of the server's matches the last page had for each accepted one. Requests ask for that many times more. */
  #matchesPerAccepted = 1;

  constructor(options: FeedOptions) {
    this.#options = options;
    const { anchor = "end" } = options;
    const to = typeof anchor === "number" ? anchor + 1 : anchor;
    const items: Item[] = [{ kind: "older", id: "older", from: "start", to, size: undefined }];
    if (anchor instanceof Date) items.unshift({ kind: "time", id: "time", at: anchor });
    const counts = { searched: 0, skipped: 0, deleted: 0, hasDropped: false, isHeldBack: false };
    this.state = {
      items,
      head: undefined,
      loading: "older",
      error: undefined,
      ...counts,
    };
  }

  async start(): Promise<void> {
    if (await this.load("older")) await this.load("newer", limits.contextRows);
  }

  /**
   * Loads up to `count` records from the gap with this id, using as many requests as needed. Resolves with false if
   * loading was stopped or failed.
   */
  async load(id: string, count: number = limits.pageRows): Promise<boolean> {
    this.#running?.abort();
    const { signal } = (this.#running = new AbortController());
    this.#change({ loading: id, error: undefined });
    for (let left = count; left > 0 && !signal.aborted;) {
      const gap = this.state.items.find((item): item is Gap => item.id === id);
      if (gap === undefined) break;
      try {
        left -= await this.#loadPage(gap, left, signal);
      } catch (caught) {
        if (!(await this.#mayRetry(ProglogError.from(caught, "INTERNAL"), signal))) break;
      }
    }
    if (signal.aborted) return false;
    this.#change({ loading: undefined });
    return this.state.error === undefined;
  }

  stop(): void {
    this.#running?.abort();
    this.#change({ loading: undefined, error: undefined });
  }

  /**
   * Fetches the records that were appended since the last call. If there are more than fit on one page, adds only the
   * newest page to the list, and inserts a gap placeholder for the rest.
   */
  async follow(signal: AbortSignal): Promise<void> {
    const { head } = this.state;
    if (head === undefined) return;
    const page = await this.#ask({ from: head, newestFirst: true, limit: limits.pageRows }, signal);
    const { items, searched, deleted } = this.state;
    const { from, to, remaining: size } = page;
    const added = page.records.map(itemOf);
    if (size > 0) added.push({ kind: "skipped", id: `gap ${++this.#gaps}`, from, to, size });
    this.#change({
      items:
        added.length === 0 ? items : this.#withoutOldest([...added, ...items], limits.liveRows),
      head: page.end,
      searched: searched + page.searched,
      skipped: size,
      deleted: deleted + page.deleted,
    });
  }

  /** Loads up to `limit` records from `gap` into the list, and resolves with the number of records added. */
  async #loadPage(gap: Gap, limit: number, signal: AbortSignal): Promise<number> {
    const newestFirst = gap.kind !== "newer";
    const page = await this.#ask({ from: gap.from, to: gap.to, newestFirst, limit }, signal);
    const { from, to, end, remaining: size } = page;
    const state = this.state;
    // The range of unloaded older records keeps "start" as its lower bound instead of a fixed offset, because retention
    // may delete the oldest records before the next request.
    const rest =
      size === 0 ? [] : [{ ...gap, from: gap.kind === "older" ? "start" : from, to, size }];
    const added = [...page.records.map(itemOf), ...(rest as Gap[])];
    let items = state.items.flatMap((item) =>
      item !== gap ? [item] : newestFirst ? added : added.toReversed(),
    );
    let head = gap.kind === "newer" && size === 0 ? end : state.head;
    if (!this.#hasResponse && this.#options.anchor === undefined) head = end;
    else if (!this.#hasResponse) items.unshift(newerGap(end));
    this.#hasResponse = true;
    if (items.length > limits.recordRowsMax && gap.kind === "older") {
      items = this.#withoutNewest(items, head);
      head = undefined;
    }
    this.#change({
      items: gap.kind === "older" ? items : this.#withoutOldest(items, limits.recordRowsMax),
      head,
      error: undefined,
      searched: state.searched + page.searched,
      deleted: state.deleted + page.deleted,
    });
    return page.records.length;
  }

  async #ask(range: SearchOptions & { limit: number }, signal: AbortSignal): Promise<Page> {
    const { source, filter, accepts } = this.#options;
    const { value } = await source
      .search({
        ...MAY_BE_INCOMPLETE,
        ...filter,
        ...range,
        limit: range.limit * this.#matchesPerAccepted,
        decode: true,
        recordBytesMax: limits.rowBytes,
        // Allow stale reads, so that the page works even while the cluster has no leader.
        consistency: "stale",
        signal: AbortSignal.any([signal, AbortSignal.timeout(limits.actionTimeoutMs)]),
      })
      .next();
    signal.throwIfAborted();
    const page = value as Page;
    if ((range.to ?? "end") === "end") this.#change({ isHeldBack: page.heldBack !== undefined });
    if (accepts === undefined || page.records.length === 0) return page;
    const records = page.records.filter(accepts);
    this.#matchesPerAccepted = Math.round(page.records.length / Math.max(1, records.length));
    return { ...page, records };
  }

  async #mayRetry(error: ProglogError, signal: AbortSignal): Promise<boolean> {
    if (signal.aborted) return false;
    this.#change({ error });
    if (error.retryable) await pause(limits.retryPollMs);
    return error.retryable;
  }

  /** Keeps the newest `count` items, and replaces all older ones with a single gap placeholder. */
  #withoutOldest(items: Item[], count: number): Item[] {
    if (items.length <= count + 1) return items;
    this.#hasDropped = true;
    const to: number[] = [];
    for (const item of items.slice(count)) {
      for (const [at, offset] of this.#offsetsOf(item, "to")) {
        to[at] = Math.max(to[at] ?? 0, offset);
      }
    }
    const older = { kind: "older", id: "older", from: "start", size: undefined } as const;
    return [
      ...items.slice(0, count),
      { ...older, to: Array.from(to, (each?: number) => each ?? 0) },
    ];
  }

  /** Keeps the oldest `limits.recordRowsMax` items, and replaces all newer ones with a single `newer` gap. */
  #withoutNewest(items: Item[], head: readonly number[] = []): Item[] {
    this.#hasDropped = true;
    const from = [...head];
    for (const item of items.slice(0, -limits.recordRowsMax)) {
      for (const [at, offset] of this.#offsetsOf(item, "from")) {
        from[at] = Math.min(from[at] ?? Infinity, offset);
      }
    }
    return [newerGap(from), ...items.slice(-limits.recordRowsMax)];
  }

  /** The item's start or end offset in each partition that it covers, as `[partition - firstPartition, offset]`. */
  #offsetsOf(item: Item, side: "from" | "to"): Iterable<readonly [number, number]> {
    if (item.kind === "time") return [];
    if (item.kind === "record") {
      const { partition, offset } = item.record;
      return [[partition - this.#options.firstPartition, side === "to" ? offset + 1 : offset]];
    }
    const bound = item[side];
    return Array.isArray(bound) ? (bound as number[]).entries() : [];
  }

  #change(changes: Partial<FeedState>): void {
    this.state = { ...this.state, ...changes, hasDropped: this.#hasDropped };
    this.onChange(this.state);
  }
}

type Page = SearchPage<FoundRecord>;

function itemOf(record: FoundRecord): Item {
  return { kind: "record", id: idOf(record), record };
}

function newerGap(from: readonly number[]): Gap {
  return { kind: "newer", id: "newer", from, to: "end", size: undefined };
}
