import type { Observer } from "#base";
import type { SpaceGuard } from "../free-space.ts";
import type { SegmentList } from "./segment-list.ts";

/**
 * Delays the deletion of segment files until their entries have been copied to the archive. Records that retention has
 * removed stay invisible to readers, and erasures are still applied.
 *
 * This protection is suspended while the protected segments are larger than the free disk space minus the reserve, so
 * that appends do not run out of space.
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

  /**
   * Returns the index of the first entry that is protected from deletion. Returns `Infinity` if no index was set, or if
   * the protection is suspended because disk space is low.
   */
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
