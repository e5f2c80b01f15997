import type { Observer } from "#base";
import type { SpaceGuard } from "../free-space.ts";
import type { SegmentList } from "./segment-list.ts";

/**
 * Keeps deleted records on the disk until they are copied. Readers do not see them, and erasure
 * continues. Appends come first: the hold has no effect while the held segments are larger than the
 * free space above the reserve.
 */
export class Hold {
  readonly #segments: SegmentList;
  readonly #space: SpaceGuard;
  readonly #observer: Observer;
  #index = Number.POSITIVE_INFINITY;
  #hasEnded = false;

  constructor(segments: SegmentList, space: SpaceGuard, observer: Observer) {
    this.#segments = segments;
    this.#space = space;
    this.#observer = observer;
  }

  set(index: number): void {
    this.#index = index;
  }

  /** The first index whose records must be kept; `Infinity` if no hold is in effect. */
  firstHeld(): number {
    if (this.#index === Number.POSITIVE_INFINITY) return this.#index;
    let heldBytes = 0;
    for (const { end, sizeBytes, isCold } of this.#segments.sealed) {
      if (end.index > this.#index && !isCold) heldBytes += sizeBytes;
    }
    const { freeBytes, reserveBytes } = this.#space;
    const hasEnded = heldBytes > Math.max(0, freeBytes - reserveBytes);
    if (hasEnded && !this.#hasEnded) {
      const fields = { index: this.#index, held_bytes: heldBytes, free_bytes: freeBytes };
      this.#observer.log("warn", "log.hold-ended", fields);
    }
    this.#hasEnded = hasEnded;
    return hasEnded ? Number.POSITIVE_INFINITY : this.#index;
  }
}
