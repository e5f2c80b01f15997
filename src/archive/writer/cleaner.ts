import { ProglogError, silentObserver } from "../../base/index.ts";
import type { Clock } from "../../base/index.ts";
import { SegmentAges } from "../../log/index.ts";
import type { Cursor, ReplayedState } from "../../log/index.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { packsWithErased, packsWithRemoved, rewritePack, stateAfter } from "../packs/cleanup.ts";
import type { Row } from "../packs/row.ts";
import { Chain } from "../restore/chain.ts";
import { wait } from "../stores/retry.ts";

export interface CleanerOptions {
  readonly catalog: Catalog;
  readonly clock: Clock;
  /** How far back a restore can go; 0: without a limit. */
  readonly retentionMs: number;
  /** The time of the newest entry that is known. A wall clock far ahead of it is not trusted at once. */
  readonly lastAppendedAt: number;
  readonly bytesPerSecond: number;
  /** The packs that one call of `expire` examines for removed records. */
  readonly examinedPacksMax: number;
  readonly onRewritten: (row: Row) => void;
}

/**
 * Takes erased and expired records out of the packs. It changes only the catalog: a sweep deletes
 * the former objects. Calls must not overlap, but packs may be added meanwhile.
 */
export class Cleaner {
  readonly #options: CleanerOptions;
  readonly #ages: SegmentAges;
  /** `SegmentAges` knows a pack by the identity of this object. */
  readonly #ends = new WeakMap<Row, { readonly end: Cursor }>();
  /** The pass through all packs: the position of its state, and of the next pack to examine. */
  #pass = { stateIndex: 0, nextIndex: Infinity };

  constructor(options: CleanerOptions) {
    this.#options = options;
    // The log reports the jumps of the clock.
    const ports = { clock: options.clock, observer: silentObserver };
    this.#ages = new SegmentAges(ports, options.lastAppendedAt);
  }

  /** Rewrites the packs with records of the erasures in `head`. Returns the number of erasures. */
  async erase(): Promise<number> {
    const { catalog } = this.#options;
    const { store, signal, retry } = catalog.ports;
    if (catalog.head.erasures.length === 0) return 0;
    await catalog.settle();
    const { packs } = catalog;
    const pending = catalog.head.erasures;
    const rows = await retry(() => packsWithErased(store, packs, pending, { signal }));
    await this.#rewriteAll(rows, undefined);
    const done = new Set(pending);
    await catalog.update(({ head }) => ({
      erasures: head.erasures.filter((erasure) => !done.has(erasure)),
    }));
    return pending.length;
  }

  /**
   * Removes what no restore within the retention needs: packs below the log start, and removed records
   * where they are half of a pack. Returns the number of packs that are gone.
   */
  async expire(): Promise<number> {
    const { catalog, retentionMs } = this.#options;
    if (retentionMs === 0) return 0;
    await catalog.settle();
    const oldest = this.#oldestNeeded(catalog.packs);
    if (oldest === undefined) return 0;
    const isKept = ({ after }: Row): boolean => after.index > oldest.logStartAfter;
    const goneCount = catalog.packs.findIndex(isKept);
    if (goneCount > 0) {
      catalog.hasGarbage = true;
      await catalog.update(({ packs }) => ({ packs: packs.filter(isKept) }));
    }
    await this.#reclaim(oldest.after.index - 1);
    return goneCount;
  }

  /** The newest pack that is older than the retention, and to whose end a restore is exact. */
  #oldestNeeded(packs: readonly Row[]): Row | undefined {
    const { catalog, clock, retentionMs } = this.#options;
    const last = packs.at(-1);
    if (last === undefined) return undefined;
    const ends = packs.map((row) => {
      const known = this.#ends.get(row) ?? { end: row.after };
      this.#ends.set(row, known);
      return known;
    });
    // The last element stands for the active segment, which has no age.
    const agesMs = this.#ages.of([...ends, { end: last.after }], clock.now(), retentionMs);
    const old = packs.filter((_, at) => (agesMs[at] ?? 0) > retentionMs);
    const chain = new Chain(catalog.ports.store, { packs: old, tail: [] });
    return chain.links.findLast((link) => chain.isExact(link, link.lastIndex, link.logStartAfter))
      ?.row;
  }

  /** Continues the pass through the packs with the state after the entry `index`. */
  async #reclaim(index: number): Promise<void> {
    const { catalog, examinedPacksMax } = this.#options;
    const { store, signal, retry } = catalog.ports;
    if (this.#pass.nextIndex === Infinity) {
      if (this.#pass.stateIndex === index) return;
      this.#pass = { stateIndex: index, nextIndex: 0 };
    }
    const { packs } = catalog;
    const left = packs.filter(({ before }) => before.index >= this.#pass.nextIndex);
    // A pack is compared with the next one.
    const part = left.slice(0, examinedPacksMax + 1);
    const state = await retry(() => stateAfter(store, packs, index, { signal }));
    const rows = await retry(async () => {
      const found: Row[] = [];
      for await (const row of packsWithRemoved(store, part, state, { signal })) found.push(row);
      return found;
    });
    const nextIndex = left[examinedPacksMax]?.before.index ?? Infinity;
    const pass = { ...this.#pass, nextIndex: nextIndex > index ? Infinity : nextIndex };
    await this.#rewriteAll(rows, state, () => (this.#pass = pass));
  }

  /** A pack that cannot be rewritten does not keep the others from it. Its error is thrown last. */
  async #rewriteAll(
    rows: readonly Row[],
    removed: ReplayedState | undefined,
    onTriedAll?: () => void,
  ): Promise<void> {
    let failure: ProglogError | undefined;
    for (const row of rows) {
      await this.#rewrite(row, removed).catch((error: unknown) => {
        if (!(error instanceof ProglogError)) throw error;
        if (error.code !== "DATA_LOSS" && error.code !== "UNSUPPORTED_COMPRESSION") throw error;
        failure ??= error;
      });
    }
    onTriedAll?.();
    if (failure !== undefined) throw failure;
  }

  async #rewrite(former: Row, removed: ReplayedState | undefined): Promise<void> {
    const { catalog, clock, bytesPerSecond, onRewritten } = this.#options;
    const { store, signal, retry } = catalog.ports;
    const pause =
      bytesPerSecond === Infinity
        ? undefined
        : (bytes: number) => wait(clock, (1_000 * bytes) / bytesPerSecond, signal);
    const options = { erasures: catalog.head.erasures, removed, pause, signal };
    const pack = await retry(() => rewritePack(store, former, options));
    if (pack === undefined) return;
    const row = await catalog.upload(pack);
    const end = this.#ends.get(former);
    if (end !== undefined) this.#ends.set(row, end);
    try {
      await catalog.update(({ packs }) => ({
        packs: packs.map((each) => (each === former ? row : each)),
      }));
    } finally {
      catalog.release(row);
      catalog.release(former);
    }
    onRewritten(row);
  }
}
