/**
 * A *salvage* turns a cold segment whose entries the archive has lost into a local sparse segment. It uses what is
 * left: the intact packs, the disks of the other voters, and the `.kept` file. The log then no longer depends on the
 * lost objects, and the leader can upload the entries again.
 *
 * It has two steps. The *survey* changes nothing, and finds the holes (`remains.ts`) and the live offsets in them.
 * The installation reads the same entries again, writes them, and replaces the segment like a merge.
 *
 * ## Invariants
 *
 * 1. Only an operator can give up live records, after a survey has listed them. A hole with such records is
 *    replaced by a skip that is marked as lost. Any other hole is replaced by an ordinary skip, without a command.
 * 2. A range counts as a hole only after the archive and the other voters have responded (`LostSegments.read`). Any
 *    other failure, such as a store that is down or a frozen pack, aborts the survey.
 * 3. The result is proved like that of a merge. Each live offset that the new file lacks must lie at a lost skip,
 *    and in a range that the survey has reported.
 * 4. The lost skip is the only record of the decision. Other servers get it like any entry that the archive lacks:
 *    from this disk, or later from the new pack. So nothing remains that could give up other records later.
 *
 * A crash leaves the cold segment or the result (`sparse/install.ts`).
 */
import { ProglogError } from "#base";
import type { Entry } from "#base";
import type { Fetcher } from "../cold/fetcher.ts";
import { behindArchive } from "../cold/reads.ts";
import { absentRangeOf, type IndexRange, lostRangeOf } from "../cold/source.ts";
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
}

interface Hole extends IndexRange {
  readonly isArchiveAbsent: boolean;
}

type Take = (entries: readonly Entry[]) => Promise<void> | void;

export class Salvage {
  /** The segment, and any adjacent segments whose state at the shared boundary is lost. */
  readonly inputs: readonly Segment[];
  /** The size of the surviving entries, as measured by the survey. */
  foundBytes = 0;
  /** Whether the survey has found every entry, and no skip. */
  isWhole = true;
  readonly #deps: SalvageDeps;
  readonly #span: LogSpan;
  readonly #holes: Hole[] = [];
  #gaps: OffsetGap[] = [];
  #marksHoles = false;

  private constructor(deps: SalvageDeps, inputs: readonly Segment[], span: LogSpan) {
    this.#deps = deps;
    this.inputs = inputs;
    this.#span = span;
  }

  /** Throws `UNAVAILABLE` if it is not known what is lost, and `DATA_LOSS` if a local file is damaged. */
  static async survey(deps: SalvageDeps, segment: Segment): Promise<Salvage> {
    const { segments, committed } = deps;
    const inputs = [segment];
    let first = segment;
    let next = segments.after(segment) as Segment;
    while (first !== segments.first && (await lacksState(deps, first))) {
      inputs.unshift((first = segments.forIndex(first.firstIndex - 1) as Segment));
    }
    for (; await lacksState(deps, next); next = segments.after(next) as Segment) inputs.push(next);
    // The committed table must be complete, because a topic that is missing from it would count as deleted.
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

  /** The live offsets that an installation would give up. */
  get lost(): PartitionRange[] {
    return this.#gaps.filter(({ cause }) => cause === "hole");
  }

  get hasHoles(): boolean {
    return this.#holes.length > 0;
  }

  /**
   * Whether the configured location has no archive, or a different one. A wrong setting looks the same as such a loss.
   */
  get isArchiveAbsent(): boolean {
    return this.#holes.some(({ isArchiveAbsent }) => isArchiveAbsent);
  }

  /**
   * Gives up the records in `lost`, and resolves with the new segment. After any error but `STORAGE_FAILED`, the log is
   * unchanged.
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
    let hasUnmarkedHole = false;
    this.foundBytes = this.#holes.length = 0;
    for (const segment of this.inputs) {
      const remains = await this.#remainsOf(segment, (entry, isInHole) => {
        found.add(entry, isInHole);
        this.foundBytes += entry.payload.length;
        this.isWhole &&= !isInHole && !isSkip(entry);
      });
      const take: Take = (entries) => entries.forEach((entry) => remains.take(entry));
      const to = segment.end.index;
      for (let from = segment.firstIndex; from < to;) {
        const reported = await this.#holeIn(segment, { from, to }, take);
        if (reported === undefined) break;
        const hole = { ...reported, to: Math.min(to, await this.#endOf(segment, reported)) };
        this.#holes.push(hole);
        from = hole.to;
      }
      remains.end();
      hasUnmarkedHole ||= remains.hasUnmarkedHole;
    }
    const live = await liveRanges(this.#span, skippableFor(this.#deps));
    this.#gaps = live.flatMap((range) => found.gapsIn(range));
    // The archive or a peer has dropped records whose removal this replica has not committed yet.
    if (this.#gaps.some(({ cause }) => cause === "nothing")) throw behindArchive();
    if (!hasUnmarkedHole || this.lost.length === 0) return;
    this.#marksHoles = true;
    await this.#survey();
  }

  #remainsOf(segment: Segment, onEntry: RemainsOptions["onEntry"]): Promise<Remains> {
    const isLost = this.lost.length > 0;
    const cause: RemainsOptions["cause"] = () => ({
      requiredCommitIndex: this.#deps.committed.index,
      isLost,
    });
    return Remains.of(segment, { cause, marksHoles: this.#marksHoles, onEntry });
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

  /** Reads up to the first hole. */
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
   * For a damaged pack, the archive reports the whole rest of the request as lost, although most of it may be
   * intact. So single entries are requested at doubling distances, and a binary search then finds the first
   * readable one. The error of a missing pack reaches beyond the request, and needs no search.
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

  /** The offsets that the proof expects. See invariant 3 at the top of this file. */
  async #expected(): Promise<Expected> {
    const reported = new PartitionMap<OffsetGap[]>();
    for (const gap of this.#gaps) reported.set(gap, [...(reported.get(gap) ?? []), gap]);
    const isGivenUp = (gap: PartitionRange): boolean =>
      reported.get(gap)?.some(({ from, to }) => from <= gap.from && gap.to <= to) === true;
    return { ranges: await liveRanges(this.#span, skippableFor(this.#deps)), isGivenUp };
  }

  /**
   * A follower and a new archive begin with the state before the first segment. If that is lost too, an empty state is
   * enough: the segment is sparse, so the state after it replaces this one before anything is replayed.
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

/** Whether the segment stands for lost packs, and the state before them was lost with them. */
async function lacksState({ options }: SalvageDeps, segment: Segment): Promise<boolean> {
  if (segment.cold?.indexBytes !== 0) return false;
  // An unreadable file may still have the state, so its error is thrown.
  const bytes = await segment.reading(() => readWhole(options.disk, segment.path("side")));
  return bytes === undefined || decodeSide(bytes) === undefined;
}
