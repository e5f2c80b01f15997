import { type LogParts, removedFor } from "../parts.ts";
import { ProofFailed } from "../replace/proof.ts";
import type { Pace, ProvenFile } from "../replace/replacement.ts";
import { type Dropping, rewrite } from "../replace/rewrite.ts";
import type { Owner } from "../segment/owners.ts";
import type { Segment } from "../segment/segment.ts";
import type { CleanupLoop } from "./cleanup-loop.ts";
import { StepSizes } from "./pace.ts";
import type { WriteRate } from "./pace.ts";

export interface RewriteJob {
  readonly loop: CleanupLoop;
  readonly rate: WriteRate;
  /** The expected size of the new file. */
  readonly bytes: number;
  /** Whether it has records from the archive, and so takes space instead of freeing it. */
  readonly downloads?: boolean;
  /** Checked when the inputs have no other owner. */
  readonly mayStart?: () => boolean;
}

/** `skipped`: the segment is damaged or cold, would not become smaller, or has failed its proof. */
export type RewriteResult = "rewritten" | "skipped" | "no-room" | "unavailable";

/** Runs rewrites and merges within the free space and the write rate that they share. */
export class Rewriter {
  readonly #deps: LogParts;
  #runningCount = 0;
  /** The expected size of the new files whose old ones still take space. */
  #claimedBytes = 0;

  constructor(deps: LogParts) {
    this.#deps = deps;
  }

  /** With `isErasing`, the new file replaces the old one even if it is larger. */
  async rewrite(segment: Segment, job: RewriteJob, isErasing: boolean): Promise<RewriteResult> {
    const { owners, hold } = this.#deps;
    // A merge of cold segments can wait for the archive, and must not delay an erasure.
    if (isErasing && owners.ownerOf(segment)?.segments.some(({ isCold }) => isCold) === true)
      owners.cancel((owner) => owner.task === "merge" && owner.segments.includes(segment));
    return this.run([segment], "rewrite", job, async (owner, pace) => {
      if (segment.isCold) return "skipped";
      const setup = { options: this.#deps.options, removed: removedFor(this.#deps), owner, pace };
      const install = async (file: ProvenFile): Promise<boolean> =>
        (isErasing || file.sizeBytes < segment.sizeBytes) && this.#install(segment, file, owner);
      // The archive still needs the removed records of a held segment.
      const attempts: Dropping[] = segment.end.index > hold.firstHeld() ? [] : ["all"];
      // An erasure must complete even if the proof fails, so each further attempt drops less.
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

  /** Runs work that writes a new file as the owner of sealed segments, if the disk has room for it. */
  async run<T>(
    inputs: readonly Segment[],
    task: "rewrite" | "merge",
    job: RewriteJob,
    work: (owner: Owner, pace: Pace) => Promise<T>,
  ): Promise<T | "no-room" | "unavailable"> {
    const { segments, owners, space, options } = this.#deps;
    // Without appends, nothing else notices that space was freed.
    if (job.bytes >= this.roomBytes(job)) await space.refresh();
    const mayStart = (): boolean =>
      !job.loop.signal.aborted && !inputs.includes(segments.active) && job.mayStart?.() !== false;
    const claim = { bytes: 0, endLoan: (): void => undefined };
    const start = async (owner: Owner): Promise<T | "no-room"> => {
      if (job.bytes >= this.roomBytes(job)) return "no-room";
      claim.bytes = Math.ceil(job.bytes);
      claim.endLoan = space.lend(job.downloads === true ? 0 : claim.bytes);
      this.#claimedBytes += claim.bytes;
      this.#runningCount++;
      return work(owner, this.#paceOf(owner, job)).finally(() => this.#runningCount--);
    };
    let result: T | "no-room" | "unavailable";
    try {
      result = await owners.own(inputs, task, start, mayStart);
      if (result === "no-room" || result === "unavailable") return result;
      // The old files are freed in the background. Until then, the disk is fuller than before the work.
      if (space.isShort) await options.files.untilFreed();
    } finally {
      claim.endLoan();
      this.#claimedBytes -= claim.bytes;
    }
    await space.refresh();
    return result;
  }

  /** A new file must be smaller than this. It may use the reserve if it replaces files on this disk. */
  roomBytes({ downloads = false }: Pick<RewriteJob, "downloads"> = {}): number {
    const { freeBytes, reserveBytes } = this.#deps.space;
    return freeBytes - this.#claimedBytes - (downloads ? reserveBytes : 0);
  }

  #paceOf({ segments: inputs, signal }: Owner, { loop, rate }: RewriteJob): Pace {
    const { segments, options } = this.#deps;
    const sizes = new StepSizes(segments, inputs[0] as Segment, options.jobs);
    return {
      signal,
      jobs: options.jobs,
      stepBytes: () => sizes.next(),
      pause: async (readBytes, writtenBytes) => {
        // All rewrites share the limit of the options.
        const limitMs = (1_000 * readBytes * this.#runningCount) / options.reclaimBytesPerSecond;
        await loop.pause(limitMs > 0 ? limitMs : rate.pauseMs(writtenBytes), signal);
        signal.throwIfAborted();
      },
    };
  }

  async #install(segment: Segment, file: ProvenFile, owner: Owner): Promise<true> {
    const { options, appender, editor } = this.#deps;
    const { sizeBytes } = segment;
    // The removals are final only when they are durable.
    if (!options.fsync) await appender.syncWritten();
    await editor.apply({ kind: "rewrite", expects: owner }, (swap) =>
      file.install(swap, () => segment.writeIndexes(appender.control.featureLevel)),
    );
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
