/** Chooses the index to restore, and tells which ones can be. */
import { ProglogError } from "../../base/index.ts";
import type { Configuration } from "../../base/index.ts";
import { isIncomplete, isUnfinished } from "../catalog/head.ts";
import type { ArchiveView } from "../catalog/view.ts";
import { stateAfter } from "../packs/cleanup.ts";
import { objectBytes } from "../packs/row.ts";
import type { Chain, Link } from "./chain.ts";
import { Reading, readView, sizeOf } from "./reading.ts";
import type { ReadOptions } from "./reading.ts";

/** A time means the last entry that was appended at or before it. */
export type RestoreTarget =
  | { readonly kind: "end" }
  | { readonly kind: "time"; readonly timeMs: number }
  | { readonly kind: "index"; readonly index: number };

export interface ArchivePoint {
  readonly index: number;
  /** When this entry was appended, in ms since 1970. */
  readonly appendedAt: number;
}

/** Every entry from `first` to `last` is an exact target. */
export interface RestorableRange {
  readonly first: ArchivePoint;
  readonly last: ArchivePoint;
}

/** An exact target. */
export interface RestorePlan extends ArchivePoint {
  readonly view: ArchiveView;
  /** Whether the archive lacks entries that were committed when its last run or writer began. */
  readonly isUnfinished: boolean;
  /** The index of the log start after the entry. */
  readonly logStart: number;
  /** The first index of the last pack that begins at or before the log start. */
  readonly firstIndex: number;
  /** The size of the objects to read. */
  readonly totalBytes: number;
}

/** Throws `INVALID_ARGUMENT`, with the nearest exact targets, unless the target is exact. */
export async function planRestore(
  options: ReadOptions & { readonly target: RestoreTarget },
): Promise<RestorePlan> {
  const reading = await Reading.open(options);
  return reading.run(() => planIn(reading, options.target, options.store.location));
}

async function planIn(
  { view, chain }: Reading,
  target: RestoreTarget,
  location: string,
): Promise<RestorePlan> {
  const end = chain.links.at(-1)?.lastIndex;
  if (end === undefined) {
    const message = `the archive ${location} has no entries yet: complete a backup first`;
    throw new ProglogError("INVALID_ARGUMENT", message);
  }
  const { index, isCertain } =
    target.kind === "time"
      ? await chain.indexAt(target.timeMs)
      : { index: target.kind === "end" ? end : target.index, isCertain: true };
  const rejected = async (why: string, position = isCertain ? index : index + 0.5) => {
    const nearest = await nearestExact(chain, position);
    const message = `the archive ${location} cannot be restored to ${textOf(target)}: ${why}. ${nearest}`;
    return new ProglogError("INVALID_ARGUMENT", message);
  };
  if (target.kind === "end" && isIncomplete(view.head, view.nextIndex)) {
    const why = `${whyIncomplete(view.head)}, or name a target`;
    throw await rejected(why, end + 1);
  }
  const link = isCertain && Number.isInteger(index) ? chain.with(index) : undefined;
  if (link === undefined) throw await rejected(whyOutside(chain, index, end));
  const logStart = await chain.logStartAt(link, index);
  if (logStart < link.runStart)
    throw await rejected("the log had older records then, which the archive does not have");
  if (!chain.isExact(link, index, logStart))
    throw await rejected("the log had records then that were deleted later, and are not archived");
  const first = chain.links.findLastIndex(
    ({ row, firstIndex }) => row.kind === "pack" && firstIndex <= Math.min(logStart, index),
  );
  return {
    view,
    index,
    appendedAt: await chain.timeOf(index),
    isUnfinished: isUnfinished(view.head, view.nextIndex),
    logStart,
    firstIndex: (chain.links[first] as Link).firstIndex,
    totalBytes: sizeOf(chain.links.slice(first, chain.links.indexOf(link) + 1)),
  };
}

/** The reason for `isIncomplete`, and what to do. */
export function whyIncomplete({ kind, goalIndex }: ArchiveView["head"]): string {
  return kind === "backup"
    ? `its last run ended before index ${goalIndex}; run the backup again`
    : `its first upload has not reached index ${goalIndex}; let its cluster finish it`;
}

function whyOutside({ links }: Chain, index: number, end: number): string {
  if (index >= end) return "that is after its last entry";
  if (index < (links[0] as Link).firstIndex) return "that is before its first entry";
  return "it has a gap there";
}

function textOf(target: RestoreTarget): string {
  if (target.kind === "end") return "its end";
  return target.kind === "time" ? timeText(target.timeMs) : `index ${target.index}`;
}

function timeText(timeMs: number): string {
  const date = new Date(timeMs);
  return Number.isNaN(date.getTime()) ? `${timeMs} ms` : date.toISOString();
}

/** A sentence with the exact targets around a position that is none. */
async function nearestExact(chain: Chain, position: number): Promise<string> {
  const ranges = await chain.exactRanges();
  const earlier = ranges.findLast(({ firstIndex }) => firstIndex < position)?.lastIndex;
  const later = ranges.find(({ firstIndex }) => firstIndex > position)?.firstIndex;
  const texts: string[] = [];
  for (const index of [earlier && Math.min(earlier, Math.floor(position)), later]) {
    if (index !== undefined) texts.push(`${timeText(await chain.timeOf(index))} (index ${index})`);
  }
  if (texts.length === 0) return "No target is exact yet: complete a backup first";
  const subject = texts.length === 1 ? "target is" : "targets are";
  return `The nearest exact ${subject} ${texts.join(" and ")}`;
}

export interface ArchiveDescription {
  readonly head: ArchiveView["head"];
  readonly packs: number;
  readonly tailObjects: number;
  readonly sizeBytes: number;
  /** Ranges of erased records whose content may still be in objects. No restore has it. */
  readonly pendingErasures: number;
  /** The last entry; undefined if there is none. */
  readonly end: ArchivePoint | undefined;
  /** Whether it lacks entries that were committed when its last run or writer began. */
  readonly isUnfinished: boolean;
  /** Oldest first. */
  readonly restorable: readonly RestorableRange[];
}

/** Throws `CONFIGURATION` if there is no archive. */
export async function describeArchive(options: ReadOptions): Promise<ArchiveDescription> {
  return describe(await Reading.open(options));
}

export function describe(reading: Reading): Promise<ArchiveDescription> {
  return reading.run(async () => {
    const { view, chain } = reading;
    const pointAt = async (index: number): Promise<ArchivePoint> => ({
      index,
      appendedAt: await chain.timeOf(index),
    });
    const restorable: RestorableRange[] = [];
    for (const { firstIndex, lastIndex } of await chain.exactRanges())
      restorable.push({ first: await pointAt(firstIndex), last: await pointAt(lastIndex) });
    const last = chain.links.at(-1);
    return {
      head: view.head,
      packs: view.packs.length,
      tailObjects: view.tail.length,
      sizeBytes: [...view.packs, ...view.tail].reduce((sum, row) => sum + objectBytes(row), 0),
      pendingErasures: view.erasures.length,
      end: last && (await pointAt(last.lastIndex)),
      isUnfinished: isUnfinished(view.head, view.nextIndex),
      restorable,
    };
  });
}

/** The members of the cluster after the last entry; undefined if there is no archive or no entry. */
export async function configurationAtEnd(options: ReadOptions): Promise<Configuration | undefined> {
  const view = options.view ?? (await readView(options));
  if (view === undefined) return undefined;
  const reading = new Reading(options, view);
  return reading.run(async () => {
    const { links } = reading.chain;
    const end = links.at(-1)?.lastIndex;
    if (end === undefined) return undefined;
    const rows = links.map(({ row }) => row);
    return (await stateAfter(options.store, rows, end, options)).control.configuration;
  });
}
