import { NOT_RETRYABLE, onAbort, ProglogError } from "#base";
import type { ReplayedState } from "#storage/log";
import { commandPorts } from "../catalog/catalog.ts";
import type { CommandOptions } from "../catalog/catalog.ts";
import { noArchive, readIntactPart } from "../catalog/view.ts";
import type { ArchiveView } from "../catalog/view.ts";
import * as limits from "../limits.ts";
import { stateAfter } from "../packs/cleanup.ts";
import { hidesStateAfter, keyOf, objectBytes } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import { isMissingObject } from "../packs/stored.ts";
import type { ObjectStore } from "../stores/object-store.ts";
import { Chain } from "./chain.ts";
import type { IndexRange, Link } from "./chain.ts";
import { Downloads } from "./downloads.ts";

export interface ReadOptions extends CommandOptions {
  /** The archive, if the caller has just read it. */
  readonly view?: ArchiveView | undefined;
}

export interface Progress {
  readonly doneBytes: number;
  readonly totalBytes: number;
  /** The last entry that was read. */
  readonly index: number;
}

/** An archive that is read while its writer may replace objects, and its store may fail. */
export class Reading {
  readonly store: Downloads;
  readonly signal: AbortSignal | undefined;
  readonly #options: ReadOptions;
  #view: ArchiveView;
  #chain: Chain;

  constructor(options: ReadOptions, view: ArchiveView) {
    this.store = Downloads.of(options);
    this.signal = options.signal;
    this.#options = { ...options, store: this.store };
    this.#view = view;
    this.#chain = new Chain(this, view);
  }

  /** Throws `CONFIGURATION` if there is no archive. */
  static async open(options: ReadOptions): Promise<Reading> {
    return new Reading(options, options.view ?? (await existingView(options)));
  }

  get view(): ArchiveView {
    return this.#view;
  }

  get chain(): Chain {
    return this.#chain;
  }

  /** The state of the log after an entry. Its objects stay in memory for the restore, if they fit. */
  stateAfter(index: number): Promise<ReplayedState> {
    const rows = this.#chain.links.filter((link) => link.firstIndex <= index).map(({ row }) => row);
    const link = this.#chain.with(index);
    // The writer may have deleted or merged its pack since the entry was chosen.
    if (link === undefined || hidesStateAfter(link.row, index)) throw overtaken(this.store);
    this.store.keep(rows.findLast(({ kind }) => kind === "pack") as Row, this.signal);
    return stateAfter(this, rows, index);
  }

  /**
   * Calls `read` for each object up to `lastIndex`, while prefetching the following objects. `choose` returns the
   * object for the next unread index.
   */
  async each(
    { firstIndex, lastIndex }: IndexRange,
    choose: (index: number) => Link,
    read: (row: Row) => Promise<void>,
  ): Promise<void> {
    const stop = new AbortController();
    let next = firstIndex;
    const readNext = async (): Promise<void> => {
      const { row } = choose(next);
      const rows = [row];
      for (let last = row; last.after.index <= lastIndex; rows.push(last)) {
        const link = this.#chain.from(last.after.index);
        if (link === undefined || rows.length === limits.readAheadObjectsMax) break;
        last = link.row;
      }
      await this.store.inOrder(rows, stop.signal, () => read(row));
      next = row.after.index;
    };
    const release = onAbort(this.signal, (error) => stop.abort(error));
    try {
      while (next <= lastIndex) await this.run(readNext);
    } finally {
      release();
      stop.abort();
      await this.store.settled();
    }
  }

  /**
   * Runs work on `chain`. If the writer has replaced an object meanwhile, reads the archive again and
   * repeats the work. An object that is missing and still listed is lost.
   */
  async run<T>(work: () => Promise<T>): Promise<T> {
    for (let rereads = 0; ;) {
      try {
        return await commandPorts(this.#options).retry(work);
      } catch (error) {
        if (this.store.evictIfSuspect(error)) continue;
        if (!isMissingObject(error)) throw error;
        const view = continuing(this.#view, await existingView(this.#options));
        if (view === undefined) throw overtaken(this.store);
        const rows = [...view.packs, ...view.tail];
        if (rows.some((row) => keyOf(row) === error.details["key"])) throw error;
        if (rereads++ === limits.rereadsMax) throw overtaken(this.store);
        this.#view = view;
        this.#chain = new Chain(this, view);
      }
    }
  }
}

/**
 * The view with which to resume a read of `previous`; undefined if `current` has a different history. A tail that has
 * lost an object merely looks shorter, so the old view's rows and erasures are kept. The loss then fails only a read
 * that needs the object, and the error names it.
 */
function continuing(previous: ArchiveView, current: ArchiveView): ArchiveView | undefined {
  const { head, nextIndex } = current;
  if (head.archiveId !== previous.head.archiveId) return undefined;
  if (nextIndex >= previous.nextIndex) return current;
  if (head.owner !== previous.head.owner || nextIndex < previous.head.packsEnd) return undefined;
  const known = new Set(current.erasures.map(({ index }) => index));
  return {
    ...current,
    tail: [...current.tail, ...previous.tail.filter(({ after }) => after.index > nextIndex)],
    erasures: [...current.erasures, ...previous.erasures.filter(({ index }) => !known.has(index))],
    nextIndex: previous.nextIndex,
    damage: previous.damage,
  };
}

/** Undefined if there is no archive. The caller must look at `damage`. */
export async function readView(options: ReadOptions): Promise<ArchiveView | undefined> {
  const { store, signal, retry } = commandPorts(options);
  for (;;) {
    const view = await retry(() => readIntactPart(store, { signal }));
    if (!(options.store instanceof Downloads && options.store.evictIfSuspect(view?.damage))) {
      return view;
    }
  }
}

async function existingView(options: ReadOptions): Promise<ArchiveView> {
  const view = await readView(options);
  if (view === undefined) throw noArchive(options.store);
  return view;
}

export function overtaken({ location }: ObjectStore): ProglogError {
  const message = `entries in the archive ${location} were replaced or deleted while they were being read: try again`;
  return new ProglogError("UNAVAILABLE", message, {
    details: { ...NOT_RETRYABLE, reason: "overtaken" },
  });
}

export function isOvertaken(error: unknown): boolean {
  return error instanceof ProglogError && error.details["reason"] === "overtaken";
}

export function sizeOf(rows: readonly Row[]): number {
  return rows.reduce((sum, row) => sum + objectBytes(row), 0);
}
