/**
 * A *merge* replaces neighbouring segments by one *sparse* segment, which has only their entries with live
 * records. These keep their index, term, offsets and time. A *skip* stands for each run of other entries.
 * Without merges, one permanent record would keep a trace of every later entry.
 *
 * Each server merges for itself, and no entry records it. `merger.ts` decides when.
 *
 * ## Invariants
 *
 * 1. A merge loses no live record. It finds them through the indexes, which are only caches, and all servers
 *    merge by the same rule, so a bug could delete every copy. So it *proves* the result before it replaces
 *    anything: the states around the inputs say which offsets they have, the committed topics say which of these
 *    are live, and a scan of the new file must find them all.
 * 2. An abort stays as long as a record that it hides. Its entry has a marker in each partition, behind these
 *    records. The marker is live until they are removed, so invariant 1 covers it.
 * 3. A sparse segment is committed and never replayed. The state after it is in the `.side` file of the next one.
 *    That file says that everything before it is committed, so no start and no truncation goes back there.
 * 4. The last sealed segment is not merged. If the `.side` file of the active one is damaged, a start computes
 *    it from that segment. A repair is the exception, because that segment could not be replayed anyway.
 * 5. No read continues across a merge (`SegmentReplaced`).
 * 6. A server that lacks the removals which a skip has used takes no missing record for lost, and no missing
 *    abort for a commit. Skips have that index as `needs`. Such a server has restarted, or has got the skip
 *    from another one.
 *
 * ## A worked failure: the power fails during a merge
 *
 * 1. The segments begin at 1, 101, 201, 301 and 401. Only the entries 7 and 150 have live records. Entry 120
 *    began term 2.
 * 2. The merge of the first three reads the blocks of 7 and 150. It writes a skip for 1 to 6, entry 7, skips
 *    for 8 to 119 and 120 to 149, entry 150, and a skip for 151 to 300. The proof passes.
 * 3. It stages a `301.side` that names 1 as the segment before, and renames the file to `1-301.merge`.
 * 4. It deletes `101.log`, and the power fails.
 * 5. The start finds `1-301.merge`. It deletes the other files of 101 and 201, and renames the staged file and
 *    the new one. The log has the segments 1, 301 and 401.
 *
 * `install.ts` has all steps, and what a start finds after each.
 */
import { hasCode, unlessAborted } from "#base";
import type { Entry } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import { isRemovedIn } from "../reclaim/removed-bytes.ts";
import type { RemovalRules } from "../reclaim/removed-bytes.ts";
import { encodeSide, followingSparse, type SideHead } from "../format/side-file.ts";
import type { ResolvedLogOptions } from "../options.ts";
import type { LogParts } from "../parts.ts";
import type { Reader } from "../read/reader.ts";
import { changedMeanwhile } from "../segment/owners.ts";
import type { RepairLock } from "../segment/owners.ts";
import { Chunks } from "../segment/chunks.ts";
import { lossesIn } from "../segment/damage.ts";
import { Replacement } from "../replace/replacement.ts";
import type { CheckedFile, Pace } from "../replace/replacement.ts";
import { damagedFile } from "../segment/segment-files.ts";
import { headOnly, Segment } from "../segment/segment.ts";
import { sizesOf } from "../segment/segment-sizes.ts";
import type { TopicRows } from "../segment/side-search.ts";
import { flagsOfTable } from "../topics/topic-table.ts";
import { liveRangesInSlices } from "../replace/coverage.ts";
import type { LiveRange, Span } from "../replace/coverage.ts";
import { commitInstallation, finishInstallation, type StagedFiles } from "./install.ts";
import { SegmentCopy, showsBehind } from "./segment-copy.ts";
import { SparseWriter } from "./sparse-writer.ts";

/** What merges need of `Tiering`, which describes the members. */
export interface MergedTiering {
  readonly evicts: boolean;
  readonly hasArchive: boolean;
  readonly needsSparseLevel: boolean;
  readonly awaitsEvictions: boolean;
  readonly reader: Reader;
  mayDownload(segment: Segment): boolean;
  isMoving(segment: Segment): boolean;
  listWithout(merged: readonly Segment[], next: SideHead): StagedFiles;
}

export interface MergeDeps extends Omit<LogParts, "reader"> {
  readonly options: ResolvedLogOptions;
  readonly repairLock: RepairLock;
  /** Makes everything durable that was written. */
  readonly sync: () => Promise<void>;
  /** Tiering must be able to end merges, so it is built after them. */
  readonly tiering: () => MergedTiering;
}

export type MergeResult =
  | { readonly kind: "merged"; readonly segment: Segment }
  /** The inputs lack records whose removal this replica has not committed yet. `Merge.reading` says which one. */
  | { readonly kind: "behind" }
  /** The estimates were wrong, and the result is too large for a segment. */
  | { readonly kind: "too-large" }
  | { readonly kind: "unproven"; readonly missing: LiveRange };

/** One merge. After any result but `merged`, and any error but `STORAGE_FAILED`, the log is unchanged. */
export class Merge {
  /** The input that is being read, to which an error belongs. */
  reading: Segment | undefined;
  /** The segment that replaces the inputs. */
  readonly result: Segment;
  readonly #deps: Omit<MergeDeps, "hold">;
  readonly #inputs: readonly Segment[];
  readonly #first: Segment;
  readonly #next: Segment;
  readonly #lives: readonly number[];
  readonly #cuts: number;
  readonly #removed: RemovalRules;
  readonly #isRepair: boolean;
  #isBehind = false;

  /**
   * The inputs must be consecutive segments of the log, and committed. A repair passes over their damaged entries, and
   * over damaged `.side` files between them.
   */
  constructor(
    deps: Omit<MergeDeps, "hold">,
    inputs: readonly Segment[],
    { isRepair = false }: { readonly isRepair?: boolean } = {},
  ) {
    this.#isRepair = isRepair;
    const { options, segments, committed, start, repairLock } = deps;
    const last = inputs.at(-1) as Segment;
    this.#deps = deps;
    this.#inputs = inputs;
    this.#first = inputs[0] as Segment;
    this.#next = segments.after(last) as Segment;
    this.result = new Segment(options, this.#first.head, 0, last.end);
    this.#lives = inputs.map(({ life }) => life);
    this.#cuts = repairLock.cuts;
    this.#removed = {
      topics: committed.table,
      get lowestOffset() {
        return start.committedOffset;
      },
    };
  }

  async run(pace: Pace): Promise<MergeResult> {
    const file = await Replacement.open(this.#deps.options.disk, this.result, "merge");
    try {
      const span = await this.#write(file, pace);
      if (span === undefined) return { kind: this.#isBehind ? "behind" : "too-large" };
      const checked = await file.check(span.end, pace);
      if (checked === undefined)
        throw damagedFile(file.path, "was not read back as it was written");
      // The proof. Records that were removed during the merge are not asked for.
      const missing = await checked.coverage.firstMissing(await this.#liveIn(span));
      if (missing !== undefined) return await this.#explain(missing);
      await this.install(file, checked);
      return { kind: "merged", segment: this.result };
    } catch (error) {
      // Files that a prefix marker has deleted look damaged.
      if (hasCode(error, "DATA_LOSS")) this.#refuseAfterCut();
      throw error;
    } finally {
      await file.drop();
    }
  }

  /** A truncation does not wait for a merge, and one for a prefix marker deletes its inputs. */
  #refuseAfterCut(): void {
    if (this.#deps.repairLock.hasCutSince(this.#cuts)) throw changedMeanwhile();
  }

  /** Undefined if this replica is behind, or the file becomes too large. */
  async #write(file: Replacement, pace: Pace): Promise<Span | undefined> {
    const { committed, segments } = this.#deps;
    const { start, end } = this.result;
    const writer = new SparseWriter(file, start, committed, isRemovedIn(this.#removed));
    const { salt } = this.result.head;
    const target = { file, salt, writer, chunks: new Chunks(pace.jobs), removed: this.#removed };
    await file.writeFences(start);
    this.reading = this.#first;
    const first = await statesBefore(this.#first);
    let before = first;
    for (const [at, segment] of this.#inputs.entries()) {
      this.reading = segment;
      // A repair uses the outer states for each input. The ranges then include offsets of the other inputs.
      const next = this.#isRepair ? undefined : this.#inputs[at + 1];
      const after = await statesBefore(next ?? this.#next);
      const { needs, lastDamagedIndex } = await segment.reading(() => segment.abortedRanges());
      // Such indexes were built without some entries, so they can lack a term too.
      const losses = this.#isRepair ? lossesIn(segment) : [];
      if (lastDamagedIndex > 0 && losses.length === 0) await this.#rebuildIndexes(segment);
      if (needs > committed.index) {
        this.#isBehind = true;
        return undefined;
      }
      await writer.enter(segment, losses);
      const span = { start: segment.start, end: segment.end, after };
      const ranges = await this.#liveIn({ ...span, before: this.#isRepair ? first : before });
      const copy = new SegmentCopy(segment, {
        ...target,
        committed,
        losses,
        reader: this.#readerOf(segment, pace),
      });
      let { writtenBytes } = file;
      for await (const readBytes of copy.steps(ranges, pace)) {
        this.#refuseAfterCut();
        if (writtenBytes > baseLimits.segmentBytesHighest) return undefined;
        await pace.pause(readBytes, file.writtenBytes - writtenBytes);
        ({ writtenBytes } = file);
      }
      this.#isBehind = copy.isBehind;
      if (this.#isBehind) return undefined;
      if (!segment.isCold) segments.markIndexesUsed(segment);
      before = after;
    }
    this.reading = undefined;
    await writer.end(end);
    return { start, end, before: first, after: before };
  }

  #readerOf(segment: Segment, pace: Pace): Pick<Reader, "entries"> {
    const { reader } = this.#deps.tiering();
    const entries: typeof reader.entries = async (...request) => {
      const reading = reader.entries(...request);
      const found = await (segment.isCold ? unlessAborted(reading, pace.signal) : reading);
      this.#refuseAfterCut();
      return found;
    };
    return { entries };
  }

  #liveIn(span: Span): Promise<LiveRange[]> {
    const { committed, start } = this.#deps;
    return liveRangesInSlices(span, committed.table, start.committedOffset);
  }

  /**
   * No index has rows for emptied batches, so only a scan shows whether they explain a failed proof. It also
   * finds damage, and the rebuilt indexes let the next merge succeed if the former ones were wrong.
   */
  async #explain(missing: LiveRange): Promise<MergeResult> {
    const onEntry = (entry: Entry): void => {
      this.#isBehind ||= showsBehind(entry, this.#removed, this.#deps.committed.index);
    };
    for (const segment of this.#inputs) {
      if (segment.isCold) continue;
      this.reading = segment;
      await segment.reading(() => segment.scan({ onEntry }));
      if (this.#isBehind) return { kind: "behind" };
      await this.#rebuildIndexes(segment);
    }
    return { kind: "unproven", missing };
  }

  /** Throws `DATA_LOSS` if the segment is damaged. */
  async #rebuildIndexes(segment: Segment): Promise<void> {
    if (!segment.isCold) await segment.reading(() => segment.rebuildIndexes());
    if (segment.isCold || lossesIn(segment).length > 0)
      throw damagedFile(segment.path("log"), "is damaged, and is merged only after its repair");
  }

  /** Replaces the inputs by a file that is proved. The files in `more` change in the same step. */
  async install(
    file: Replacement,
    { sizeBytes, indexes }: CheckedFile,
    more: StagedFiles = new Map(),
  ): Promise<void> {
    const { options, repairLock, segments, appender, tiering, sync } = this.#deps;
    const [inputs, next, result] = [this.#inputs, this.#next, this.result];
    // The removals are final only when they are durable.
    if (!options.fsync) await sync();
    await repairLock.change(this.#cuts, async () => {
      const isSame = (each: Segment, at: number): boolean =>
        each.life === this.#lives[at] && segments.forIndex(each.firstIndex) === each;
      if (!inputs.every(isSame) || segments.forIndex(next.firstIndex) !== next)
        throw changedMeanwhile();
      const side = await next.readSide();
      if (side === undefined) throw damagedFile(next.path("side"), "is damaged");
      const linked = followingSparse({
        ...side,
        previousFirstIndex: result.firstIndex,
        previousBytes: Math.max(sizeBytes, this.#formerBytes),
      });
      const head = headOnly(linked);
      const staged = new Map([
        [next.path("side"), encodeSide(linked)],
        ...tiering().listWithout(inputs, head),
        ...more,
      ]);
      const { firstIndex } = result;
      const installation = { kind: "merge", firstIndex, endIndex: next.firstIndex } as const;
      await commitInstallation(options, installation, file, staged);
      await Segment.replaceAll(inputs, async () => {
        await finishInstallation(options, installation, undefined);
        result.grow(sizeBytes, result.end);
        if (inputs.every(({ defaultBytes }) => defaultBytes !== undefined))
          result.defaultBytes = inputs.reduce((sum, { defaultBytes = 0 }) => sum + defaultBytes, 0);
        result.useIndexes(indexes);
        next.relink(head);
        segments.replaceRange(inputs, [result]);
      });
      await result.writeIndexes(appender.control.featureLevel);
    });
    segments.markIndexesUsed(result);
  }

  /** The size of the inputs before any rewrite. */
  get #formerBytes(): number {
    return this.#inputs.reduce((sum, input, at) => {
      const { head } = this.#inputs[at + 1] ?? this.#next;
      return sum + sizesOf(input, head).formerBytes;
    }, 0);
  }
}

/** A state that was computed without damaged entries has guessed offsets, which prove nothing. */
export async function statesBefore(segment: Segment): Promise<TopicRows> {
  const rows = await segment.topicsBefore();
  if (rows !== undefined && !flagsOfTable(rows.encoded).isIncomplete) return rows;
  throw damagedFile(segment.path("side"), "is damaged or incomplete");
}
