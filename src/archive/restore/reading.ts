import { NOT_RETRYABLE, ProglogError } from "../../base/index.ts";
import { commandPorts } from "../catalog/command.ts";
import type { CommandOptions } from "../catalog/command.ts";
import { noArchive, readArchive } from "../catalog/view.ts";
import type { ArchiveView } from "../catalog/view.ts";
import * as limits from "../packs/limits.ts";
import { keyOf, objectBytes } from "../packs/row.ts";
import { isMissingObject } from "../packs/stored.ts";
import type { ObjectStore } from "../stores/object-store.ts";
import { Chain } from "./chain.ts";
import type { Link } from "./chain.ts";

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
  readonly #options: ReadOptions;
  #view: ArchiveView;
  #chain: Chain;

  constructor(options: ReadOptions, view: ArchiveView) {
    this.#options = options;
    this.#view = view;
    this.#chain = new Chain(options.store, view, options);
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

  /**
   * Runs work on `chain` until it succeeds: again after a failure of the store, and with a new chain
   * after an object was replaced. An object that is missing and still listed is lost.
   */
  async run<T>(work: () => Promise<T>): Promise<T> {
    for (let rereads = 0; ; rereads++) {
      try {
        return await commandPorts(this.#options).retry(work);
      } catch (error) {
        if (!isMissingObject(error)) throw error;
        const view = await existingView(this.#options);
        const rows = [...view.packs, ...view.tail];
        if (rows.some((row) => keyOf(row) === error.details["key"])) throw error;
        const isOther = view.head.archiveId !== this.#view.head.archiveId;
        if (isOther || rereads === limits.rereadsMax) throw overtaken(this.#options.store);
        // A tail that has lost its last object looks like a shorter one.
        if (view.nextIndex < this.#view.nextIndex) throw error;
        this.#view = view;
        this.#chain = new Chain(this.#options.store, view, this.#options);
      }
    }
  }
}

/** Undefined if there is no archive. */
export function readView(options: ReadOptions): Promise<ArchiveView | undefined> {
  const { store, signal, retry } = commandPorts(options);
  return retry(() => readArchive(store, { signal }));
}

async function existingView(options: ReadOptions): Promise<ArchiveView> {
  const view = await readView(options);
  if (view === undefined) throw noArchive(options.store);
  return view;
}

export function overtaken({ location }: ObjectStore): ProglogError {
  const message = `the archive ${location} has replaced or deleted entries while they were read: try again`;
  return new ProglogError("UNAVAILABLE", message, { details: NOT_RETRYABLE });
}

export function sizeOf(links: readonly Link[]): number {
  return links.reduce((sum, { row }) => sum + objectBytes(row), 0);
}
