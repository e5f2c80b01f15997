import { firstIndexWhere } from "#base";
import type { OffsetIndex } from "#storage/log";
import * as baseLimits from "../../../base/limits.ts";
import * as logLimits from "../../log/limits.ts";
import * as limits from "../limits.ts";
import { undefinedIfDamaged } from "../packs/cleanup.ts";
import { keyOf } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import { readOffsetIndex } from "../packs/stored.ts";
import type { ReadAccess } from "../packs/stored.ts";
import type { ByteRange } from "../stores/object-store.ts";

/** It allows for a run of emptied entries, which share one frame, also if that does not compress. */
const NEAR_BYTES = baseLimits.indexIntervalBytes + logLimits.emptiedRunBytesWanted + 1024;

/** The offset indexes of the packs that were read last. Concurrent reads share one download. */
export class PackIndexes {
  readonly #access: ReadAccess;
  /** By key, the least recently used one first. */
  readonly #kept = new Map<string, Promise<OffsetIndex>>();

  constructor(access: ReadAccess) {
    this.#access = access;
  }

  /** The part of the section `log` that has the frames of these entries. With a damaged index, all of it. */
  async find(row: Row, fromIndex: number, toIndex: number): Promise<ByteRange> {
    const all = { from: 0, to: row.sectionBytes.log };
    if (fromIndex <= row.before.index && toIndex >= row.after.index - 1) return all;
    const offsets = await this.#indexOf(row).catch(undefinedIfDamaged);
    if (offsets === undefined) return all;
    const later = firstIndexWhere(offsets.rows, (at) => (offsets.row(at)?.index ?? 0) > toIndex);
    // An entry without a row begins soon after the row before it, but it can be very large.
    const isNextNear = toIndex + 1 < (offsets.row(later)?.index ?? row.after.index);
    const nearEnd = (offsets.row(later - 1)?.position ?? 0) + NEAR_BYTES;
    return {
      from: offsets.rowForIndex(fromIndex)?.position ?? all.from,
      to: Math.min(offsets.row(later)?.position ?? all.to, isNextNear ? nearEnd : Infinity),
    };
  }

  /** Begins the download of an index. A read that needs it later reports a failure. */
  fetchAhead(row: Row | undefined): void {
    if (row !== undefined) void this.#indexOf(row);
  }

  #indexOf(row: Row): Promise<OffsetIndex> {
    const key = keyOf(row);
    const index = this.#kept.get(key) ?? readOffsetIndex(this.#access, row);
    if (!this.#kept.delete(key)) index.catch(() => this.#kept.delete(key));
    this.#kept.set(key, index);
    const [oldest = key] = this.#kept.keys();
    if (this.#kept.size > limits.packIndexesMax) this.#kept.delete(oldest);
    return index;
  }
}
