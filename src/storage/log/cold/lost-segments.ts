import { ProglogError } from "#base";
import type { Clock, Entry } from "#base";
import * as limits from "../limits.ts";
import type { LogParts } from "../parts.ts";
import type { EntrySource } from "../recovery/repair.ts";
import type { Segment } from "../segment/segment.ts";
import type { Fetcher } from "./fetcher.ts";
import type { ColdSource, IndexRange } from "./source.ts";

interface LostSegmentsDeps extends Pick<LogParts, "log" | "segments"> {
  readonly fetcher: Fetcher;
  readonly clock: Clock;
}

/**
 * Finds the cold segments of which the archive lacks entries, and asks the other replicas for these. One that
 * had not evicted them has the last copy, which would be gone when its server is replaced.
 */
export class LostSegments {
  /** Returns no entries only if the other replicas lack them. Throws `UNAVAILABLE` if that is not known. */
  peers: EntrySource | undefined;
  readonly #deps: LostSegmentsDeps;
  /** What the archive itself knows to be missing. Undefined until it has answered. */
  #missing: readonly IndexRange[] | undefined;
  #nextPollAtMs = -Infinity;
  /** The entry that the other replicas lacked, and when they said so. */
  readonly #lacked = new Map<Segment, { index: number; atMs: number }>();

  constructor(deps: LostSegmentsDeps) {
    this.#deps = deps;
  }

  /** Whether another replica may have entries that neither this disk nor the archive has. */
  get awaitsPeers(): boolean {
    if (this.peers === undefined || !this.#deps.segments.hasCold) return false;
    return this.#missing === undefined || this.due().unasked.length > 0;
  }

  /** The segments for which the other replicas were never asked, and those for which that is long ago. */
  due(): { unasked: Segment[]; again: Segment[] } {
    const found = this.peers === undefined ? new Map<Segment, number>() : this.#find();
    const beforeMs = this.#deps.clock.monotonic() - limits.lostPollMs;
    const again: Segment[] = [];
    for (const [segment, { atMs }] of this.#lacked) {
      if (!found.delete(segment)) this.#lacked.delete(segment);
      else if (atMs <= beforeMs) again.push(segment);
    }
    return { unasked: [...found.keys()], again };
  }

  /** Asks the archive what it has lost, because that must not wait for a reader. */
  async poll(source: ColdSource): Promise<void> {
    const { segments, clock } = this.#deps;
    if (this.peers === undefined || clock.monotonic() < this.#nextPollAtMs || !segments.hasCold)
      return;
    this.#nextPollAtMs = Infinity;
    let waitMs = limits.tieringRetryMs;
    try {
      this.#missing = await source.missing();
      waitMs = limits.lostPollMs;
    } finally {
      this.#nextPollAtMs = clock.monotonic() + waitMs;
    }
  }

  /** Call this when the archive is known to have all entries of a segment. */
  archived({ firstIndex, end }: Segment): void {
    this.#missing = this.#missing?.filter(({ from, to }) => to <= firstIndex || end.index <= from);
    this.#deps.fetcher.forgetLost(firstIndex, end.index);
  }

  /** Requests one entry, so that a segment is downloaded only if it may become whole. */
  async isHeld(segment: Segment): Promise<boolean> {
    const index = this.#lacked.get(segment)?.index ?? this.#find().get(segment);
    return index !== undefined && (await this.#ask(segment, index, index)).length > 0;
  }

  /** Returns at least the first of these entries of a segment, or throws. */
  async copy(segment: Segment, fromIndex: number, toIndex: number): Promise<readonly Entry[]> {
    const entries = await this.#ask(segment, fromIndex, toIndex);
    if (entries.length > 0) return entries;
    const message = `the archive has lost entry ${fromIndex}, and no other server has it: put its pack back`;
    throw new ProglogError("DATA_LOSS", message);
  }

  async #ask(segment: Segment, index: number, toIndex: number): Promise<readonly Entry[]> {
    const entries = (await this.peers?.(index, toIndex)) ?? [];
    if (entries.length === 0)
      this.#lacked.set(segment, { index, atMs: this.#deps.clock.monotonic() });
    return entries;
  }

  /** Each segment with one of its lost entries. A failed read knows these best, so its ranges come last. */
  #find(): Map<Segment, number> {
    const { segments, fetcher, log } = this.#deps;
    const withoutIndexes = segments.all
      .filter(({ cold }) => cold?.indexBytes === 0)
      .map(({ firstIndex, end }) => ({ from: firstIndex, to: end.index }));
    const found = new Map<Segment, number>();
    for (const { from, to } of [...withoutIndexes, ...(this.#missing ?? []), ...fetcher.lost]) {
      for (let next = Math.max(from, log.control.logStart.index); next < to;) {
        const segment = segments.forIndex(next);
        if (segment === undefined || segment === segments.active) break;
        if (segment.isCold) found.set(segment, Math.max(from, segment.firstIndex));
        next = segment.end.index;
      }
    }
    return found;
  }
}
