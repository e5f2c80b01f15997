import { AssertionError, BackgroundLoop, errorText } from "#base";
import { durably } from "../disk/disk-errors.ts";
import * as limits from "../limits.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { rewriteFences } from "../segment/damage.ts";
import type { Cursor, DamagedRange, ScanResult } from "../segment/scan.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { Segment } from "../segment/segment.ts";
import { changedMeanwhile, type RepairLock } from "./repair-lock.ts";
import { SegmentReplaced } from "../segment/replaced.ts";

interface Progress {
  readonly segment: Segment;
  /** The segment's `life` when its check started. */
  readonly life: number;
  position: number;
  cursor: Cursor;
  readonly damage: DamagedRange[];
}

/**
 * Continuously reads the sealed segments at a limited rate, so that damage is found while other
 * replicas still have the data. Damaged fences are rewritten immediately.
 */
export class Scrub {
  readonly #options: ResolvedLogOptions;
  readonly #segments: SegmentList;
  readonly #repairLock: RepairLock;
  readonly #loop: BackgroundLoop;
  #at: Progress | undefined;

  constructor(options: ResolvedLogOptions, segments: SegmentList, repairLock: RepairLock) {
    this.#options = options;
    this.#segments = segments;
    this.#repairLock = repairLock;
    const step = (): Promise<number> => this.#stepAtRate();
    this.#loop = new BackgroundLoop({ name: "log.scrub", clock: options.clock, step });
  }

  start(): void {
    if (this.#options.scrubBytesPerSecond > 0) this.#loop.start(limits.scrubStepMs);
  }

  close(): Promise<void> {
    return this.#loop.close();
  }

  /** Checks the next part. Returns true after all sealed segments have been checked. */
  async step(bytes: number): Promise<boolean> {
    const at = (this.#at ??= this.#firstFrom(0));
    if (at === undefined) return true;
    const result = await at.segment.reading<ScanResult | undefined>(() =>
      at.segment.isCold
        ? Promise.resolve(undefined)
        : at.segment.scan({
            position: at.position,
            cursor: at.cursor,
            bytesMax: bytes,
            chunkBytes: Math.min(bytes, limits.scanChunkBytes),
            signal: this.#loop.signal,
          }),
    );
    if (result === undefined || at.segment.life !== at.life) {
      this.#at = this.#firstFrom(at.segment.firstIndex);
      return this.#at === undefined;
    }
    for (const range of result.damage) this.#report(at, range);
    if (result.damage.some(({ fence }) => fence !== undefined)) {
      await this.#mendFences(at, result.damage);
    }
    at.position = result.endPosition;
    at.cursor = result.cursor;
    if (!result.isDone) return false;
    if (at.damage.length > 0) at.segment.noteDamage(at.damage);
    this.#at = this.#firstFrom(at.segment.firstIndex + 1);
    return this.#at === undefined;
  }

  #report(at: Progress, range: DamagedRange): void {
    if (range.fence === undefined) at.damage.push(range);
    this.#options.observer.count("log_scrub_damaged_ranges_total");
    this.#options.observer.log("error", "log.scrub-found-damage", {
      file: at.segment.path("log"),
      position: range.position,
      fromOffset: range.fromOffset,
      toOffset: range.toOffset,
    });
  }

  async #mendFences({ segment, life }: Progress, damage: readonly DamagedRange[]): Promise<void> {
    const { disk, observer } = this.#options;
    await this.#repairLock.change(this.#repairLock.cuts, async () => {
      if (segment.life !== life) throw changedMeanwhile();
      const file = await disk.open(segment.path("log"), "write");
      try {
        await rewriteFences(file, damage, segment.head.salt);
        await durably(file.sync());
      } finally {
        await file.close();
      }
    });
    observer.log("info", "log.fence-mended", { file: segment.path("log") });
  }

  #firstFrom(index: number): Progress | undefined {
    const segment = this.#segments.sealed.find((each) => each.firstIndex >= index && !each.isCold);
    if (segment === undefined) return undefined;
    return { segment, life: segment.life, position: 0, cursor: segment.start, damage: [] };
  }

  /** A merge has read back its result, so the round continues behind it. */
  async #afterMerge(error: unknown): Promise<boolean> {
    if (!(error instanceof SegmentReplaced)) throw error;
    await error.untilInstalled();
    this.#at = this.#firstFrom((this.#at?.segment.firstIndex ?? 0) + 1);
    return this.#at === undefined;
  }

  /** Checks the bytes that the rate allows for one step, and returns the pause before the next. */
  async #stepAtRate(): Promise<number> {
    const bytes = (this.#options.scrubBytesPerSecond * limits.scrubStepMs) / 1000;
    let isRoundOver = true;
    try {
      isRoundOver = await this.step(bytes).catch((error: unknown) => this.#afterMerge(error));
      this.#options.observer.count("log_scrub_bytes_total", bytes);
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      this.#at = undefined;
      if (this.#loop.signal.aborted) return Infinity;
      this.#options.observer.log("warn", "log.scrub-stopped", { reason: errorText(error) });
    }
    return isRoundOver ? limits.scrubPauseMs : limits.scrubStepMs;
  }
}
