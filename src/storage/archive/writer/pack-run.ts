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
import type { Row } from "../packs/row.ts";
import type { BackupSource } from "../packs/source.ts";
import { PackSpool, type SpoolOptions } from "../packs/spool.ts";
import { type ReadAccess, readObject, readSide } from "../packs/stored.ts";
import { isFrozen } from "../stores/object-store.ts";

/** Entries that the log deleted before they were in a pack: from `fromIndex` to `toIndex`. */
export interface Gap {
  readonly fromIndex: number;
  readonly toIndex: number;
}

/** The gaps before the packs that were added since the packs ended at `previousEnd`. */
export function gapsAfter(packs: readonly Row[], previousEnd: number): Gap[] {
  const added = packs.slice(packs.findLastIndex(({ after }) => after.index <= previousEnd) + 1);
  return added.flatMap(({ before }, at) => {
    const fromIndex = added[at - 1]?.after.index ?? previousEnd;
    return fromIndex > 0 && fromIndex < before.index
      ? { fromIndex, toIndex: before.index - 1 }
      : [];
  });
}

export interface PackRunOptions {
  readonly catalog: Catalog;
  readonly source: BackupSource;
  readonly clock: Clock;
  readonly uploadsMax: number;
  /** Uploaded packs are listed together after this time; with `Infinity`, only at the end. */
  readonly listAfterMs: number;
  /** Makes the next pack from the stored tail; undefined if that has no usable entries. */
  readonly packOfTail?: () => Promise<Pack | undefined>;
  /** The packs that leave `head` in the write that lists the new ones. */
  readonly isWithdrawn?: (row: Row) => boolean;
  readonly onUploaded: (row: Row) => void;
  /**
   * Reports that the log has forgotten erasures whose entries no pack has, so the packs before this index may keep
   * their content. Called before the next pack is listed, because no later run notices it.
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
 * Copies a log into packs, from the end of those in `head`. Backups and the continuous writer share
 * it. An archive has one run at a time, and after an error the next one begins at `head` again.
 */
export class PackRun {
  /** The index after the last pack that was made; 0 if there is none. */
  nextIndex: number;
  /** The packs of this run can be restored only if the archive reaches this index. */
  requiredCommitIndex = 0;
  readonly #options: PackRunOptions;
  /** The uploads in progress, in index order. */
  readonly #uploading: Promise<Uploaded>[] = [];
  readonly #unlisted: Uploaded[] = [];
  #listedAtMs: number;
  /** The number of erasures in the packs built since the last `#listAll`. */
  #erasureCount = 0;
  /** In a new archive: the erasures up to this index were committed before any pack was read, so none has their content. */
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
      // The upload is awaited later, in its order. Until then its failure must not count as
      // unhandled.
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
   * The log has deleted the entries before `firstIndex`, so only the tail can still have them. The
   * next pack would end after that tail, and the sweep would delete it. So the tail becomes a pack
   * first.
   */
  async #packBeforeGap(firstIndex: number): Promise<Pack | undefined> {
    const { packOfTail } = this.#options;
    if (packOfTail === undefined || this.nextIndex === 0 || firstIndex === this.nextIndex) {
      return undefined;
    }
    await this.#listAll();
    return packOfTail();
  }

  /** The pack from `fromIndex` on or, if no pack can begin there, the next index at which one can. */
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
      // Leave a gap, so that new records are still archived. Repairing the lost pack fills the gap later.
      const stateIndex = nextStateIndex(error);
      if (catalog.head.kind === "continuous" && stateIndex !== undefined) return stateIndex;
      // The log is damaged here, and every run fails until it is repaired. The packs before the
      // damage are listed, or each of those runs would upload them again.
      if (error.code === "DATA_LOSS" && listAfterMs !== Infinity) await this.#listAll();
      throw error;
    }
  }

  /** Where the log begins, now that retention has deleted the entry `index`. */
  async #firstIndexAfter(index: number): Promise<number> {
    const { catalog, source } = this.#options;
    const { retry, signal } = catalog.ports;
    const { firstIndex, commitIndex } = await retry(() => source.barrier(signal));
    // A restore needs the deleted entries unless its target is at or after the entry that moved the log start.
    this.requiredCommitIndex = Math.max(this.requiredCommitIndex, commitIndex);
    if (firstIndex > index) return firstIndex;
    const message = `retention deleted entries after index ${index} while they were being copied: try again`;
    throw new ProglogError("UNAVAILABLE", message);
  }

  async #upload(pack: Pack, previousEnd: number): Promise<Uploaded> {
    const { catalog, onUploaded } = this.#options;
    const first = pack.facts.before.index;
    const isGap = previousEnd > 0 && first > previousEnd;
    // Erasures enter `head` with the pack that has their entry, and the entries of a gap get no
    // pack. So this pack brings those that are still known: from the log's state, and from the
    // tail.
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
   * Lists the uploaded packs. Their erasures enter `head` in the same swap, so no crash separates
   * them.
   */
  async #list(): Promise<void> {
    const { catalog, clock, isWithdrawn = () => false, onListed } = this.#options;
    const added = this.#unlisted;
    if (added.length === 0) return;
    const all = added.flatMap(({ erasures }) => erasures);
    // A tar file has a single `head` for all erasures in the log's history. If they do not fit, omit those already
    // applied.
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

/** The state before an entry, from a pack that begins or ends there. Undefined if no readable one does. */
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
  /** The objects before the first damaged one. */
  readonly rows: readonly Row[];
}

/** The erasures in the intact objects of the stored tail. */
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

/** Builds the pack after `last` from as many tail objects as fit. Used for entries that the log no longer has. */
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
      // A tail object can begin inside the last pack.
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
