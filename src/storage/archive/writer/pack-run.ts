import { hasCode, ProglogError } from "#base";
import type { Clock } from "#base";
import type { Frames, KnownErasure, PrefixMarker, SideState } from "#storage/log";
import { encodeFrames } from "#storage/log";
import type { Catalog } from "../catalog/catalog.ts";
import { readIntactPart } from "../catalog/view.ts";
import * as limits from "../limits.ts";
import { stateAfter } from "../packs/cleanup.ts";
import type { Pack } from "../packs/pack.ts";
import { inThreadFor, nextStateIndex, PackBuilder } from "../packs/pack.ts";
import { isSparse, type Row } from "../packs/row.ts";
import type { BackupSource } from "../packs/source.ts";
import { PackSpool, type SpoolOptions } from "../packs/spool.ts";
import { type ReadAccess, readObject, readSide } from "../packs/stored.ts";
import { isFrozen } from "../stores/object-store.ts";

/** A range of entries that is missing from the archive, because the log deleted them before they were packed. */
export interface Gap {
  readonly fromIndex: number;
  readonly toIndex: number;
}

/** Log messages for the two reasons why the archive can lack a range of entries. */
export const LOST_REASON =
  "the archive object containing these entries is lost, and the entries have already been deleted from the log. The archive cannot be restored to a point in this range";
export const GAP_REASON: string =
  "these entries were deleted from the log before they were archived in a pack (a long-term archive object). The archive cannot be restored to a point in this range. " +
  "If the entries included erasures, the erased records may remain in older packs until those packs expire";

/**
 * Returns the index ranges between `previousEnd` and the last pack that no pack covers, or that a merge had dropped
 * below the log start. Entries before an archive's first pack do not count as a gap.
 */
export function gapsAfter(packs: readonly Row[], previousEnd: number): Gap[] {
  const added = packs.slice(packs.findLastIndex(({ after }) => after.index <= previousEnd) + 1);
  return added.flatMap((row, at) => {
    const fromIndex = added[at - 1]?.after.index ?? previousEnd;
    const isNew = previousEnd > 0 && fromIndex <= row.before.index;
    const endIndex = isNew ? firstKnownIndexOf(row) : row.before.index;
    return fromIndex > 0 && fromIndex < endIndex ? { fromIndex, toIndex: endIndex - 1 } : [];
  });
}

/**
 * The index from which a pack has every erasure. A sparse pack takes the erasures of skipped entries from its final log
 * state, which can lack those from before its log start.
 */
function firstKnownIndexOf(row: Row): number {
  return Math.max(row.before.index, isSparse(row) ? row.logStartAfter : 0);
}

export interface PackRunOptions {
  readonly catalog: Catalog;
  readonly source: BackupSource;
  readonly clock: Clock;
  readonly uploadsMax: number;
  /** The interval at which uploaded packs are added to `head`. With `Infinity`, they are added only at the end. */
  readonly listAfterMs: number;
  /** Builds the next pack from the archive's tail objects. Returns undefined if they have no usable entries. */
  readonly packOfTail?: () => Promise<Pack | undefined>;
  /** Selects existing packs to remove from `head`, in the same write that adds the new packs. */
  readonly isWithdrawn?: (row: Row) => boolean;
  readonly onUploaded: (row: Row) => void;
  /**
   * Called to report that the packs before `beforeIndex` may still contain erased records. This happens if an erasure's
   * entry was never packed, and the log has already dropped the erasure's offset ranges from its state. The archive
   * then cannot determine which records to erase. The callback runs before the next pack is added to `head`, because
   * the problem cannot be detected afterwards.
   */
  readonly onMissedErasures?: (beforeIndex: number) => void;
  /** Called after each write of `head`. */
  readonly onListed: () => Promise<void> | void;
}

interface Uploaded {
  readonly row: Row;
  readonly erasures: readonly KnownErasure[];
}

/**
 * One pass that copies log entries into packs, starting after the last pack in `head`. Both backups and the continuous
 * archive writer use it. Only one `PackRun` may be active per archive. If it fails, the next one starts again after the
 * last pack in `head`.
 */
export class PackRun {
  /** The index after the last pack that was made; 0 if there is none. */
  nextIndex: number;
  /**
   * The index that the archive must reach before the packs built so far can be restored. Those packs may omit records
   * that later entries removed. All such removals are at or before this index.
   */
  requiredCommitIndex = 0;
  readonly #options: PackRunOptions;
  /** The uploads in progress, in index order. */
  readonly #uploading: Promise<Uploaded>[] = [];
  readonly #unlisted: Uploaded[] = [];
  #listedAtMs: number;
  /** The number of erasures in the packs built since the last `#listAll`. A high count triggers an update of `head`. */
  #erasureCount = 0;
  /**
   * Erasures up to this index were committed before the archive's first pack was built, so no pack contains the erased
   * records. 0 unless this `PackRun` started with an empty archive.
   */
  #appliedIndex = 0;

  private constructor(options: PackRunOptions) {
    this.#options = options;
    this.nextIndex = options.catalog.head.packsEnd;
    this.#listedAtMs = options.clock.monotonic();
  }

  /**
   * Runs `copy`, and lists the resulting packs in `head`. If `copy` fails, packs that are not yet listed are abandoned.
   */
  static async with(options: PackRunOptions, copy: (run: PackRun) => Promise<void>): Promise<void> {
    await options.catalog.settle();
    const run = new PackRun(options);
    try {
      await copy(run);
      await run.#listAll();
    } finally {
      for (const result of await Promise.allSettled(run.#uploading)) {
        if (result.status === "fulfilled") run.#unlisted.push(result.value);
      }
      for (const { row } of run.#unlisted) options.catalog.release(row);
      options.catalog.endReservations();
    }
  }

  /**
   * Makes packs of the entries up to `lastIndex` that the log still has. `firstIndex` is the log's first index at the
   * time of the call.
   */
  async copy(firstIndex: number, lastIndex: number): Promise<void> {
    const { clock, uploadsMax, listAfterMs, onMissedErasures } = this.#options;
    if (this.nextIndex === 0) this.#appliedIndex = lastIndex;
    for (let from = Math.max(this.nextIndex, firstIndex); from <= lastIndex;) {
      const pack = (await this.#packBeforeGap(from)) ?? (await this.#packFrom(from, lastIndex));
      if (typeof pack === "number") {
        from = pack;
        continue;
      }
      if (
        this.nextIndex > 0 &&
        pack.forgottenIndex >= Math.max(this.nextIndex, this.#appliedIndex + 1)
      ) {
        onMissedErasures?.(this.nextIndex);
      }
      const upload = this.#upload(pack, this.nextIndex);
      // Uploads are awaited later, in index order. Attach a handler now, so that a failure in the meantime does not
      // cause an unhandled rejection.
      upload.catch(() => undefined);
      this.#uploading.push(upload);
      this.nextIndex = pack.facts.after.index;
      from = Math.max(from, this.nextIndex);
      this.requiredCommitIndex = Math.max(this.requiredCommitIndex, pack.facts.requiredCommitIndex);
      if (this.#uploading.length >= uploadsMax) await this.#awaitUpload();
      this.#erasureCount += pack.erasures.length;
      const isCrowded = this.#erasureCount >= limits.listedErasuresMax && listAfterMs !== Infinity;
      if (isCrowded) await this.#listAll();
      else if (clock.monotonic() - this.#listedAtMs >= listAfterMs) await this.#list();
    }
  }

  /**
   * If the log has deleted entries before `firstIndex` that are not in a pack yet, builds a pack from the tail objects,
   * which may be their only copy. This must happen first: once `head` lists a later pack, those tail objects count as
   * obsolete and are deleted.
   */
  async #packBeforeGap(firstIndex: number): Promise<Pack | undefined> {
    const { packOfTail } = this.#options;
    if (packOfTail === undefined || this.nextIndex === 0 || firstIndex === this.nextIndex) {
      return undefined;
    }
    await this.#listAll();
    return packOfTail();
  }

  /** Builds a pack that starts at `fromIndex`. If none can start there, returns the next index to try instead. */
  async #packFrom(fromIndex: number, lastIndex: number): Promise<Pack | number> {
    const { catalog, source, listAfterMs } = this.#options;
    const { store, retry, signal, spoolDirectories } = catalog.ports;
    const archivedStateAt = async (index: number): Promise<PrefixMarker | undefined> => {
      if (index !== this.nextIndex) return undefined;
      while (this.#uploading.length > 0) await this.#awaitUpload();
      const last = this.#unlisted.at(-1)?.row ?? catalog.packs.at(-1);
      return stateInPacks(catalog.ports, last === undefined ? [] : [last], index, source);
    };
    const inThread = inThreadFor(store, () => catalog.reserveName());
    const options = {
      signal,
      needsMd5: store.needsMd5,
      archivedStateAt,
      inThread,
      spoolDirectories,
    };
    try {
      return await retry(() => source.pack(fromIndex, lastIndex, options));
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      if (error.code === "OFFSET_OUT_OF_RANGE") return this.#firstIndexAfter(fromIndex);
      // A pack must begin with the log state at its first entry. That state is unknown if the entry is inside a sparse
      // segment and the previous pack is lost. Resume at the next index with a known state, so that new records are
      // still archived. This leaves a gap, which is filled when the lost pack is repaired.
      const stateIndex = nextStateIndex(error);
      if (catalog.head.kind === "continuous" && stateIndex !== undefined) return stateIndex;
      // The local log is damaged, so every attempt will fail here until it is repaired. Add the packs uploaded so far
      // to `head`, or each retry would upload them again.
      if (error.code === "DATA_LOSS" && listAfterMs !== Infinity) await this.#listAll();
      throw error;
    }
  }

  /** Called when retention has deleted entry `index` before it was archived. Returns the log's new first index. */
  async #firstIndexAfter(index: number): Promise<number> {
    const { catalog, source } = this.#options;
    const { retry, signal } = catalog.ports;
    const { firstIndex, commitIndex } = await retry(() => source.barrier(signal));
    // The archive will lack the deleted entries, so it can be restored only to a point after their deletion. The entry
    // that advanced the log start is at or before `commitIndex`, so require the archive to reach that index.
    this.requiredCommitIndex = Math.max(this.requiredCommitIndex, commitIndex);
    if (firstIndex > index) return firstIndex;
    const message = `retention deleted entries after index ${index} while they were being copied: try again`;
    throw new ProglogError("UNAVAILABLE", message);
  }

  async #upload(pack: Pack, previousEnd: number): Promise<Uploaded> {
    const { catalog, onUploaded } = this.#options;
    const first = pack.facts.before.index;
    const isGap = previousEnd > 0 && first > previousEnd;
    // An erasure is normally added to `head` together with the pack that contains its entry. An erasure whose entry
    // falls in a gap has no such pack, and would never be applied to the older packs. So look for these erasures in the
    // log state and in the tail objects, and add them to `head` together with this pack.
    const giveUp = async (error: unknown): Promise<never> => {
      await pack.release?.();
      throw error;
    };
    const inTail = isGap ? await tailErasures(catalog).catch(giveUp) : undefined;
    const known = inTail === undefined ? [] : [...pack.earlierErasures, ...inTail.found];
    const missed = known.filter(({ index }) => index >= previousEnd && index < first);
    const row = await catalog.upload(pack);
    onUploaded(row);
    return { row, erasures: [...missed, ...pack.erasures] };
  }

  async #awaitUpload(): Promise<void> {
    const uploaded = await this.#uploading.shift();
    if (uploaded !== undefined) this.#unlisted.push(uploaded);
  }

  async #listAll(): Promise<void> {
    while (this.#uploading.length > 0) await this.#awaitUpload();
    this.#erasureCount = 0;
    await this.#list();
  }

  /**
   * Adds the uploaded packs to `head`. The same compare-and-swap adds their erasures to the pending ones, so a crash
   * cannot leave a pack in `head` whose erasures are never applied.
   */
  async #list(): Promise<void> {
    const { catalog, clock, isWithdrawn = () => false, onListed } = this.#options;
    const added = this.#unlisted;
    if (added.length === 0) return;
    const all = added.flatMap(({ erasures }) => erasures);
    // A backup to a tar file writes `head` only once, so it adds every erasure in the log's history at once, which can
    // exceed `headErasuresMax`. In that case, omit the erasures that were already applied when the packs were built.
    const erasures =
      all.length <= limits.headErasuresMax
        ? all
        : all.filter(({ index }) => index > this.#appliedIndex);
    await catalog.update(({ head, packs }) => ({
      packs: [...packs.filter((row) => !isWithdrawn(row)), ...added.map(({ row }) => row)],
      erasures: [...head.erasures, ...erasures],
    }));
    this.#listedAtMs = clock.monotonic();
    for (const { row } of added.splice(0)) catalog.release(row);
    await onListed();
  }
}

/**
 * Returns the log state before entry `index`, using a pack that begins or ends at that position. Returns undefined if
 * there is no such pack that can be read.
 */
export async function stateInPacks(
  access: ReadAccess,
  packs: readonly Row[],
  index: number,
  source: Pick<BackupSource, "newState">,
): Promise<PrefixMarker | undefined> {
  const unlessUnreadable = (error: unknown): undefined => {
    if (!hasCode(error, "DATA_LOSS") && !isFrozen(error)) throw error;
  };
  const next = packs.find(({ before }) => before.index === index);
  const side = next && (await readSide(access, next).catch(unlessUnreadable));
  const previous = packs.find(({ after }) => after.index === index);
  if (side !== undefined || previous === undefined) return side;
  const replay = stateAfter(access, [previous], index - 1, source.newState());
  return (await replay.catch(unlessUnreadable))?.marker();
}

export interface TailErasures {
  readonly found: readonly KnownErasure[];
  /** Whether all objects are intact. */
  readonly isWhole: boolean;
  /** The metadata of the tail objects, up to but not including the first damaged object. */
  readonly rows: readonly Row[];
}

/** Reads the erasures from the archive's tail objects, stopping at the first missing or damaged object. */
export async function tailErasures(catalog: Catalog): Promise<TailErasures> {
  const { store, signal, retry } = catalog.ports;
  if (catalog.head.tails.length === 0) return { found: [], isWhole: true, rows: [] };
  try {
    const view = await retry(() => readIntactPart(store, { signal }));
    const found = view?.erasures.slice(view.head.erasures.length) ?? [];
    return {
      found,
      isWhole: view !== undefined && view.damage === undefined,
      rows: view?.tail ?? [],
    };
  } catch (error) {
    if (!hasCode(error, "DATA_LOSS")) throw error;
    return { found: [], isWhole: false, rows: [] };
  }
}

/**
 * Builds the next pack after the pack `last`, when the local log has already deleted the entries for it. The entries
 * are downloaded from the archive's tail objects, which hold entries that are not in a pack yet. Stops adding tail
 * objects when the pack would exceed `packBytesMax`.
 */
export async function packOfTail(
  access: ReadAccess,
  last: Row,
  tail: readonly Row[],
  above: SideState,
  options: SpoolOptions,
): Promise<Pack> {
  const state = await stateAfter(access, [last], last.after.index - 1, above);
  const builder = await PackBuilder.after(state.marker());
  return PackSpool.with(options, async (spool) => {
    const frames = async ({ entries }: Frames): Promise<void> => {
      // A tail object can overlap the last pack, so omit the entries that are already packed.
      const later = entries.filter(({ index }) => index >= builder.entries.after.index);
      if (later.length === 0) return;
      const step = encodeFrames(later);
      builder.add(step);
      await spool.add(step.bytes);
    };
    let requiredCommitIndex = 0;
    for (const row of tail) {
      const isFull = builder.entries.logBytes + row.sectionBytes.log > limits.packBytesMax;
      if (isFull && builder.entries.logBytes > 0) break;
      await readObject(access, row, { frames });
      requiredCommitIndex = Math.max(requiredCommitIndex, row.requiredCommitIndex);
    }
    return builder.finishSpooled(requiredCommitIndex, spool);
  });
}
