import { assert, ProglogError } from "../../base/index.ts";
import type { Entry } from "../../base/index.ts";
import { diskFull, entryWithoutErased, Erasures } from "../../log/index.ts";
import type { Frames, Log, PrefixMarker } from "../../log/index.ts";
import type { ArchiveView } from "../catalog/view.ts";
import * as limits from "../packs/limits.ts";
import { objectBytes } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import { readObject } from "../packs/stored.ts";
import type { ArchivePoint, RestorePlan } from "./plan.ts";
import { overtaken, Reading } from "./reading.ts";
import type { Progress, ReadOptions } from "./reading.ts";
import { checkState } from "./same-state.ts";

export interface RestoreOptions extends ReadOptions {
  readonly plan: RestorePlan;
  /** A new log, opened with the state of a server. After an error, it has only a part: delete it. */
  readonly log: Log;
  readonly onProgress?: ((progress: Progress) => void) | undefined;
}

/**
 * Fills a log as a leader fills a follower: with the state before a pack, and then the entries. They
 * are durable when this resolves, and the log has the configuration of the archived cluster. Records
 * that were erased later are erased too.
 */
export async function restoreLog(options: RestoreOptions): Promise<ArchivePoint> {
  const { log, plan } = options;
  assert(log.lastIndex === 0, "only a new log is restored");
  try {
    await new Restore(options).run();
  } catch (error) {
    if (!(error instanceof ProglogError) || error.code !== "RESOURCE_EXHAUSTED") throw error;
    const message = `the disk is full: this restore needs about ${plan.totalBytes} bytes; free some space, or use another directory`;
    throw new ProglogError("RESOURCE_EXHAUSTED", message, { cause: error });
  }
  return { index: plan.index, appendedAt: plan.appendedAt };
}

class Restore {
  readonly #options: RestoreOptions;
  readonly #reading: Reading;
  readonly #erasures = new Erasures();
  /** Those after the target, which the restored log does not know. */
  readonly #laterErasures = new Erasures();
  #erasuresFrom: ArchiveView | undefined;
  /** The index of the next entry to append; undefined until the log has its prefix. */
  #next: number | undefined;
  /** The same for objects that were checked to their end. */
  #checkedTo: number;
  #doneBytes = 0;
  #unsyncedBytes = 0;
  #syncing: Promise<void> = Promise.resolve();

  constructor(options: RestoreOptions) {
    this.#options = options;
    this.#reading = new Reading(options, options.plan.view);
    this.#checkedTo = options.plan.firstIndex;
  }

  async run(): Promise<void> {
    const { log, plan, store, onProgress } = this.#options;
    try {
      while (this.#checkedTo <= plan.index) await this.#reading.run(() => this.#nextObject());
      await this.#startSync();
    } finally {
      await this.#syncing;
    }
    if (log.lastAppendedAt !== plan.appendedAt) throw overtaken(store);
    const { configuration, configurationIndex } = log.control;
    const hardState = { term: log.lastTerm, vote: 0, damaged: false };
    await log.saveHardState({ ...hardState, configuration, configurationIndex });
    onProgress?.({ doneBytes: plan.totalBytes, totalBytes: plan.totalBytes, index: plan.index });
  }

  async #nextObject(): Promise<void> {
    const { plan, store, onProgress } = this.#options;
    const row = this.#chooseObject();
    const { totalBytes } = plan;
    let readBytes = this.#doneBytes;
    const frames = async (step: Frames): Promise<void> => {
      await this.#append(step);
      readBytes += step.bytes.length;
      const index = (this.#next ?? 0) - 1;
      onProgress?.({ doneBytes: Math.min(readBytes, totalBytes), totalBytes, index });
    };
    const side = (marker: PrefixMarker): Promise<void> => this.#takeSide(row, marker);
    await readObject(store, row, { side, frames }, this.#options);
    this.#checkedTo = row.after.index;
    this.#doneBytes += objectBytes(row);
  }

  /** After objects were replaced, their successors must be exact for the target too. */
  #chooseObject(): Row {
    const { plan, store } = this.#options;
    const { view, chain } = this.#reading;
    const row = chain.with(this.#checkedTo)?.row;
    if (row === undefined || (row.needs > plan.index && row.after.index > plan.logStart))
      throw overtaken(store);
    if (view === this.#erasuresFrom) return row;
    this.#erasuresFrom = view;
    for (const erasure of view.erasures) {
      this.#erasures.add(erasure);
      if (erasure.index > plan.index) this.#laterErasures.add(erasure);
    }
    return row;
  }

  async #takeSide(row: Row, side: PrefixMarker): Promise<void> {
    const { log, store } = this.#options;
    if (this.#next === undefined) {
      await log.reset(side);
      this.#next = side.firstIndex;
    } else if (this.#next === side.firstIndex) {
      if (this.#isTruncated) await this.#throwDiskFull();
      checkState(store, row, side, log);
    }
  }

  async #append({ entries }: Frames): Promise<void> {
    const { log, plan } = this.#options;
    const next = this.#next;
    assert(next !== undefined, "a restore begins with a pack");
    const wanted = entries.filter(({ index }) => index >= next && index <= plan.index);
    if (this.#erasures.count > 0) await this.#erase(wanted);
    if (this.#isTruncated) await this.#throwDiskFull();
    for (const entry of wanted) {
      log.append(entry);
      this.#unsyncedBytes += limits.restoredEntryBytes + entry.payload.length;
    }
    this.#next = next + wanted.length;
    if (this.#unsyncedBytes >= limits.restoreSyncBytes) await this.#startSync();
  }

  async #erase(entries: Entry[]): Promise<void> {
    for (const [at, entry] of entries.entries()) {
      const erasing = entryWithoutErased(entry, this.#erasures);
      if (erasing === undefined) continue;
      entries[at] = await erasing.catch((error: unknown) => {
        if (!(error instanceof ProglogError)) throw error;
        // The batch cannot be rewritten. A log that knows the erasure hides its records all the same.
        return entryWithoutErased(entry, this.#laterErasures) ?? entry;
      });
    }
  }

  /** Whether the log has dropped entries that did not fit on the disk. */
  get #isTruncated(): boolean {
    const { log } = this.#options;
    return log.isTruncating || log.lastIndex + 1 !== this.#next;
  }

  async #throwDiskFull(): Promise<never> {
    await this.#syncing;
    throw this.#options.log.failure ?? diskFull("appended");
  }

  /** The next entries are read while these are written. */
  async #startSync(): Promise<void> {
    const { log } = this.#options;
    await this.#syncing;
    if (this.#isTruncated) await this.#throwDiskFull();
    const { lastIndex } = log;
    this.#unsyncedBytes = 0;
    // The log keeps entries of topics in memory until they are committed.
    this.#syncing = log.sync().then(() => log.setCommitIndex(lastIndex));
    this.#syncing.catch(() => undefined);
  }
}
