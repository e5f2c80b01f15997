import { ProglogError } from "#base";
import { type LogParts, removedFor } from "../parts.ts";
import { ProofFailed } from "../replace/proof.ts";
import type { Pace, ProvenFile } from "../replace/replacement.ts";
import { type Dropping, rewrite, type RewriteSetup } from "../replace/rewrite.ts";
import { blocksRewrite, lossesIn, reportDamage } from "../segment/damage.ts";
import type { Owner } from "../segment/owners.ts";
import type { Segment } from "../segment/segment.ts";
import type { CleanupLoop } from "./cleanup-loop.ts";
import { StepSizes } from "./pace.ts";
import type { WriteRate } from "./pace.ts";
import type { SortPolicy } from "./sort-policy.ts";

export interface RewriteJob {
  readonly loop: CleanupLoop;
  readonly rate: WriteRate;
  /** The expected size of the new file. */
  readonly bytes: number;
  /** Whether the job downloads records from the archive. Such a job consumes disk space instead of freeing it. */
  readonly downloads?: boolean;
  /**
   * True if the job's only purpose is to speed up reads. Such a job may not use the reserved disk space, and stops if
   * the disk is filling up.
   */
  readonly isOptional?: boolean;
  /** A precondition that is checked once no other task owns the input segments. */
  readonly mayStart?: () => boolean;
}

/** `skipped` means that the segment is damaged or cold, would not shrink, or that the new file lacked records. */
export type RewriteResult = "rewritten" | "skipped" | "no-room" | "unavailable";

/** Runs segment rewrites and merges. Concurrent jobs share one budget of free disk space and one write rate limit. */
export class Rewriter {
  readonly #deps: LogParts;
  readonly #sortPolicy: SortPolicy;
  #runningCount = 0;
  /**
   * The disk space that running rewrites and merges have reserved for their new files. A reservation covers the time
   * during which both the old and the new files occupy the disk.
   */
  #claimedBytes = 0;

  constructor(deps: LogParts, sortPolicy: SortPolicy) {
    this.#deps = deps;
    this.#sortPolicy = sortPolicy;
  }

  /**
   * Rewrites a sealed segment without its removed and erased records. The new file is installed only if it is smaller
   * than the old file, or if `isErasing` is set.
   */
  async rewrite(segment: Segment, job: RewriteJob, isErasing: boolean): Promise<RewriteResult> {
    const { owners, hold } = this.#deps;
    // The copy would end at the damage. The repair makes reclaiming look at the segment again.
    if (blocksRewrite(segment, this.#deps.start.index)) return "skipped";
    // Cancel a merge that holds this segment if the merge includes cold segments. It may be blocked on the archive,
    // which must not delay an erasure.
    if (isErasing && owners.ownerOf(segment)?.segments.some(({ isCold }) => isCold) === true) {
      owners.cancel((owner) => owner.task === "merge" && owner.segments.includes(segment));
    }
    return this.run([segment], "rewrite", job, async (owner, pace, sortedChunkBytes) => {
      if (segment.isCold) return "skipped";
      const setup = { ...this.#setupOf(owner, pace), sortedChunkBytes };
      const install = async (file: ProvenFile): Promise<boolean> =>
        (isErasing || file.sizeBytes < segment.sizeBytes) && this.#install(segment, file, owner);
      // If the archive has not copied this segment yet, it still needs the removed records, so do not drop them.
      const attempts: Dropping[] = segment.end.index > hold.firstHeld() ? [] : ["all"];
      // If a bug drops a live record along with the removed ones, the new file fails verification. That must not block
      // an erasure, so add two fallbacks. The first drops only removed records that may contain erased data, and the
      // second drops no removed records at all.
      if (isErasing) attempts.push("forgotten", "none");
      for (const drops of attempts) {
        try {
          return (await rewrite(segment, { ...setup, drops }, install)) ? "rewritten" : "skipped";
        } catch (error) {
          if (!(error instanceof ProofFailed)) throw error;
        }
      }
      return attempts.length > 0 ? "skipped" : "unavailable";
    });
  }

  /** Writes the sorted form of a segment. It drops no removed records, because the archive may still need them. */
  sort(segment: Segment, job: RewriteJob): Promise<RewriteResult> {
    const { observer } = this.#deps.options;
    const mayStart = (): boolean =>
      !segment.isCold && (!segment.isSorted || segment.hasFlawedLayout);
    return this.run(
      [segment],
      "rewrite",
      { ...job, mayStart },
      async (owner, pace, sortedChunkBytes) => {
        if (sortedChunkBytes === undefined) return "skipped";
        const setup = { ...this.#setupOf(owner, pace), sortedChunkBytes, drops: "none" } as const;
        const install = (file: ProvenFile): Promise<true> => this.#replace(segment, file, owner);
        const wasDamaged = segment.knownSortedFile?.isDamaged === true;
        if (!(await rewrite(segment, setup, install))) return "skipped";
        const { sizeBytes: bytes } = segment;
        if (wasDamaged) {
          observer.count("log_scrub_damaged_ranges_total");
          observer.log("warn", "log.sorted-file-repaired", { file: segment.path("log") });
        }
        observer.count("log_sorted_bytes_total", bytes);
        observer.log("debug", "log.segment-sorted", { file: segment.path("log"), bytes });
        return "rewritten";
      },
    );
  }

  #setupOf(owner: Owner, pace: Pace): Omit<RewriteSetup, "drops"> {
    const { options, start } = this.#deps;
    return { options, removed: removedFor(this.#deps), logStartIndex: start.index, owner, pace };
  }

  /**
   * Takes ownership of sealed segments and runs `work`, which writes their new file, if the disk has enough space.
   * `work` receives a chunk size if it should write the sorted format. Damage that it finds in them is reported.
   */
  async run<T>(
    inputs: readonly Segment[],
    task: "rewrite" | "merge",
    job: RewriteJob,
    work: (owner: Owner, pace: Pace, sortedChunkBytes: number | undefined) => Promise<T>,
  ): Promise<T | "no-room" | "unavailable"> {
    const { segments, owners, space, options } = this.#deps;
    // Refresh the free space here, because without appends nothing else would notice that space was freed.
    if (job.bytes >= this.availableBytes(job)) await space.refresh();
    const mayStart = (): boolean =>
      !job.loop.signal.aborted && !inputs.includes(segments.active) && job.mayStart?.() !== false;
    const claim = { bytes: 0, endLoan: (): void => undefined };
    const start = async (owner: Owner): Promise<T | "no-room"> => {
      const chunkBytes = this.#sortPolicy.isAllowed
        ? await this.#sortPolicy.chunkBytesFor(inputs)
        : undefined;
      if (job.bytes >= this.availableBytes(job)) return "no-room";
      claim.bytes = Math.ceil(job.bytes);
      claim.endLoan = space.lend(usesReserve(job) ? claim.bytes : 0);
      this.#claimedBytes += claim.bytes;
      this.#runningCount++;
      const intact = inputs.filter((each) => lossesIn(each).length === 0);
      return work(owner, this.#paceOf(owner, job), chunkBytes).finally(() => {
        this.#runningCount--;
        for (const each of intact) {
          reportDamage(options.observer, "log.damage-found", each, lossesIn(each));
        }
      });
    };
    let result: T | "no-room" | "unavailable";
    try {
      result = await owners.own(inputs, task, start, mayStart);
      if (result === "no-room" || result === "unavailable") return result;
      // The replaced files are freed in the background, so for now both the old and the new files occupy the disk. If
      // space is low, wait until the old files are gone.
      if (space.isShort) await options.files.untilFreed();
    } finally {
      claim.endLoan();
      this.#claimedBytes -= claim.bytes;
    }
    await space.refresh();
    return result;
  }

  /** The disk space available for a new file. It includes the reserve unless the job downloads or is optional. */
  availableBytes(job: Pick<RewriteJob, "downloads" | "isOptional"> = {}): number {
    const { freeBytes, reserveBytes } = this.#deps.space;
    return freeBytes - this.#claimedBytes - (usesReserve(job) ? 0 : reserveBytes);
  }

  #paceOf({ segments: inputs, signal }: Owner, { loop, rate, isOptional }: RewriteJob): Pace {
    const { segments, options, space } = this.#deps;
    const sizes = new StepSizes(segments, inputs[0] as Segment, options.jobs);
    return {
      signal,
      jobs: options.jobs,
      stepBytes: () => sizes.next(),
      pause: async (readBytes, writtenBytes) => {
        // All running rewrites share `reclaimBytesPerSecond`.
        const limitMs = (1_000 * readBytes * this.#runningCount) / options.reclaimBytesPerSecond;
        await loop.pause(limitMs > 0 ? limitMs : rate.pauseMs(writtenBytes), signal);
        signal.throwIfAborted();
        if (isOptional === true && space.isShort) {
          throw new ProglogError("UNAVAILABLE", "the disk is nearly full");
        }
      },
    };
  }

  async #replace(segment: Segment, file: ProvenFile, owner: Owner): Promise<true> {
    const { options, appender, editor } = this.#deps;
    // With relaxed fsync, the entries that removed these records may not be on disk yet. Fsync them first, or a power
    // failure could undo the removal after the records are gone.
    if (!options.fsync) await appender.syncWritten();
    await editor.apply({ kind: "rewrite", expects: owner }, (swap) =>
      file.install(swap, () => segment.writeIndexes(appender.control.featureLevel)),
    );
    return true;
  }

  async #install(segment: Segment, file: ProvenFile, owner: Owner): Promise<true> {
    const { options } = this.#deps;
    const { sizeBytes } = segment;
    await this.#replace(segment, file, owner);
    const savedBytes = Math.max(0, sizeBytes - segment.sizeBytes);
    options.observer.count("log_reclaimed_bytes_total", savedBytes);
    options.observer.log("info", "log.segment-rewritten", {
      file: segment.path("log"),
      bytes: segment.sizeBytes,
      savedBytes,
    });
    return true;
  }
}

function usesReserve({
  downloads,
  isOptional,
}: Pick<RewriteJob, "downloads" | "isOptional">): boolean {
  return downloads !== true && isOptional !== true;
}
