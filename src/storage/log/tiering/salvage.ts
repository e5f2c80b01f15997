/**
 * A *salvage* replaces a cold segment whose entries the archive has lost with a local sparse segment. It recovers what
 * it can from the intact parts of packs, the other voters and the `.kept` file. The log then no longer depends on the
 * lost objects, and the leader can upload the entries again.
 *
 * It has two steps. The read-only *survey* finds the *holes* (entries that exist nowhere, see `remains.ts`) and the
 * live offsets in them. The installation reads the surviving entries again, writes them to a new file, and replaces the
 * segment in the same way as a merge.
 *
 * ## Invariants
 *
 * 1. Only an operator can accept the loss of live records, after a survey has listed them. A hole with such records is
 *    replaced by a skip entry that is marked as lost. Other holes are replaced by ordinary skip entries automatically.
 * 2. A range counts as a hole only after the archive and the other voters have all responded that they lack it
 *    (`LostSegments.read`). Any other failure, such as an unreachable object store or an offline pack, aborts the
 *    survey.
 * 3. The new file is verified before it is installed (`replace/proof.ts`). It may lack a live offset only if the survey
 *    reported that offset, and a skip entry marked as lost covers it.
 * 4. The operator's decision is stored only in that skip entry, so it cannot apply to records that are lost later.
 *    Other servers read the skip entry from this server, like any entry that the archive lacks, or later from the new
 *    pack.
 *
 * After a crash, the log contains either the cold segment or the salvaged one (`sparse/install.ts`).
 */
import { ProglogError } from "#base";
import type { Entry } from "#base";
import type { Fetcher } from "../cold/fetcher.ts";
import { behindArchive } from "../cold/reads.ts";
import {
  absentRangeOf,
  type ArchivedRemains,
  type IndexRange,
  lostRangeOf,
  type RunSource,
} from "../cold/source.ts";
import { decodeSide, encodeSide } from "../format/side-file.ts";
import { decodeSkip, indexAfter, isSkip } from "../format/skip-entry.ts";
import * as limits from "../limits.ts";
import { skippableFor } from "../parts.ts";
import { Coverage, type OffsetGap, type PartitionRange } from "../replace/coverage.ts";
import { liveRanges, type LogSpan } from "../replace/live-ranges.ts";
import type { Expected } from "../replace/proof.ts";
import { Replacement } from "../replace/replacement.ts";
import { type Owner } from "../segment/owners.ts";
import { SegmentChanged } from "../segment/segment-changed.ts";
import { damagedFile, readWhole } from "../segment/segment-files.ts";
import type { Segment } from "../segment/segment.ts";
import { TopicRows } from "../segment/side-search.ts";
import type { StagedFiles } from "../sparse/install.ts";
import { Merge, statesBefore } from "../sparse/merge.ts";
import type { MergeDeps } from "../sparse/merge.ts";
import { PartitionMap } from "../topics/partition-map.ts";
import { Remains, type RemainsOptions } from "./remains.ts";

export interface SalvageDeps extends MergeDeps {
  readonly fetcher: Fetcher;
  readonly runs: () => RunSource | undefined;
}

interface Hole extends IndexRange {
  readonly isArchiveAbsent: boolean;
  /** Whether the range lies in a sorted chunk. It then also has intact entries between the damaged ones. */
  readonly isInChunk?: boolean;
}

type Take = (entries: readonly Entry[]) => Promise<void> | void;

export class Salvage {
  /**
   * The segments to replace. A salvage needs the log state at both ends, so the range is extended over neighbouring
   * segments where the `.side` file at a boundary is lost.
   */
  readonly inputs: readonly Segment[];
  /** The total payload size of the entries that the survey has recovered. Used to check for free disk space. */
  foundBytes = 0;
  /** Whether the survey could read every entry: it found neither a hole nor a skip entry. */
  isWhole = true;
  readonly #deps: SalvageDeps;
  readonly #span: LogSpan;
  readonly #holes: Hole[] = [];
  #gaps: OffsetGap[] = [];
  /** See `RemainsOptions` for these two. */
  readonly #marks = new Set<number>();
  #movesBatches = true;

  private constructor(deps: SalvageDeps, inputs: readonly Segment[], span: LogSpan) {
    this.#deps = deps;
    this.inputs = inputs;
    this.#span = span;
  }

  /**
   * Determines which entries and live records of a segment are lost, without changing any file. Throws `UNAVAILABLE` if
   * that cannot be determined now, and `DATA_LOSS` if a local file is damaged.
   */
  static async survey(deps: SalvageDeps, segment: Segment): Promise<Salvage> {
    const { segments, committed } = deps;
    const inputs = [segment];
    let first = segment;
    let next = segments.after(segment) as Segment;
    while (first !== segments.first && (await lacksState(deps, first))) {
      inputs.unshift((first = segments.forIndex(first.firstIndex - 1) as Segment));
    }
    for (; await lacksState(deps, next); next = segments.after(next) as Segment) inputs.push(next);
    // The committed topic table must be complete. A missing topic would be treated as deleted, and the loss of its
    // records would not be reported.
    const isKnown = !committed.table.isIncomplete && !committed.awaitsEntries;
    if (!isKnown || next.firstIndex > committed.index + 1) {
      const message =
        "this server is catching up or repairing its disk, so it cannot tell which records are lost";
      throw new ProglogError("UNAVAILABLE", message);
    }
    const before = (await lacksState(deps, first))
      ? new TopicRows(new Uint8Array())
      : await statesBefore(first);
    const span = { start: first.start, end: next.start, before, after: await statesBefore(next) };
    const salvage = new Salvage(deps, inputs, span);
    await salvage.#survey();
    return salvage;
  }

  /** The live offsets that lie in holes. `install` permanently marks them as lost. */
  get lost(): PartitionRange[] {
    return this.#gaps.filter(({ cause }) => cause === "hole");
  }

  /**
   * Whether the configured location contains no archive, or a different one. The whole archive may be lost, but the
   * location may also just be misconfigured.
   */
  get isArchiveAbsent(): boolean {
    return this.#holes.some(({ isArchiveAbsent }) => isArchiveAbsent);
  }

  /**
   * Replaces the input segments with the salvaged segment and returns it. This permanently marks the records in `lost`
   * as lost. After any error other than `STORAGE_FAILED`, the log is unchanged.
   */
  install(owner: Owner): Promise<Segment> {
    const { options, committed } = this.#deps;
    const merge = new Merge(this.#deps, owner);
    const rules = { removed: skippableFor(this.#deps), erasures: committed.table.erasures };
    const setup = { options, purpose: "salvage", rules, owner } as const;
    return Replacement.with(merge.result, setup, async (file) => {
      for (const segment of this.inputs) {
        const remains = await this.#remainsOf(segment, (entry) => file.copy(entry));
        const take: Take = (entries) => {
          for (const entry of entries) remains.take(entry);
          return file.writer.flush();
        };
        let from = segment.firstIndex;
        for (const hole of this.#holes) {
          if (hole.from < from || hole.from >= segment.end.index) continue;
          await this.#read(segment, { from, to: hole.from }, take);
          const chunk = hole.isInChunk === true ? await this.#chunkWith(hole.from) : undefined;
          if (chunk !== undefined) takeChunk(remains, chunk, hole);
          from = hole.to;
        }
        await this.#read(segment, { from, to: segment.end.index }, take);
        remains.end();
      }
      await file.writer.end();
      await merge.install(file, await this.#expected(), await this.#missingSide());
      return merge.result;
    });
  }

  async #survey(): Promise<void> {
    const found = new Coverage();
    const inHoles: { readonly index: number; readonly isSkip: boolean }[] = [];
    this.foundBytes = this.#holes.length = 0;
    for (const segment of this.inputs) {
      const remains = await this.#remainsOf(segment, (entry, isInHole) => {
        found.add(entry, isInHole);
        if (isInHole) inHoles.push({ index: entry.index, isSkip: isSkip(entry) });
        this.foundBytes += entry.payload.length;
        this.isWhole &&= !isInHole && !isSkip(entry);
      });
      const take: Take = (entries) => entries.forEach((entry) => remains.take(entry));
      const to = segment.end.index;
      for (let from = segment.firstIndex; from < to;) {
        const reported = await this.#holeIn(segment, { from, to }, take);
        if (reported === undefined) break;
        const chunk = reported.isArchiveAbsent ? undefined : await this.#chunkWith(reported.from);
        const end = chunk
          ? Math.min(chunk.nextIndex, reported.to)
          : await this.#endOf(segment, reported);
        const hole = { ...reported, to: Math.min(to, end), isInChunk: chunk !== undefined };
        if (chunk !== undefined) takeChunk(remains, chunk, hole);
        this.#holes.push(hole);
        from = hole.to;
      }
      remains.end();
    }
    const live = await liveRanges(this.#span, skippableFor(this.#deps));
    this.#gaps = live.flatMap((range) => found.gapsIn(range));
    const unmarked = this.lost.flatMap((gap) => {
      const { from, to } = found.holesAround(gap);
      const around = inHoles.slice(from, to);
      return around.some((each) => each.isSkip) ? [] : (around[0]?.index ?? []);
    });
    const isUnexplained = this.#gaps.some(({ cause }) => cause === "nothing");
    if (this.#movesBatches && this.#marks.size > 0 && (isUnexplained || unmarked.length > 0)) {
      // A moved batch has passed the skip entry that marks a later gap in its own partition.
      this.#movesBatches = false;
      return this.#survey();
    }
    // The cause `nothing` means that records are missing although their entries were not lost. The archive or a peer
    // must then have dropped the records because of a removal that this replica has not committed yet.
    if (isUnexplained) throw behindArchive();
    for (const index of unmarked) this.#marks.add(index);
    if (unmarked.length > 0) await this.#survey();
  }

  async #chunkWith(index: number): Promise<ArchivedRemains | undefined> {
    const { fetcher, committed } = this.#deps;
    const runs = this.#deps.runs();
    const chunk = runs && (await fetcher.inTime((signal) => runs.remainsAt(index, signal)));
    if ((chunk?.requiredCommitIndex ?? 0) <= committed.index) return chunk;
    throw behindArchive(chunk?.requiredCommitIndex);
  }

  #remainsOf(segment: Segment, onEntry: RemainsOptions["onEntry"]): Promise<Remains> {
    const isLost = this.lost.length > 0;
    const cause: RemainsOptions["cause"] = () => ({
      requiredCommitIndex: this.#deps.committed.index,
      isLost,
    });
    return Remains.of(segment, {
      cause,
      marks: this.#marks,
      movesBatches: this.#movesBatches,
      onEntry,
    });
  }

  async #read(segment: Segment, { from, to }: IndexRange, take: Take): Promise<void> {
    const { fetcher, committed, tiering } = this.#deps;
    const checked = (entries: readonly Entry[], requiredCommitIndex = 0): ReturnType<Take> => {
      const all = Math.max(
        requiredCommitIndex,
        ...entries.filter(isSkip).map((each) => decodeSkip(each).requiredCommitIndex),
      );
      if (all > committed.index) throw behindArchive(all);
      return take(entries);
    };
    if (segment.isCold && from < to) {
      return fetcher.download({ from, to, bytes: 0 }, "", checked, 1);
    }
    for (let next = from; next < to;) {
      const wanted = { maxBytes: limits.copyStepBytes, toIndex: to - 1 };
      const entries = await tiering().reader.entries(next, wanted);
      if (entries.length === 0) throw new SegmentChanged();
      await checked(entries);
      next = indexAfter(entries.at(-1) as Entry);
    }
  }

  /** Passes the entries of `range` to `take`, and stops at the first hole. Returns that hole, if there is one. */
  async #holeIn(segment: Segment, range: IndexRange, take: Take): Promise<Hole | undefined> {
    try {
      await this.#read(segment, range, take);
      return undefined;
    } catch (error) {
      const absent = absentRangeOf(error);
      const hole = absent ?? lostRangeOf(error);
      if (hole === undefined || !segment.isCold) throw error;
      return { ...hole, isArchiveAbsent: absent !== undefined };
    }
  }

  /**
   * Returns the index at which a hole outside sorted chunks really ends.
   *
   * For a damaged pack, the archive reports the whole rest of the request as lost, although most of it may be intact.
   * So this method probes single entries, with an exponential and then a binary search for the first readable one. For
   * a missing pack, the error already reports the full lost range, and no search is needed.
   */
  async #endOf(segment: Segment, { from, to, isArchiveAbsent }: Hole): Promise<number> {
    const probe = (index: number): Promise<Hole | undefined> =>
      this.#holeIn(segment, { from: index, to: index + 1 }, () => undefined);
    const own = isArchiveAbsent ? { to } : await probe(from);
    if (own === undefined) throw new SegmentChanged();
    if (own.to > from + 1) return own.to;
    let lost = from;
    let readable = to;
    for (let step = 1; readable - lost > 1; step *= 2) {
      const index = Math.min(lost + step, Math.floor((lost + readable) / 2));
      if ((await probe(index)) === undefined) readable = index;
      else lost = index;
    }
    return readable;
  }

  /** The live offsets that the new file must contain, and the gaps that it may have (invariant 3 above). */
  async #expected(): Promise<Expected> {
    const reported = new PartitionMap<OffsetGap[]>();
    for (const gap of this.#gaps) reported.set(gap, [...(reported.get(gap) ?? []), gap]);
    const isGivenUp = (gap: PartitionRange): boolean =>
      reported.get(gap)?.some(({ from, to }) => from <= gap.from && gap.to <= to) === true;
    return { ranges: await liveRanges(this.#span, skippableFor(this.#deps)), isGivenUp };
  }

  /**
   * Builds a substitute `.side` file if the state before the log's first segment was lost. The file must exist, because
   * a new follower or archive starts from it. An empty state is enough: the salvaged segment is sparse, so replay
   * starts from the state stored after it.
   */
  async #missingSide(): Promise<StagedFiles> {
    const first = this.inputs[0] as Segment;
    if (!(await lacksState(this.#deps, first))) return new Map();
    const next = this.#deps.segments.after(this.inputs.at(-1) as Segment) as Segment;
    const after = await next.readSide();
    if (after === undefined) throw damagedFile(next.path("side"), "is damaged");
    const side = { ...after, followsSparse: false, ...first.head, state: new Uint8Array() };
    return new Map([[first.path("side"), encodeSide(side)]]);
  }
}

/** Passes what a sorted chunk still has of the entries in `hole` to `remains`. */
function takeChunk(remains: Remains, chunk: ArchivedRemains, { from, to }: IndexRange): void {
  const entries = chunk.entries.filter((entry) => indexAfter(entry) > from && entry.index < to);
  const partial = chunk.partial.filter(({ index }) => from <= index && index < to);
  for (const each of [...entries, ...partial].sort((a, b) => a.index - b.index)) {
    if ("parts" in each) remains.takeParts(each);
    else remains.take(each);
  }
}

/**
 * Whether the segment is a placeholder for lost packs and has no valid `.side` file, so that the log state at its start
 * is unknown.
 */
async function lacksState({ options }: SalvageDeps, segment: Segment): Promise<boolean> {
  if (segment.cold?.indexBytes !== 0) return false;
  // Let read errors propagate. A file that cannot be read now may still be intact, so its state does not count as lost.
  const bytes = await segment.reading(() => readWhole(options.disk, segment.path("side")));
  return bytes === undefined || decodeSide(bytes) === undefined;
}
