import { assert, ProglogError } from "#base";
import { encodeLogStart, flagsOfTable, ReplayedState, topicsIn } from "#storage/log";
import type { Control, Frames, PrefixMarker, TopicTable } from "#storage/log";
import { isIncomplete } from "../catalog/head.ts";
import { isSparse, keyOf, objectBytes, objectOf, PACK_PREFIX } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import { damagedObject, harmlessDamage, readObject, readRow } from "../packs/stored.ts";
import { isFrozen, type ReadableStore } from "../stores/object-store.ts";
import type { Link } from "./chain.ts";
import { withAdvice } from "./damage.ts";
import { Downloads } from "./downloads.ts";
import { describe, whyIncomplete } from "./plan.ts";
import type { ArchiveDescription } from "./plan.ts";
import { Reading, sizeOf } from "./reading.ts";
import type { Progress, ReadOptions } from "./reading.ts";

export interface VerifyOptions extends ReadOptions {
  readonly onProgress?: ((progress: Progress) => void) | undefined;
}

/**
 * Reads every byte that a restore could use, up to the archive's current end. Entries are also replayed, except those
 * in sparse packs.
 *
 * Throws `DATA_LOSS` at the first damaged or missing object. Damage that costs no record is reported last, so that it
 * hides no loss. Throws `UNAVAILABLE` if all objects are intact, but the latest backup run or a continuous archive's
 * initial upload has not completed.
 */
export async function verifyArchive(options: VerifyOptions): Promise<ArchiveDescription> {
  const { onProgress } = options;
  const store = Downloads.of(options);
  const reading = await Reading.open({ ...options, store });
  const totalBytes = sizeOf(reading.chain.links.map(({ row }) => row));
  const end = reading.chain.links.at(-1)?.lastIndex ?? 0;
  let state: ReplayedState | undefined;
  let doneBytes = 0;
  const damaged = new Set<string>();
  const choose = (index: number): Link => {
    const link = reading.chain.from(index);
    assert(link !== undefined, "an archive that is read again is not shorter");
    return link;
  };
  const check = async (row: Row): Promise<void> => {
    let readBytes = doneBytes;
    const side = (marker: PrefixMarker): void => {
      const index = state?.cursor.index ?? 0;
      if (index < marker.firstIndex) {
        state = new ReplayedState(marker);
      } else if (state !== undefined && index === marker.firstIndex) {
        checkState(store, row, marker, state);
      }
    };
    const frames = ({ entries, bytes }: Frames): void => {
      assert(state !== undefined, "an archive begins with a pack");
      for (const entry of isSparse(row) ? [] : entries) {
        if (entry.index === state.cursor.index) state.apply(entry);
      }
      readBytes += bytes.length;
      const index = state.cursor.index - 1;
      onProgress?.({ doneBytes: Math.min(readBytes, totalBytes), totalBytes, index });
    };
    const after = (marker: PrefixMarker): void => void (state = new ReplayedState(marker));
    const condition = await readObject(reading, row, { side, frames, after });
    if (condition === "damaged") damaged.add(keyOf(row));
    doneBytes += objectBytes(row);
  };
  await withAdvice(reading, async () => {
    await reading.each({ firstIndex: 1, lastIndex: end }, choose, check);
    if (reading.view.damage !== undefined) throw reading.view.damage;
  });
  onProgress?.({ doneBytes: totalBytes, totalBytes, index: end });
  if (damaged.size > 0) throw harmlessDamage(store, [...damaged]);
  const { head, nextIndex } = reading.view;
  if (!isIncomplete(head, nextIndex)) return describe(reading);
  const message = `the objects in ${store.location} are intact, but the archive is not complete: ${whyIncomplete(head)}`;
  throw new ProglogError("UNAVAILABLE", message);
}

/**
 * Throws `DATA_LOSS` if a pack with entries at or after `fromIndex` is missing or has the wrong size.
 *
 * `planRestore` and `describeArchive` assume that the packs in `head` exist. This checks that cheaply, by listing the
 * store. It reads a pack in full only if `head` marks it as lost, so it misses corruption in other packs. It does not
 * report packs in an offline storage class either.
 */
export async function checkPacksListed(options: ReadOptions, fromIndex = 0): Promise<void> {
  const reading = await Reading.open(options);
  const { store, signal } = reading;
  const check = async (): Promise<void> => {
    const lost = new Set(reading.view.head.lostPacks);
    const sizes = new Map<string, number>();
    for await (const { key, sizeBytes } of store.list(PACK_PREFIX, { signal })) {
      sizes.set(key, sizeBytes);
    }
    for (const row of reading.view.packs) {
      const pack = objectOf(row);
      if (row.after.index <= fromIndex) continue;
      // Read a suspect pack before reporting it. The store's listing may be stale, and an operator may have put back a
      // pack that `head` still marks as lost.
      if (sizes.get(pack.key) !== pack.sizeBytes) await readRow(reading, pack);
      if (!lost.has(row.before.index)) continue;
      await readObject(reading, row, { frames: () => undefined }).catch((error: unknown) => {
        if (!isFrozen(error)) throw error;
      });
    }
  };
  await withAdvice(reading, () => reading.run(check));
}

/**
 * Throws `DATA_LOSS` if the state stored at the start of a pack differs from the result of replaying the earlier
 * entries. The producer table is not compared, because different proglog releases evict different producers from it.
 */
export function checkState(
  store: ReadableStore,
  row: Row,
  side: PrefixMarker,
  { control, topics }: { readonly control: Control; readonly topics: TopicTable },
): void {
  const stored = topicsIn(side.state);
  // A state that was computed while skipping damaged entries is marked incomplete, and may legitimately differ.
  if (topics.isIncomplete || flagsOfTable(stored).isIncomplete) return;
  const isSame =
    control.featureLevel === side.featureLevel &&
    Buffer.compare(encodeLogStart(control.logStart, 0), encodeLogStart(side.logStart, 0)) === 0 &&
    Buffer.compare(topics.encode(), stored) === 0;
  if (isSame) return;
  throw damagedObject(
    store,
    keyOf(row),
    "its stored log state does not match the preceding entries",
  );
}
