import type { SpaceGuard } from "../free-space.ts";
import type { ResolvedLogOptions } from "../options.ts";
import type { LogParts } from "../parts.ts";
import { changedMeanwhile } from "../segment/owners.ts";
import type { RepairLock } from "../segment/owners.ts";
import type { Pace } from "../replace/replacement.ts";
import type { Segment } from "../segment/segment.ts";
import type { CleanupLoop } from "./cleanup-loop.ts";
import { StepSizes } from "./pace.ts";
import type { WriteRate } from "./pace.ts";
import { removedFor } from "./removed-bytes.ts";
import { rewrite } from "../replace/rewrite.ts";

export interface RewriterDeps extends Omit<LogParts, "reader"> {
  readonly options: ResolvedLogOptions;
  readonly repairLock: RepairLock;
  readonly space: SpaceGuard;
  /** Makes everything durable that was written. */
  readonly sync: () => Promise<void>;
}

export interface RewriteJob {
  readonly loop: CleanupLoop;
  readonly rate: WriteRate;
  /** The expected size of the new file. */
  readonly bytes: number;
  /** Whether it has records from the archive, and so takes space instead of freeing it. */
  readonly downloads?: boolean;
}

/** `passed`: the segment is damaged or no longer on this disk, or would not become smaller. */
export type RewriteResult = "rewritten" | "passed" | "no-room";

interface Running {
  readonly inputs: readonly Segment[];
  readonly stop: AbortController;
  readonly ended: Promise<unknown>;
}

/** Replaces the files of sealed segments by ones without removed and erased records. */
export class Rewriter {
  readonly #deps: RewriterDeps;
  /** At most `rewritesMax` that free space, and one that erases. */
  readonly #running = new Set<Running>();
  /** The expected size of the new files whose old ones still take space. */
  #claimedBytes = 0;

  constructor(deps: RewriterDeps) {
    this.#deps = deps;
  }

  /** Ends the rewriting of segments that are to be deleted or repaired. */
  async release(isWanted: (segment: Segment) => boolean): Promise<void> {
    const wanted = [...this.#running].filter(({ inputs }) => inputs.some(isWanted));
    for (const { stop } of wanted) stop.abort(changedMeanwhile());
    for (const { ended } of wanted) await ended;
  }

  /** With `isErasing`, the new file replaces the old one even if it is larger. */
  async rewrite(segment: Segment, job: RewriteJob, isErasing: boolean): Promise<RewriteResult> {
    // A merge of cold segments can wait for the archive, and must not delay an erasure.
    const isDelaying = ({ inputs }: Running): boolean =>
      inputs.includes(segment) && inputs.some(({ isCold }) => isCold);
    if (isErasing && [...this.#running].some(isDelaying))
      await this.release((each) => each === segment);
    return this.alone([segment], job, async (pace) =>
      !segment.isCold && (await this.#rewrite(segment, pace, isErasing)) ? "rewritten" : "passed",
    );
  }

  /** Runs work that writes a new file for sealed segments, while no other such work has them, and if the disk has room. */
  async alone<T>(
    inputs: readonly Segment[],
    job: RewriteJob,
    work: (pace: Pace) => Promise<T>,
  ): Promise<T | "passed" | "no-room"> {
    const { segments, space, options } = this.#deps;
    // Without appends, nothing else notices that space was freed.
    if (job.bytes >= this.roomBytes(job)) await space.refresh();
    const findOther = (): Running | undefined =>
      [...this.#running].find((running) => running.inputs.some((each) => inputs.includes(each)));
    for (let other = findOther(); other !== undefined; other = findOther()) await other.ended;
    const isSealed = (each: Segment): boolean =>
      segments.forIndex(each.firstIndex) === each && each !== segments.active;
    if (job.loop.signal.aborted || !inputs.every(isSealed)) return "passed";
    if (job.bytes >= this.roomBytes(job)) return "no-room";
    const bytes = Math.ceil(job.bytes);
    this.#claimedBytes += bytes;
    const endLoan = space.lend(job.downloads === true ? 0 : bytes);
    const stop = new AbortController();
    const pace = this.#paceOf(inputs[0] as Segment, job, stop.signal);
    const done: Promise<T> = work(pace).finally(() => this.#running.delete(running));
    const running = { inputs, stop, ended: done.catch(() => undefined) };
    this.#running.add(running);
    let result: T;
    try {
      result = await done;
      // The old files are freed in the background. Until then, the disk is fuller than before the work.
      if (space.isShort) await options.files.untilFreed();
    } finally {
      endLoan();
      this.#claimedBytes -= bytes;
    }
    await space.refresh();
    return result;
  }

  /** A new file must be smaller than this. It may use the reserve if it replaces files on this disk. */
  roomBytes({ downloads = false }: Pick<RewriteJob, "downloads"> = {}): number {
    const { freeBytes, reserveBytes } = this.#deps.space;
    return freeBytes - this.#claimedBytes - (downloads ? reserveBytes : 0);
  }

  #paceOf(segment: Segment, { loop, rate }: RewriteJob, signal: AbortSignal): Pace {
    const { segments, options } = this.#deps;
    const sizes = new StepSizes(segments, segment, options.jobs);
    return {
      signal,
      jobs: options.jobs,
      stepBytes: () => sizes.next(),
      pause: async (readBytes, writtenBytes) => {
        // All rewrites share the limit of the options.
        const limitMs = (1_000 * readBytes * this.#running.size) / options.reclaimBytesPerSecond;
        await loop.pause(limitMs > 0 ? limitMs : rate.pauseMs(writtenBytes), signal);
        signal.throwIfAborted();
      },
    };
  }

  async #rewrite(segment: Segment, pace: Pace, isErasing: boolean): Promise<boolean> {
    const { options, repairLock, appender, segments, hold, sync } = this.#deps;
    const { cuts } = repairLock;
    const { life, sizeBytes } = segment;
    const removed = removedFor(this.#deps);
    const isHeld = segment.end.index > hold.firstHeld();
    const rewritten = await rewrite(options.disk, segment, { removed, isHeld, pace });
    if (rewritten === undefined) return false;
    const { file, checked } = rewritten;
    try {
      if (checked.sizeBytes >= sizeBytes && !isErasing) return false;
      // The removals are final only when they are durable.
      if (!options.fsync) await sync();
      await repairLock.change(cuts, async () => {
        if (segment.life !== life || !segments.sealed.includes(segment)) throw changedMeanwhile();
        await segment.replaceFile(checked, () => file.install());
        await segment.writeIndexes(appender.control.featureLevel);
      });
    } finally {
      await file.drop();
    }
    segments.markIndexesUsed(segment);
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
