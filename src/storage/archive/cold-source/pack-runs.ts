import { type PartitionId, remainsOfChunk, type RunPack, type RunSource } from "#storage/log";
import { undefinedIfDamaged } from "../packs/cleanup.ts";
import { isSorted, keyOf, objectOf, type Row } from "../packs/row.ts";
import type { Download, SortedPacks } from "../packs/sorted-pack.ts";
import { type ReadAccess, readOffsetIndex, readRange } from "../packs/stored.ts";
import type { ListedPacks } from "./listed-packs.ts";

interface Listing {
  readonly known: () => ListedPacks | undefined;
  readonly load: () => Promise<ListedPacks>;
}

/**
 * Finds a partition's runs (consecutive batches) in sorted packs, using the cached catalog. If a pack has since been
 * replaced, the read fails. The reader then falls back to reading whole entries, which refreshes the catalog.
 */
export class PackRuns implements RunSource {
  readonly #access: ReadAccess;
  readonly #packs: SortedPacks;
  readonly #listing: Listing;

  constructor(access: ReadAccess, packs: SortedPacks, listing: Listing) {
    this.#access = access;
    this.#packs = packs;
    this.#listing = listing;
  }

  mayBeSorted(index: number): boolean {
    const row = sortedRowWith(this.#listing.known(), index);
    const pack = row && this.#packs.known(row);
    return row !== undefined && (pack === undefined || pack.chunkWith(index) !== undefined);
  }

  async runsAt(index: number, id: PartitionId): ReturnType<RunSource["runsAt"]> {
    const row = sortedRowWith(this.#listing.known() ?? (await this.#listing.load()), index);
    if (row === undefined) return undefined;
    const object = objectOf(row);
    const sorted = await this.#packs.open(row, (range) => readRange(this.#access, object, range));
    if (sorted === undefined) return undefined;
    const { store } = this.#access;
    const pack: RunPack = {
      key: keyOf(row),
      firstIndex: row.before.index,
      requiredCommitIndex: row.requiredCommitIndex,
      read: (from, to, signal) => readRange({ store, signal }, object, { from, to }),
    };
    return { runs: sorted.runsOf(id).map((run) => ({ ...run, pack })), nextIndex: row.after.index };
  }

  async remainsAt(index: number, signal: AbortSignal): ReturnType<RunSource["remainsAt"]> {
    const row = sortedRowWith(await this.#listing.load(), index);
    return row && this.#remainsIn(row, index, signal).catch(undefinedIfDamaged);
  }

  async #remainsIn(
    row: Row,
    index: number,
    signal: AbortSignal,
  ): ReturnType<RunSource["remainsAt"]> {
    const access = { store: this.#access.store, signal };
    const download: Download = (range) => readRange(access, objectOf(row), range);
    const pack = await this.#packs.open(row, download);
    const chunk = pack?.chunkWith(index);
    if (pack === undefined || chunk === undefined) return undefined;
    const bytes = Buffer.allocUnsafeSlow(chunk.sizeBytes);
    await pack.read(download, bytes, chunk.position);
    const offsets = await readOffsetIndex(access, row).catch(undefinedIfDamaged);
    const starts = Array.from(
      { length: offsets?.rows ?? 0 },
      (_, at) => offsets?.row(at)?.position ?? 0,
    );
    const { requiredCommitIndex } = row;
    return {
      ...remainsOfChunk(chunk, bytes, starts),
      nextIndex: chunk.entries.to,
      requiredCommitIndex,
    };
  }
}

function sortedRowWith(listed: ListedPacks | undefined, index: number): Row | undefined {
  const row = listed?.from(index);
  return row !== undefined && row.before.index <= index && isSorted(row) ? row : undefined;
}
