/** Fills a new log without downloading its history. */
import type { Log, PrefixMarker } from "#storage/log";
import { commandPorts } from "../catalog/catalog.ts";
import { inParallel, withListing } from "../catalog/view.ts";
import type { ArchiveView } from "../catalog/view.ts";
import * as limits from "../limits.ts";
import type { Row } from "../packs/row.ts";
import { readIndexes, readSide } from "../packs/stored.ts";
import { overtaken, Reading } from "../restore/reading.ts";
import type { ReadOptions } from "../restore/reading.ts";

/**
 * Makes a cold segment of each of these consecutive packs but the last, from its state and its indexes.
 * The log then continues with the first entry of the last pack.
 */
export async function resetCold(reading: Reading, log: Log, packs: readonly Row[]): Promise<void> {
  /** A rewrite keeps the entries of a pack, and changes its name and its indexes. */
  const current = <T>({ before, after }: Row, read: (row: Row) => Promise<T>): Promise<T> =>
    reading.run(() => {
      const row = reading.chain.with(before.index)?.row;
      if (row?.before.index === before.index && row.after.index === after.index) return read(row);
      throw overtaken(reading.store);
    });
  const sideOf = (row: Row): Promise<PrefixMarker> => readSide(reading, row);
  const segmentOf = async (row: Row) => {
    const side = await sideOf(row);
    return { side, sizeBytes: row.sectionBytes.log, ...(await readIndexes(reading, row)) };
  };
  async function* segments() {
    for (const left = packs.slice(0, -1); left.length > 0;)
      yield* await inParallel(left.splice(0, limits.catalogReadsMax), (row) =>
        current(row, segmentOf),
      );
  }
  await log.resetCold(segments(), await current(packs.at(-1) as Row, sideOf));
}

export interface JoinPlan {
  readonly view: ArchiveView;
  readonly packs: readonly Row[];
}

/**
 * For a server that will join the owner of the archive: the verified packs from the log start on, and
 * one more. The leader sends the rest. Undefined if that would save nothing.
 */
export async function planJoin(options: ReadOptions): Promise<JoinPlan | undefined> {
  const { store, signal, retry } = commandPorts(options);
  // The tail can have thousands of objects.
  const view = await retry(() =>
    withListing(store, { signal }, ({ head, packs }) =>
      Promise.resolve({ head, packs, tail: [], erasures: head.erasures, nextIndex: head.packsEnd }),
    ),
  );
  if (view === undefined) return undefined;
  const { head } = view;
  const lostIndex = head.lostPacks.find(
    (index) => index >= (view.packs.at(-1)?.logStartAfter ?? 0),
  );
  const endIndex = Math.min(head.verifiedEnd, head.packsEnd - 1, (lostIndex ?? Infinity) - 1);
  const last = new Reading(options, view).chain.with(endIndex);
  if (last === undefined || last.runStart > last.logStartBefore) return undefined;
  const packs = view.packs.filter(
    ({ before, after }) => after.index > last.logStartBefore && before.index <= last.firstIndex,
  );
  return packs.length > 1 ? { view, packs } : undefined;
}

/** The log must be new. It then is that of a follower which is a little behind. */
export async function fillForJoin(
  options: ReadOptions & JoinPlan & { readonly log: Log },
): Promise<void> {
  const { log, view, packs } = options;
  await resetCold(new Reading(options, view), log, packs);
}
