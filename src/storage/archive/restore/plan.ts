/** Chooses the index to restore to, and reports which indexes are restorable. */
import { invalid } from "#base";
import type { Configuration } from "#base";
import type { ReplayedState } from "#storage/log";
import { isIncomplete, isUnfinished } from "../catalog/head.ts";
import { inParallel } from "../catalog/view.ts";
import type { ArchiveView } from "../catalog/view.ts";
import { whyUnreadable } from "../cold-source/join-and-restore.ts";
import { IndexedPack } from "../packs/indexed-pack.ts";
import { hidesStateAfter, isSparse } from "../packs/row.ts";
import type { Gap } from "../writer/pack-run.ts";
import type { Chain, Link } from "./chain.ts";
import {
  erasuresUnknown,
  lastPointBefore,
  skipPacksAdvice,
  pointText,
  timeText,
  withAdvice,
} from "./damage.ts";
import type { ArchivePoint } from "./damage.ts";
import { Downloads } from "./downloads.ts";
import { Reading, readView, sizeOf } from "./reading.ts";
import type { ReadOptions } from "./reading.ts";

/** The point to restore to. A `time` target selects the last entry that was appended at or before `timeMs`. */
export type RestoreTarget =
  | { readonly kind: "end" }
  | { readonly kind: "time"; readonly timeMs: number }
  | { readonly kind: "index"; readonly index: number };

/** A range of restore targets. The log can be restored exactly as it was at any entry from `first` to `last`. */
export interface RestorableRange {
  readonly first: ArchivePoint;
  readonly last: ArchivePoint;
}

/** A target entry at which the archive can reproduce the log exactly, and what to read in order to restore it. */
export interface RestorePlan extends ArchivePoint {
  readonly view: ArchiveView;
  /** Whether the archive lacks entries that were already committed when the latest backup or upload session began. */
  readonly isUnfinished: boolean;
  /** The log start index that was in effect after the target entry. */
  readonly logStart: number;
  /** The index at which the restore begins reading: the start of the last pack that begins at or before `logStart`. */
  readonly firstIndex: number;
  /** The size of the objects to read. */
  readonly totalBytes: number;
}

export interface PlanOptions extends ReadOptions {
  readonly target: RestoreTarget;
  /**
   * Allows the restore although tail objects after the target are lost. They may have contained erasures, so the
   * restore could bring back erased records.
   */
  readonly allowLostErasures?: boolean | undefined;
  /** Accepts a gap before the target. Only `restoreBehindLosses` can use such a plan. */
  readonly allowLostPacks?: boolean | undefined;
}

/**
 * Resolves the target to an entry, and selects the objects to read.
 *
 * Throws `INVALID_ARGUMENT` if the archive cannot reproduce the log exactly as it was at the target; the message
 * suggests the nearest targets that work. Throws `DATA_LOSS` if the target needs a lost tail object; the message
 * suggests the last target before the damage.
 */
export async function planRestore(options: PlanOptions): Promise<RestorePlan> {
  const { target, allowLostErasures = false } = options;
  const reading = await Reading.open({ ...options, store: Downloads.of(options) });
  const planFor = (target: RestoreTarget): Promise<RestorePlan> =>
    reading.run(() => planIn(reading, target, options.allowLostPacks));
  const plan = await withAdvice(reading, () =>
    planFor(target).catch((error: unknown) => {
      // The target time may be exactly that of the last entry before a damaged object. The lookup by time then fails,
      // because it also searches the damaged object. That entry is still restorable, so select it by index.
      const last = lastPointBefore(reading, error);
      if (target.kind !== "time" || target.timeMs !== last?.appendedAt) throw error;
      return planFor({ kind: "index", index: last.index });
    }),
  );
  const { damage } = plan.view;
  if (damage === undefined || allowLostErasures) return plan;
  throw erasuresUnknown(damage, lastPointBefore(reading, damage) ?? plan);
}

async function planIn(
  reading: Reading,
  target: RestoreTarget,
  allowsGap = false,
): Promise<RestorePlan> {
  const { view, chain } = reading;
  const { location } = reading.store;
  const end = chain.links.at(-1)?.lastIndex;
  if (end === undefined) {
    throw invalid(`the archive ${location} has no entries yet: ${untilFilled(view.head)}`);
  }
  const { index, isCertain } =
    target.kind === "time"
      ? await chain.indexAt(target.timeMs)
      : { index: target.kind === "end" ? end : target.index, isCertain: true };
  const isAfterEnd = target.kind === "end" || (isCertain ? index > end : index >= end);
  if (view.damage !== undefined && isAfterEnd) throw view.damage;
  const rejected = async (why: string, position = isCertain ? index : index + 0.5) => {
    const nearest = await nearestExact(reading, position);
    const message = `the archive ${location} cannot be restored to ${textOf(target)}: ${why}. ${nearest}`;
    return invalid(message);
  };
  if (target.kind === "end" && isIncomplete(view.head, view.nextIndex)) {
    const why = `${whyIncomplete(view.head)}, or specify a target with --to`;
    throw await rejected(why, end + 1);
  }
  const around = chain.with(isCertain ? index : index + 1)?.row;
  if (around !== undefined && (isCertain ? hidesStateAfter(around, index) : isSparse(around))) {
    throw await rejected(
      "the entries from that time were merged, and the archive no longer contains the records that were removed before the merge",
    );
  }
  const link = isCertain && Number.isInteger(index) ? chain.with(index) : undefined;
  if (link === undefined) throw await rejected(whyOutside(chain, index, end));
  const logStart = await chain.logStartAt(link, index);
  if (logStart < link.runStart && !allowsGap) {
    const skipAdvice = target.kind === "end" ? skipPacksAdvice(reading) : "";
    const why = "at that point, the log contained older records that the archive does not have";
    throw await rejected(skipAdvice === "" ? why : `${why}. ${skipAdvice}`);
  }
  if (!chain.isExact(link, index, Math.max(logStart, link.runStart))) {
    throw await rejected(
      "at that point, the log contained records that were deleted later and are not archived",
    );
  }
  const isEarlyEnough = ({ row, firstIndex }: Link): boolean =>
    row.kind === "pack" && firstIndex <= Math.min(logStart, index);
  const first = Math.max(0, chain.links.findLastIndex(isEarlyEnough));
  return {
    view,
    index,
    appendedAt: await chain.timeOf(index),
    isUnfinished: isUnfinished(view.head, view.nextIndex),
    logStart,
    firstIndex: (chain.links[first] as Link).firstIndex,
    totalBytes: sizeOf(
      chain.links.slice(first, chain.links.indexOf(link) + 1).map(({ row }) => row),
    ),
  };
}

/**
 * Returns the entry ranges within the plan whose loss an operator has accepted with `proglog archive give-up`. The
 * restored log marks them as lost too.
 */
export async function givenUpIn(options: ReadOptions, plan: RestorePlan): Promise<Gap[]> {
  const reading = new Reading(options, plan.view);
  const rangesOf = ({ row }: Link): Promise<Gap[]> =>
    new IndexedPack(reading, row).givenUp().catch((error: unknown) => {
      // The pack is unreadable, which need not fail the restore. Report all of its entries as lost. `whyUnreadable`
      // rethrows any other kind of error.
      whyUnreadable(error);
      return [{ fromIndex: row.before.index, toIndex: row.after.index - 1 }];
    });
  const links = reading.chain.links.filter(
    ({ row, lastIndex }) => row.hasLost && lastIndex >= plan.logStart && lastIndex <= plan.index,
  );
  const joined: Gap[] = [];
  for (const gap of (await reading.run(() => inParallel(links, rangesOf))).flat()) {
    const last = joined.at(-1);
    if (last === undefined || gap.fromIndex > last.toIndex + 1) joined.push(gap);
    else joined[joined.length - 1] = { ...last, toIndex: Math.max(last.toIndex, gap.toIndex) };
  }
  return joined;
}

/** Returns message text that explains why the archive has not reached `goalIndex`, and what the operator should do. */
export function whyIncomplete({ kind, goalIndex }: ArchiveView["head"]): string {
  return kind === "backup"
    ? `the last backup stopped before reaching index ${goalIndex}; run the backup again`
    : `its first upload has not reached index ${goalIndex}; wait for the source cluster to finish the upload`;
}

function untilFilled({ kind }: ArchiveView["head"]): string {
  return kind === "backup"
    ? "complete a backup first"
    : "wait for the source cluster to upload more entries";
}

function whyOutside({ links }: Chain, index: number, end: number): string {
  if (index >= end) return "the target is after the archive's last entry";
  if (index < (links[0] as Link).firstIndex) {
    return "the target is before the archive's first entry";
  }
  return "the archive has a gap at that point";
}

function textOf(target: RestoreTarget): string {
  if (target.kind === "end") return "its end";
  return target.kind === "time" ? timeText(target.timeMs) : `index ${target.index}`;
}

/** Returns a sentence for an error message that suggests the nearest restorable points before and after `position`. */
async function nearestExact({ view, chain }: Reading, position: number): Promise<string> {
  const ranges = await chain.exactRanges();
  const earlier = ranges.findLast(({ firstIndex }) => firstIndex < position)?.lastIndex;
  const later = ranges.find(({ firstIndex }) => firstIndex > position)?.firstIndex;
  const texts: string[] = [];
  for (const index of [earlier && Math.min(earlier, Math.floor(position)), later]) {
    if (index !== undefined) {
      texts.push(pointText({ index, appendedAt: await chain.timeOf(index) }));
    }
  }
  if (texts.length === 0) return `There is no restorable point yet: ${untilFilled(view.head)}`;
  const subject = texts.length === 1 ? "point is" : "points are";
  return `The nearest restorable ${subject} ${texts.join(" and ")}`;
}

export interface ArchiveDescription {
  readonly head: ArchiveView["head"];
  readonly packs: number;
  readonly tailObjects: number;
  readonly sizeBytes: number;
  /**
   * The number of erasure ranges whose records may still be stored in the archive. A restore never includes the erased
   * content.
   */
  readonly pendingErasures: number;
  /** The last entry; undefined if there is none. */
  readonly end: ArchivePoint | undefined;
  /** Whether the archive lacks entries that were already committed when the latest backup or upload session began. */
  readonly isUnfinished: boolean;
  /** Oldest first. */
  readonly restorable: readonly RestorableRange[];
}

/** Throws `CONFIGURATION` if there is no archive, and `DATA_LOSS` if a part of its tail is lost. */
export async function describeArchive(options: ReadOptions): Promise<ArchiveDescription> {
  const reading = await Reading.open(options);
  return withAdvice(reading, () => describe(reading));
}

export function describe(reading: Reading): Promise<ArchiveDescription> {
  return reading.run(async () => {
    const { view, chain } = reading;
    if (view.damage !== undefined) throw view.damage;
    const pointAt = async (index: number): Promise<ArchivePoint> => ({
      index,
      appendedAt: await chain.timeOf(index),
    });
    const restorable: RestorableRange[] = [];
    for (const { firstIndex, lastIndex } of await chain.exactRanges()) {
      restorable.push({ first: await pointAt(firstIndex), last: await pointAt(lastIndex) });
    }
    const last = chain.links.at(-1);
    return {
      head: view.head,
      packs: view.packs.length,
      tailObjects: view.tail.length,
      sizeBytes: sizeOf([...view.packs, ...view.tail]),
      pendingErasures: view.erasures.length,
      end: last && (await pointAt(last.lastIndex)),
      isUnfinished: isUnfinished(view.head, view.nextIndex),
      restorable,
    };
  });
}

/** The members of the cluster after the last entry; undefined if there is no archive or no entry. */
export async function configurationAtEnd(options: ReadOptions): Promise<Configuration | undefined> {
  return (await stateAtEnd(options))?.control.configuration;
}

/**
 * Returns the log state after the archive's last entry. If a tail object is damaged, only the entries before it count.
 * Undefined if the archive does not exist or is empty.
 */
export async function stateAtEnd(options: ReadOptions): Promise<ReplayedState | undefined> {
  const view = options.view ?? (await readView(options));
  if (view === undefined) return undefined;
  const reading = new Reading(options, view);
  return withAdvice(reading, () =>
    reading.run(async () => {
      const end = reading.chain.links.at(-1)?.lastIndex;
      return end === undefined ? undefined : reading.stateAfter(end);
    }),
  );
}
