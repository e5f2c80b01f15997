/**
 * A *merge* replaces neighbouring segments by one *sparse* segment, which has only their entries with live
 * records. These keep their index, term, offsets and time. A *skip* stands for each run of other entries.
 * Without merges, one permanent record would keep a trace of every later entry.
 *
 * Each server merges independently, and no entry records a merge. `reclaim/merger.ts` decides when.
 *
 * ## Invariants
 *
 * 1. A merge loses no live record. It finds them through the indexes, which are only caches. So its proof
 *    (`replace/proof.ts`) also expects each live offset that the states around the inputs promise.
 * 2. An abort stays as long as a record that it hides. Its entry has a marker in each partition, after these records.
 *    The marker is live until they are removed, so invariant 1 covers it.
 * 3. A sparse segment is committed and never replayed. The state after it is in the `.side` file of the next one. That
 *    file says that everything before it is committed, so neither recovery nor a truncation goes back into the segment.
 * 4. The last sealed segment is not merged. If the `.side` file of the active segment is damaged, recovery computes it
 *    from that segment. A repair is the exception, because that segment could not be replayed anyway.
 * 5. No read continues across a merge (`SegmentChanged`).
 * 6. Until a server has committed the `requiredCommitIndex` of a skip, it reports a missing record as `UNAVAILABLE`,
 *    not `DATA_LOSS`, and does not mistake a missing abort for a commit. That happens after a restart, or if the skip
 *    came from another server.
 *
 * ## A worked failure: the power fails during a merge
 *
 * 1. The segments begin at 1, 101, 201, 301 and 401. Only the entries 7 and 150 have live records. Entry 120
 *    began term 2.
 * 2. The merge of the first three reads the blocks of 7 and 150. It writes a skip for 1 to 6, entry 7, skips
 *    for 8 to 119 and 120 to 149, entry 150, and a skip for 151 to 300. The proof passes.
 * 3. It stages a `301.side` that names 1 as the segment before, and renames the file to `1-301.merge`.
 * 4. It deletes `101.log`, and the power fails.
 * 5. Recovery finds `1-301.merge`. It deletes the other files of 101 and 201, and renames the staged file and the new
 *    one. The log has the segments 1, 301 and 401.
 *
 * `install.ts` has all steps, and what recovery finds after each.
 */
import { unlessAborted } from "#base";
import type { Entry } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import { encodeSide, followingSparse, type SideHead } from "../format/side-file.ts";
import { type LogParts, skippableFor } from "../parts.ts";
import type { Reader } from "../read/reader.ts";
import { liveRanges, type LogSpan } from "../replace/live-ranges.ts";
import { type Expected, ProofFailed } from "../replace/proof.ts";
import { type Pace, Replacement } from "../replace/replacement.ts";
import { Chunks } from "../segment/chunks.ts";
import { lossesIn } from "../segment/damage.ts";
import { type Owner } from "../segment/owners.ts";
import { damagedFile } from "../segment/segment-files.ts";
import { sizesOf } from "../segment/segment-sizes.ts";
import { headOnly, Segment } from "../segment/segment.ts";
import type { TopicRows } from "../segment/side-search.ts";
import type { RemovalRules } from "../topics/removed.ts";
import { flagsOfTable } from "../topics/topic-table.ts";
import { commitInstallation, finishInstallation, type StagedFiles } from "./install.ts";
import { SegmentCopy, showsBehind } from "./segment-copy.ts";
import { SparseWriter } from "./sparse-writer.ts";

/** The subset of `Tiering` that merges use. The members are documented there. */
export interface MergedTiering {
  readonly evicts: boolean;
  readonly hasArchive: boolean;
  readonly needsSparseLevel: boolean;
  readonly awaitsEvictions: boolean;
  readonly reader: Reader;
  mayDownload(segment: Segment): boolean;
  listWithout(merged: readonly Segment[], next: SideHead): StagedFiles;
}

export interface MergeDeps extends LogParts {
  /** A function, because `Tiering` uses merges and so is constructed later. */
  readonly tiering: () => MergedTiering;
}

export type MergeResult =
  | { readonly kind: "merged"; readonly segment: Segment }
  /**
   * The inputs lack records whose removal this replica has not committed yet. `Merge.reading` is the affected input.
   */
  | { readonly kind: "behind" }
  /** The estimates were wrong, and the result is too large for a segment. */
  | { readonly kind: "too-large" }
  | { readonly kind: "unproven"; readonly failure: ProofFailed };

/** One merge. After any result but `merged`, and any error but `STORAGE_FAILED`, the log is unchanged. */
export class Merge {
  /** The input that is being read, so that the caller can attribute an error to it. */
  reading: Segment | undefined;
  /** The segment that replaces the inputs. */
  readonly result: Segment;
  readonly #deps: MergeDeps;
  readonly #inputs: readonly Segment[];
  readonly #first: Segment;
  readonly #next: Segment;
  readonly #owner: Owner;
  readonly #removed: RemovalRules;
  readonly #isRepair: boolean;
  #isBehind = false;

  /**
   * The inputs are the segments of `owner`, which must be consecutive and committed. A repair ignores their damaged
   * entries, and damaged `.side` files between them.
   */
  constructor(deps: MergeDeps, owner: Owner, { isRepair = false }: { isRepair?: boolean } = {}) {
    this.#isRepair = isRepair;
    const { options, segments } = deps;
    const inputs = owner.segments;
    const last = inputs.at(-1) as Segment;
    this.#deps = deps;
    this.#inputs = inputs;
    this.#first = inputs[0] as Segment;
    this.#next = segments.after(last) as Segment;
    this.result = new Segment(options, this.#first.head, 0, last.end);
    this.#owner = owner;
    this.#removed = skippableFor(deps);
  }

  run(pace: Pace, sortedChunkBytes?: number): Promise<MergeResult> {
    const rules = { removed: this.#removed };
    const setup = {
      options: this.#deps.options,
      owner: this.#owner,
      rules,
      pace,
      sortedChunkBytes,
    };
    return Replacement.with(this.result, { ...setup, purpose: "merge" }, (file) =>
      this.#merge(file, pace),
    );
  }

  async #merge(file: Replacement, pace: Pace): Promise<MergeResult> {
    const span = await this.#write(file, pace);
    if (span === undefined) return { kind: this.#isBehind ? "behind" : "too-large" };
    try {
      await this.install(file, { ranges: await liveRanges(span, this.#removed) });
      return { kind: "merged", segment: this.result };
    } catch (error) {
      if (error instanceof ProofFailed) return this.#explain(error);
      throw error;
    }
  }

  /** Writes the merged file. Returns undefined if this replica is behind, or if the file becomes too large. */
  async #write(file: Replacement, pace: Pace): Promise<LogSpan | undefined> {
    const { committed, segments } = this.#deps;
    const { start, end } = this.result;
    const writer = new SparseWriter(file, start, committed, this.#removed);
    const { salt } = this.result.head;
    const target = { file, salt, writer, chunks: new Chunks(pace.jobs), removed: this.#removed };
    this.reading = this.#first;
    const first = await statesBefore(this.#first);
    let after = first;
    for (const [at, segment] of this.#inputs.entries()) {
      this.reading = segment;
      // A repair uses the states before and after the whole merge for each input. The ranges then include offsets of
      // the other inputs.
      const next = this.#isRepair ? undefined : this.#inputs[at + 1];
      const before = this.#isRepair ? first : after;
      after = await statesBefore(next ?? this.#next);
      const { requiredCommitIndex, lastDamagedIndex } = await segment.abortedRanges();
      const losses = this.#isRepair ? lossesIn(segment) : [];
      // Indexes that were built while entries were damaged can lack the start of a term.
      if (lastDamagedIndex > 0 && losses.length === 0) await this.#rebuildIndexes(segment);
      if (requiredCommitIndex > committed.index) {
        this.#isBehind = true;
        return undefined;
      }
      await writer.enter(segment, losses);
      const span = { start: segment.start, end: segment.end, before, after };
      const ranges = await liveRanges(span, this.#removed);
      const reader = this.#readerOf(segment, pace);
      const copy = new SegmentCopy(segment, { ...target, committed, losses, reader });
      let { writtenBytes } = file;
      for await (const readBytes of copy.steps(ranges, pace)) {
        if (writtenBytes > baseLimits.segmentBytesHighest) return undefined;
        await pace.pause(readBytes, file.writtenBytes - writtenBytes);
        ({ writtenBytes } = file);
      }
      this.#isBehind = copy.isBehind;
      if (this.#isBehind) return undefined;
      if (!segment.isCold) segments.markIndexesUsed(segment);
    }
    this.reading = undefined;
    await writer.end(end);
    return { start, end, before: first, after };
  }

  #readerOf(segment: Segment, pace: Pace): Pick<Reader, "entries"> {
    const { reader } = this.#deps.tiering();
    const entries: typeof reader.entries = async (...request) => {
      const reading = reader.entries(...request);
      const found = await (segment.isCold ? unlessAborted(reading, pace.signal) : reading);
      // The reader retries after an edit, so a cancelled merge can get entries of other segments.
      this.#owner.signal.throwIfAborted();
      return found;
    };
    return { entries };
  }

  /**
   * No index has rows for emptied batches, so only a scan shows whether they explain a failed proof. It also
   * finds damage, and the rebuilt indexes let the next merge succeed if the previous indexes were wrong.
   */
  async #explain(failure: ProofFailed): Promise<MergeResult> {
    const onEntry = (entry: Entry): void => {
      this.#isBehind ||= showsBehind(entry, this.#removed, this.#deps.committed.index);
    };
    for (const segment of this.#inputs) {
      if (segment.isCold || failure.wasRead) continue;
      this.reading = segment;
      await segment.scan({ onEntry });
      if (this.#isBehind) return { kind: "behind" };
      await this.#rebuildIndexes(segment);
    }
    return { kind: "unproven", failure };
  }

  /** Throws `DATA_LOSS` if the segment is damaged. */
  async #rebuildIndexes(segment: Segment): Promise<void> {
    if (!segment.isCold) await segment.rebuildIndexes();
    if (segment.isCold || lossesIn(segment).length > 0) {
      throw damagedFile(
        segment.path("log"),
        "is damaged, and must be repaired before it can be merged",
      );
    }
  }

  /** Proves the file, and replaces the inputs with it. The files in `more` change in the same step. */
  async install(file: Replacement, expected: Expected, more?: StagedFiles): Promise<void> {
    const { options, segments, editor, appender, tiering } = this.#deps;
    const { result } = this;
    const inputs = this.#inputs;
    const proven = await file.prove(result.end, expected);
    if (proven === undefined) {
      throw damagedFile(file.path, "failed verification after it was written");
    }
    const { sizeBytes } = proven;
    // Sync the log first, because the removals that justify the merge are final only once they are durable.
    if (!options.fsync) await appender.syncWritten();
    await editor.apply({ kind: "merge", expects: this.#owner }, async (swap) => {
      // Do not use `#next`: during a salvage, a merge can replace that segment with one that has the same `.side` file.
      const next = segments.after(inputs.at(-1) as Segment) as Segment;
      const side = await next.readSide();
      if (side === undefined) throw damagedFile(next.path("side"), "is damaged");
      const linked = followingSparse({
        ...side,
        previousFirstIndex: result.firstIndex,
        previousBytes: Math.max(sizeBytes, this.#originalBytes),
      });
      const head = headOnly(linked);
      const staged = new Map([
        [next.path("side"), encodeSide(linked)],
        ...tiering().listWithout(inputs, head),
        ...(more ?? []),
      ]);
      const { firstIndex } = result;
      const installation = { kind: "merge", firstIndex, endIndex: next.firstIndex } as const;
      await commitInstallation(options, installation, proven, staged);
      const steps = (): Promise<void> => finishInstallation(options, installation, undefined);
      const publish = (): Promise<void> => {
        result.useFile(proven);
        if (inputs.every(({ defaultBytes }) => defaultBytes !== undefined)) {
          result.defaultBytes = inputs.reduce((sum, { defaultBytes = 0 }) => sum + defaultBytes, 0);
        }
        next.relink(head);
        return result.writeIndexes(appender.control.featureLevel);
      };
      await swap({ inputs, outputs: [result], steps, publish });
    });
  }

  /** The size of the inputs before any rewrite. */
  get #originalBytes(): number {
    return this.#inputs.reduce((sum, input, at) => {
      const { head } = this.#inputs[at + 1] ?? this.#next;
      return sum + sizesOf(input, head).originalBytes;
    }, 0);
  }
}

/** The topics before a segment. Throws if they are damaged or incomplete, because guessed offsets prove nothing. */
export async function statesBefore(segment: Segment): Promise<TopicRows> {
  const rows = await segment.topicsBefore();
  if (rows !== undefined && !flagsOfTable(rows.encoded).isIncomplete) return rows;
  throw damagedFile(segment.path("side"), "is damaged or incomplete");
}
