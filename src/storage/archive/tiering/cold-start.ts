/** Fills a new log without downloading its history. */
import { Indexes } from "#storage/log";
import type { ColdPack, Log, LostPack, PrefixMarker, SideState } from "#storage/log";
import { commandPorts } from "../catalog/catalog.ts";
import { inParallel, withListing } from "../catalog/view.ts";
import type { ArchiveView } from "../catalog/view.ts";
import * as limits from "../limits.ts";
import { stateAfter, undefinedIfDamaged } from "../packs/cleanup.ts";
import { keyOf, type Row } from "../packs/row.ts";
import { damagedObject, readIndexes, readSide } from "../packs/stored.ts";
import { overtaken, Reading } from "../restore/reading.ts";
import type { ReadOptions } from "../restore/reading.ts";

/** A rewrite keeps the entries of a pack, and changes its name and its indexes. */
function current<T>(
  reading: Reading,
  { before, after }: Row,
  read: (access: Reading, row: Row) => Promise<T>,
): Promise<T> {
  return reading.run(() => {
    const row = reading.chain.with(before.index)?.row;
    if (row?.before.index === before.index && row.after.index === after.index)
      return read(reading, row);
    throw overtaken(reading.store);
  });
}

async function coldPackOf(reading: Reading, row: Row): Promise<ColdPack> {
  const side = await readSide(reading, row);
  const sizeBytes = row.sectionBytes.log;
  const { index, time, parts } = await readIndexes(reading, row);
  if (Indexes.decode({ index, time }, side.previousTerm, sizeBytes) === undefined)
    throw damagedObject(reading.store, keyOf(row), "its index is invalid");
  return { side, sizeBytes, index, time, parts };
}

async function* inGroups<T>(
  packs: readonly Row[],
  read: (row: Row) => Promise<T>,
): AsyncGenerator<T> {
  for (const left = [...packs]; left.length > 0;)
    yield* await inParallel(left.splice(0, limits.catalogReadsMax), read);
}

/**
 * Makes a cold segment of each of these consecutive packs but the last, from its state and its indexes.
 * The log then continues with the first entry of the last pack.
 */
export async function resetCold(reading: Reading, log: Log, packs: readonly Row[]): Promise<void> {
  const segments = inGroups(packs.slice(0, -1), (row) => current(reading, row, coldPackOf));
  await log.resetCold(segments, await current(reading, packs.at(-1) as Row, readSide));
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
  const last = new Reading(options, view).chain.links.findLast(
    ({ firstIndex }) => firstIndex <= head.verifiedEnd && !head.lostPacks.includes(firstIndex),
  );
  if (last === undefined || (view.packs[0] as Row).before.index > last.logStartBefore)
    return undefined;
  const first = view.packs.findLastIndex(({ before }) => before.index <= last.logStartBefore);
  const packs = view.packs.slice(first, view.packs.indexOf(last.row) + 1);
  return packs.length > 1 ? { view, packs } : undefined;
}

export interface JoinOptions extends Omit<ReadOptions, "view">, JoinPlan {
  readonly log: Log;
  /** Creates an empty state of the component above the log. */
  readonly newState: () => SideState;
}

/**
 * The log must be new. It then is that of a follower which is a little behind. The entries between two
 * readable packs become one lost segment, which the log copies from the other replicas if they have it.
 */
export async function fillForJoin(options: JoinOptions): Promise<void> {
  const { log, view, packs, newState } = options;
  const reading = new Reading(options, view);
  const [first, last] = [packs[0], packs.at(-1)] as [Row, Row];
  const marker = await current(reading, last, readSide);
  const sideAfter = async (access: Reading, row: Row): Promise<PrefixMarker> =>
    (await stateAfter(access, [row], row.after.index - 1, newState())).marker();
  const lostBetween = async (former: Row | undefined, next: PrefixMarker): Promise<LostPack[]> => {
    const start = former?.after ?? first.before;
    if (start.index === next.firstIndex) return [];
    const side =
      start.index === 1
        ? await log.prefixMarker()
        : await current(reading, former ?? first, former ? sideAfter : readSide).catch(
            undefinedIfDamaged,
          );
    const sizeBytes = packs
      .filter(({ before }) => before.index >= start.index && before.index < next.firstIndex)
      .reduce((sum, row) => sum + row.sectionBytes.log, 1);
    return [{ start, side, next, sizeBytes }];
  };
  const read = async (row: Row) => {
    return { row, pack: await current(reading, row, coldPackOf).catch(undefinedIfDamaged) };
  };
  async function* segments(): AsyncGenerator<ColdPack | LostPack> {
    let former: Row | undefined;
    for await (const { row, pack } of inGroups(packs.slice(0, -1), read)) {
      if (pack === undefined) continue;
      yield* [...(await lostBetween(former, pack.side)), pack];
      former = row;
    }
    yield* await lostBetween(former, marker);
  }
  await log.resetCold(segments(), marker);
}
