/**
 * Removes erased and expired records from an archive. Objects never change, so a pack is rewritten under a new name. An
 * erasure takes these durable steps, and after a crash the next writer continues from `head` alone:
 *
 * 1. Upload the packs without the records. After a crash they are unlisted garbage, and the erasure is still in `head`,
 *    so the work begins again.
 * 2. Swap `head` to list them in place of the old ones. After a crash the packs are examined again, and need no
 *    rewrite.
 * 3. Swap `head` to remove the erasure. Until this step, restores apply the erasure from `head`.
 * 4. Sweep the old packs. After a crash they still have the content, until the sweep that every session and every
 *    backup makes.
 *
 * In an archive that is the only copy, step 4 comes before step 3. The sweep may have to keep a pack there, and the
 * erasure must then stay pending.
 *
 * A lost pack cannot be rewritten, so its erasures wait for its repair. If it has only entries below the log start, no
 * repair will come and no live record needs it, so step 2 unlists it instead.
 *
 * Retention replaces packs with steps 1, 2 and 4, or only unlists and sweeps them. From feature level 6 on, it merges
 * neighbours into one sparse pack (`pack-merger.ts`). Below that level, it rewrites each pack on its own.
 *
 * A merge changes no erasure in `head`. Its result has no content that its inputs lack, and erasures are searched in
 * the packs that are listed at the time. One swap lists the result and unlists all inputs. If the archive is the only
 * copy, the result is read back before the swap, so `verifiedEnd` stays valid wherever it points.
 */
import { assert, below, ProglogError, SPARSE_LEVEL } from "#base";
import { ProofFailed } from "#storage/log";
import type { KnownErasure, Proven, ReplayedState } from "#storage/log";
import * as logLimits from "../../log/limits.ts";
import { isDeposed } from "../catalog/catalog.ts";
import { erasuresInKept, sweepAll } from "../catalog/sweep.ts";
import * as limits from "../limits.ts";
import { packsWithErased, packsWithRemoved, rewritePack, stateAfter } from "../packs/cleanup.ts";
import type { Pack } from "../packs/pack.ts";
import { isBelowLogStart } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import { Chain } from "../restore/chain.ts";
import { isFrozen } from "../stores/object-store.ts";
import type { PackAges } from "./pack-ages.ts";
import { PackMerger } from "./pack-merger.ts";
import type { PackMergerOptions } from "./pack-merger.ts";

export interface CleanerOptions extends PackMergerOptions {
  /** How far back a restore can go; 0 means unlimited. */
  readonly retentionMs: number;
  readonly ages: PackAges;
  /** Whether erasures or repairs may be waiting for `clean` to return. Default: retention runs to its end. */
  readonly isAwaited?: () => boolean;
  /** Called when a new pack is listed, with the number of packs that it replaces. */
  readonly onRewritten: (row: Row, replacedCount: number) => void;
  /** Called when a replacement lacked live records, so that the input packs are kept. */
  readonly onUnproven: (inputs: readonly Row[], failure: ProofFailed) => void;
  /** Called with the number of erasures whose content is now gone from all objects. */
  readonly onErased?: (count: number) => void;
  /** Called with the number of expired packs that were removed from the catalog. */
  readonly onExpired: (count: number) => void;
  /** Called when a lost pack is removed from the catalog because it may contain erased records. */
  readonly onDropped?: (row: Row) => void;
}

/** Some consecutive packs, and a function that makes the one to replace them, if any. */
interface Replacing {
  readonly originals: readonly Row[];
  readonly make: () => Promise<Proven<Pack> | undefined>;
}

/**
 * If a pack cannot be rewritten, the others still are, and its error is thrown last. Calls must not
 * overlap, but packs may be added meanwhile.
 */
export class Cleaner {
  readonly #options: CleanerOptions;
  readonly #merger: PackMerger;
  /**
   * The progress of the rewrite pass used below feature level 6: the index of its state, and of the next pack to
   * examine.
   */
  #pass: { stateIndex: number; nextIndex: number } | undefined;
  /** The monotonic time until which retention continues even if other work waits. */
  #turnEndMs = 0;

  constructor(options: CleanerOptions) {
    this.#options = options;
    this.#merger = new PackMerger(options);
  }

  /**
   * Runs erasure, retention and the sweep. Returns whether retention has made progress, and has left more for the next
   * call.
   */
  async clean(): Promise<boolean> {
    const { catalog, clock } = this.#options;
    const failures: ProglogError[] = [];
    const note = (error: unknown): void => {
      if (!(error instanceof ProglogError) || !isLasting(error)) throw error;
      failures.push(error);
    };
    const begunAtMs = clock.monotonic();
    await this.erase().catch(note);
    // Retention gets as much time as the erasures took, so that steady erasures cannot starve it.
    const erasingMs = clock.monotonic() - begunAtMs;
    this.#turnEndMs = clock.monotonic() + erasingMs;
    const hasMore = await this.#expire().catch(note);
    if (catalog.hasGarbage) await sweepAll(catalog);
    if (failures[0] !== undefined) throw failures[0];
    return hasMore === true;
  }

  /** Replaces the packs with records of the erasures in `head`. */
  async erase(): Promise<void> {
    const { catalog, onErased } = this.#options;
    const { ports } = catalog;
    if (catalog.head.erasures.length === 0) return;
    await catalog.settle();
    const { packs } = catalog;
    const pending = catalog.head.erasures;
    const found = await ports.retry(() => packsWithErased(ports, packs, pending));
    const failures = new Map<Row, ProglogError>();
    await this.#replaceAll(this.#rewritesOf(found.keys(), undefined), failures);
    await this.#dropObsolete(failures);
    // Only the erasures with records in a failed pack stay pending. If one bad pack kept them all, `head` would grow
    // until it reaches its size limit.
    const done = new Set(pending);
    for (const row of failures.keys()) {
      for (const erasure of found.get(row) ?? []) done.delete(erasure);
    }
    const { isOnlyCopy } = catalog.head;
    const blocked = isOnlyCopy ? await this.#sweepErased(done) : undefined;
    if (done.size > 0) {
      // Even if no pack was rewritten, a late upload of a previous writer can have the content.
      catalog.hasGarbage = true;
      await catalog.update(({ head }) => ({
        erasures: head.erasures.filter((erasure) => !done.has(erasure)),
      }));
      // `clean` sweeps too, but only after the retention, which can take much longer.
      if (!isOnlyCopy) await sweepAll(catalog);
      onErased?.(done.size);
    }
    throwFirst(failures);
    if (blocked !== undefined) throw blocked;
  }

  /** Unlists the lost packs below the log start, and takes them out of `failures`. */
  async #dropObsolete(failures: Map<Row, ProglogError>): Promise<void> {
    const { catalog, lostPacks, onDropped } = this.#options;
    // A known loss is not enough: an operator may have put the pack back since the scrub read it.
    const dropped = (lostPacks?.() ?? []).filter(
      (row) => failures.get(row)?.code === "DATA_LOSS" && isBelowLogStart(row, catalog.packs),
    );
    if (dropped.length === 0) return;
    catalog.hasGarbage = true;
    await catalog.update(({ packs }) => ({ packs: packs.filter((row) => !dropped.includes(row)) }));
    for (const row of dropped) {
      failures.delete(row);
      onDropped?.(row);
    }
  }

  /**
   * Sweeps an archive that is the only copy. If the sweep must keep packs, removes their erasures from `done` and
   * returns an error that says why.
   */
  async #sweepErased(done: Set<KnownErasure>): Promise<ProglogError | undefined> {
    const { catalog } = this.#options;
    const { ports } = catalog;
    const kept = new Set<string>();
    await sweepAll(catalog, (key) => void kept.add(key));
    let blocked: ProglogError | undefined;
    for (const key of kept) {
      const waiting = await ports.retry(() => erasuresInKept(catalog, key, [...done]));
      for (const erasure of waiting) done.delete(erasure);
      if (waiting.length === 0) continue;
      const message =
        `${key} in the archive ${ports.store.location} may contain both erased content and the only copy of other records, but it is not listed in the archive's catalog. ` +
        "Replace it with an intact copy and rebuild the catalog, or delete it and accept the loss of those records";
      blocked ??= new ProglogError("DATA_LOSS", message, { details: { key } });
    }
    return blocked;
  }

  /**
   * Removes the data that no restore within the retention period needs: packs below the log start, and removed records
   * in other packs. Returns whether work remains, like `clean`.
   */
  async #expire(): Promise<boolean> {
    const { catalog, retentionMs, onExpired } = this.#options;
    if (retentionMs === 0) return false;
    await catalog.settle();
    const oldest = this.#oldestNeeded(catalog.packs);
    if (oldest === undefined) return false;
    const isKept = ({ after }: Row): boolean => after.index > oldest.logStartAfter;
    const expiredCount = catalog.packs.findIndex(isKept);
    if (expiredCount > 0) {
      catalog.hasGarbage = true;
      await catalog.update(({ packs }) => ({ packs: packs.filter(isKept) }));
      onExpired(expiredCount);
    }
    // Use the feature level of the oldest restorable point, not the newest: a log restored there must allow skips.
    if (oldest.featureLevel >= SPARSE_LEVEL) return this.#merge(oldest.after.index - 1);
    return this.#reclaim(oldest.after.index - 1);
  }

  get #isTurnOver(): boolean {
    const { clock, isAwaited } = this.#options;
    return isAwaited?.() === true && clock.monotonic() >= this.#turnEndMs;
  }

  /** Takes replacements from the queue until retention's time slice is over, but always at least one. */
  *#takeInTurn(queue: Replacing[]): Generator<Replacing, void> {
    for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
      yield next;
      if (this.#isTurnOver) return;
    }
  }

  /** Merges packs with the state after the entry `index`. Returns whether work remains, like `clean`. */
  async #merge(index: number): Promise<boolean> {
    const { catalog } = this.#options;
    const { ports } = catalog;
    const merger = this.#merger;
    if (!merger.hasWork(index)) return false;
    const state = await ports.retry(() => stateAfter(ports, catalog.packs, index));
    // With an incomplete state, the missing topics would count as deleted.
    if (state.topics.isIncomplete) return false;
    const failures = new Map<Row, ProglogError>();
    const isCut = await merger.examine(state);
    let hasMerged = false;
    let hasYielded = false;
    for (let round = 0; round < logLimits.mergeRoundsMax && !hasYielded; round++) {
      const merges = merger.plan(index).map((inputs) => ({
        originals: inputs.map(({ row }) => row),
        make: () => merger.merge(inputs, state),
      }));
      if (merges.length === 0) break;
      if ((await this.#replaceAll(this.#takeInTurn(merges), failures)) > 0) hasMerged = true;
      hasYielded = merges.length > 0 || this.#isTurnOver;
    }
    throwFirst(failures);
    return hasYielded || (isCut && hasMerged);
  }

  /**
   * The newest pack that is older than the retention, and to whose end a restore is exact. That end
   * is the earliest point that must stay restorable, so its state decides what may go: records that
   * were removed later are still needed.
   */
  #oldestNeeded(packs: readonly Row[]): Row | undefined {
    const { catalog, ages, retentionMs } = this.#options;
    const old = ages.olderThan(packs, retentionMs);
    return new Chain(catalog.ports, { packs: old, tail: [] }).lastExact?.row;
  }

  /**
   * Continues the pass through the packs with the state after the entry `index`. Returns whether work remains, like
   * `clean`.
   */
  async #reclaim(index: number): Promise<boolean> {
    const { catalog, examinedPacksMax } = this.#options;
    const { ports } = catalog;
    const { packs } = catalog;
    const pass = (this.#pass ??= this.#firstPass(index));
    if (pass.nextIndex === Infinity) {
      if (pass.stateIndex === index) return false;
      Object.assign(pass, { stateIndex: index, nextIndex: 0 });
    }
    const left = packs.filter(({ before }) => before.index >= pass.nextIndex);
    // Take one extra pack, because each pack is compared with its successor.
    const part = left.slice(0, examinedPacksMax + 1);
    const state = await ports.retry(() => stateAfter(ports, packs, index));
    const rows = await ports.retry(async () => {
      const found: Row[] = [];
      for await (const row of packsWithRemoved(ports, part, state)) found.push(row);
      return found;
    });
    const rewrites = this.#rewritesOf(rows, state);
    const failures = new Map<Row, ProglogError>();
    await this.#replaceAll(this.#takeInTurn(rewrites), failures);
    const nextIndex =
      (rewrites[0]?.originals[0] ?? left[examinedPacksMax])?.before.index ?? Infinity;
    pass.nextIndex = nextIndex > index ? Infinity : nextIndex;
    throwFirst(failures);
    return rewrites.length > 0;
  }

  /**
   * The first pass begins at a random step. If each leader began with the first one, and none led for a whole pass, the
   * later packs would never be examined. A partial pass has `stateIndex` 0, so a full pass follows it.
   */
  #firstPass(index: number): { stateIndex: number; nextIndex: number } {
    const { catalog, examinedPacksMax } = this.#options;
    const steps = catalog.packs.filter(
      ({ before }, at) => at % examinedPacksMax === 0 && before.index <= index,
    );
    const at = steps.length > 1 ? below(catalog.ports.random, steps.length) : 0;
    if (at === 0) return { stateIndex: index, nextIndex: 0 };
    return { stateIndex: 0, nextIndex: (steps[at] as Row).before.index };
  }

  #rewritesOf(rows: Iterable<Row>, removed: ReplayedState | undefined): Replacing[] {
    const { catalog, pause } = this.#options;
    const { ports } = catalog;
    return [...rows].map((row) => {
      const options = () => ({ erasures: catalog.head.erasures, removed, pause });
      return {
        originals: [row],
        make: () => ports.retry(() => rewritePack(ports, row, options())),
      };
    });
  }

  /**
   * Returns the number of new packs. `failures` collects the errors of single replacements, keyed by their first pack.
   */
  async #replaceAll(all: Iterable<Replacing>, failures: Map<Row, ProglogError>): Promise<number> {
    /** The uploads that `head` does not list yet, each with the packs that it replaces. */
    const uploaded = new Map<Row, readonly Row[]>();
    let bytes = 0;
    let count = 0;
    const { clock } = this.#options;
    const begunAtMs = clock.monotonic();
    let listAfterMs = limits.unlistedRewriteFirstMs;
    try {
      for (const each of all) {
        const row = await this.#upload(each).catch((error: unknown) => {
          if (!(error instanceof ProglogError)) throw error;
          const isPackError =
            error.code === "DATA_LOSS" || error.code === "UNSUPPORTED_COMPRESSION";
          if (error instanceof ProofFailed) this.#options.onUnproven(each.originals, error);
          else if (!isPackError && !isFrozen(error)) throw error;
          failures.set(each.originals[0] as Row, error);
        });
        if (row === undefined) continue;
        uploaded.set(row, each.originals);
        count += 1;
        for (const { sectionBytes } of each.originals) bytes += sectionBytes.log;
        const elapsedMs = clock.monotonic() - begunAtMs;
        if (
          elapsedMs < listAfterMs &&
          bytes < limits.unlistedRewriteBytesMax &&
          uploaded.size < limits.unlistedRewritePacksMax
        ) {
          continue;
        }
        bytes = 0;
        listAfterMs = Math.max(listAfterMs, 2 * elapsedMs);
        await this.#list(uploaded);
      }
    } finally {
      // List even after a failure, so that a store that fails often does not undo all progress.
      await this.#list(uploaded);
    }
    return count;
  }

  /** Returns the uploaded replacement; undefined if there is none. */
  async #upload({ make }: Replacing): Promise<Row | undefined> {
    const pack = await make();
    return pack && this.#options.catalog.upload(pack);
  }

  /** Replaces packs in the catalog, and empties `uploaded`. */
  async #list(uploaded: Map<Row, readonly Row[]>): Promise<void> {
    const { catalog, onRewritten } = this.#options;
    if (uploaded.size === 0) return;
    const results = [...uploaded];
    uploaded.clear();
    const replaced = new Map<Row, Row[]>();
    for (const [row, originals] of results) {
      for (const [at, each] of originals.entries()) replaced.set(each, at === 0 ? [row] : []);
    }
    try {
      await catalog.update(({ packs }) => {
        const count = packs.filter((each) => replaced.has(each)).length;
        assert(count === replaced.size, "only the cleaner replaces packs while it runs");
        return { packs: packs.flatMap((each) => replaced.get(each) ?? each) };
      });
    } finally {
      catalog.hasGarbage = true;
      for (const [row] of results) catalog.release(row);
    }
    for (const [row, originals] of results) onRewritten(row, originals.length);
  }
}

/** Whether an error is persistent: retrying this step soon would fail again, although other steps may succeed. */
export function isLasting(error: ProglogError): boolean {
  return error.code !== "UNAVAILABLE" && error.code !== "CANCELLED" && !isDeposed(error);
}

function throwFirst(failures: ReadonlyMap<Row, ProglogError>): void {
  // A failed proof has raised its own alert, and must not delay the sweep.
  const first = [...failures.values()].find((error) => !(error instanceof ProofFailed));
  if (first !== undefined) throw first;
}
