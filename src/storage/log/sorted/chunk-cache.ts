import { type Clock, freeBuffer, heldEntries } from "#base";
import { memoryPlan } from "#memory";
import * as limits from "../limits.ts";
import type { SortedChunk } from "./chunk-format.ts";
import type { Skeleton } from "./skeleton.ts";

/** The cached parts of one chunk. */
export interface CachedChunk {
  /** Resolves with undefined if the skeleton is damaged. */
  skeleton: Promise<Skeleton | undefined> | undefined;
  /** The whole chunk, as it is stored. */
  bytes: Promise<Buffer> | undefined;
  /** Whether the last reader has reached the end of the chunk, and so will not need it again. */
  isSpent: boolean;
}

interface Slot extends CachedChunk {
  users: number;
  memoryBytes: number;
  usedInSweep: number;
}

/**
 * An LRU cache of sorted chunks, used when reading entries in log order. Sorting scatters the batches of consecutive
 * entries over the whole chunk. Without the cache, a follower that reads a chunk's entries in ten requests would cause
 * the chunk to be loaded ten times.
 */
export class ChunkCache {
  readonly #clock: Pick<Clock, "after"> | undefined;
  /** The least recently used first. */
  readonly #slots = new Map<SortedChunk, Slot>();
  #memoryBytes = 0;
  #sweep = 0;
  #cancelSweep: (() => void) | undefined;

  /**
   * Omit `clock` for a private cache of one short task. Such a cache does not evict chunks for being idle, and its
   * memory is not added to `heldEntries`.
   */
  constructor(clock?: Pick<Clock, "after">) {
    this.#clock = clock;
  }

  /**
   * Runs `work` with the chunk's cache entry, creating it if necessary. The cached bytes are not freed while `work`
   * runs.
   */
  async use<T>(chunk: SortedChunk, work: (cached: CachedChunk) => Promise<T>): Promise<T> {
    const slot = this.#slots.get(chunk) ?? newSlot();
    this.#slots.delete(chunk);
    this.#slots.set(chunk, slot);
    slot.users++;
    slot.isSpent = false;
    try {
      return await work(slot);
    } catch (error) {
      // Evict the slot, so that the next reader does not reuse the failed load.
      if (this.#slots.get(chunk) === slot) this.#slots.delete(chunk);
      throw error;
    } finally {
      slot.usedInSweep = this.#sweep;
      if (--slot.users === 0 && this.#slots.get(chunk) !== slot) this.#free(slot);
      this.#planSweep();
    }
  }

  /**
   * Reserves `bytes` more for a chunk that is in use, evicting other chunks if necessary. Returns false if it cannot
   * make enough room. A chunk that a reader has started but not finished is not evicted. Otherwise, with more readers
   * than cached chunks, every read would evict a chunk that another reader still needs.
   */
  reserve(cached: CachedChunk, bytes: number): boolean {
    const own = cached as Slot;
    const fits = (): boolean =>
      this.#memoryBytes + bytes <= memoryPlan().sortedChunkCacheBytes ||
      this.#memoryBytes === own.memoryBytes;
    for (const [chunk, slot] of this.#slots) {
      if (fits()) break;
      const isNeeded = !slot.isSpent && slot.bytes !== undefined && this.#clock !== undefined;
      if (slot.users === 0 && !isNeeded) this.#drop(chunk, slot);
    }
    if (!fits()) return false;
    this.#count(own, bytes);
    return true;
  }

  /** Evicts these chunks, so that the next reads load them from their source again. */
  forget(chunks: readonly SortedChunk[]): void {
    for (const chunk of chunks) {
      const slot = this.#slots.get(chunk);
      if (slot !== undefined) this.#drop(chunk, slot);
    }
  }

  clear(): void {
    this.forget([...this.#slots.keys()]);
    this.#cancelSweep?.();
    this.#cancelSweep = undefined;
  }

  #drop(chunk: SortedChunk, slot: Slot): void {
    this.#slots.delete(chunk);
    if (slot.users === 0) this.#free(slot);
  }

  #free(slot: Slot): void {
    this.#count(slot, -slot.memoryBytes);
    // Free explicitly, because every 64 MB of dead buffers in V8's old generation cause a full garbage collection.
    slot.bytes?.then(
      ({ buffer }) => freeBuffer(buffer),
      () => undefined,
    );
  }

  #count(slot: Slot, bytes: number): void {
    slot.memoryBytes += bytes;
    this.#memoryBytes += bytes;
    if (this.#clock !== undefined) heldEntries.bytes += bytes;
  }

  #planSweep(): void {
    if (this.#slots.size === 0) return;
    this.#cancelSweep ??= this.#clock?.after(limits.sortedChunkIdleMs, () => {
      this.#cancelSweep = undefined;
      for (const [chunk, slot] of this.#slots) {
        if (slot.users === 0 && slot.usedInSweep < this.#sweep) this.#drop(chunk, slot);
      }
      this.#sweep++;
      this.#planSweep();
    });
  }
}

function newSlot(): Slot {
  const empty = { skeleton: undefined, bytes: undefined, isSpent: false };
  return { ...empty, users: 0, memoryBytes: 0, usedInSweep: 0 };
}
