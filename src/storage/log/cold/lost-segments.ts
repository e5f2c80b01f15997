import { ProglogError } from "#base";
import type { Clock, Entry } from "#base";
import type { LogStart } from "../format/log-start.ts";
import * as limits from "../limits.ts";
import type { EntrySource } from "../recovery/repair.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { Segment } from "../segment/segment.ts";
import type { Fetcher } from "./fetcher.ts";
import type { ColdSource, IndexRange } from "./source.ts";

/** The other replicas of a log. */
export interface OtherReplicas {
  readonly exist: () => boolean;
  /** They are not asked without a leader. */
  readonly haveLeader: () => boolean;
  /** Returns no entries if the first one is on none of their disks. Throws `UNAVAILABLE` if that is not known. */
  readonly read: EntrySource;
}

interface LostSegmentsDeps {
  readonly log: { readonly control: { readonly logStart: LogStart } };
  readonly segments: SegmentList;
  readonly fetcher: Fetcher;
  readonly clock: Clock;
}

/**
 * Finds the cold segments of which the archive lacks entries, and asks the other replicas for these. One that
 * has not evicted them has the last copy, which would be gone when its server is replaced.
 */
export class LostSegments {
  others: OtherReplicas | undefined;
  readonly #deps: LostSegmentsDeps;
  /** The losses that the archive lists. Undefined until it has answered. */
  #missing: readonly IndexRange[] | undefined;
  #nextPollAtMs = -Infinity;
  /** The entry that the other replicas lacked, and when they said so. */
  readonly #lacked = new WeakMap<Segment, { index: number; atMs: number }>();

  constructor(deps: LostSegmentsDeps) {
    this.#deps = deps;
  }

  /** Whether another replica may have entries that neither this disk nor the archive has. */
  get awaitsOthers(): boolean {
    if (this.others === undefined || !this.#deps.segments.hasCold) return false;
    if (this.#missing === undefined) return true;
    return [...this.#find().keys()].some((segment) => !this.isFinal(segment));
  }

  /** Whether readers may skip the entries of a segment that the archive has lost. */
  isFinal(segment: Segment): boolean {
    return this.others?.exist() !== true || this.#ageMs(segment) < limits.lossFinalMs;
  }

  /** The segments for which the other replicas must be asked now, each with the entry to ask for. */
  due(): [segment: Segment, index: number][] {
    if (this.others?.haveLeader() !== true) return [];
    return [...this.#find()]
      .filter(([segment]) => this.#ageMs(segment) >= limits.lostPollMs)
      .map(([segment, index]) => [segment, this.#lacked.get(segment)?.index ?? index]);
  }

  /** Asks the archive what it has lost, because a copy must not wait for a reader. */
  async poll(source: ColdSource): Promise<void> {
    const { segments, clock } = this.#deps;
    if (this.others === undefined || clock.monotonic() < this.#nextPollAtMs || !segments.hasCold)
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

  /** Entries of a segment from another replica; empty if none has the first one. */
  async ask(segment: Segment, index: number, toIndex: number): Promise<readonly Entry[]> {
    const entries = (await this.others?.read(index, toIndex)) ?? [];
    if (entries.length > 0) this.#lacked.delete(segment);
    else this.#lacked.set(segment, { index, atMs: this.#deps.clock.monotonic() });
    return entries;
  }

  /** Like `ask`, but throws instead of returning nothing. */
  async copy(segment: Segment, fromIndex: number, toIndex: number): Promise<readonly Entry[]> {
    const entries = await this.ask(segment, fromIndex, toIndex);
    if (entries.length > 0) return entries;
    const message = `the archive has lost entry ${fromIndex}, and no other server has it: put its pack back`;
    throw new ProglogError("DATA_LOSS", message);
  }

  #ageMs(segment: Segment): number {
    return this.#deps.clock.monotonic() - (this.#lacked.get(segment)?.atMs ?? -Infinity);
  }

  /** Each segment with the last entry of a lost range, because replicas evict the earlier ones first. */
  #find(): Map<Segment, number> {
    const { segments, fetcher, log } = this.#deps;
    const withoutIndexes = segments.all
      .filter(({ cold }) => cold?.indexBytes === 0)
      .map(({ firstIndex, end }) => ({ from: firstIndex, to: end.index }));
    const found = new Map<Segment, number>();
    for (const { from, to } of [...withoutIndexes, ...(this.#missing ?? []), ...fetcher.lost]) {
      for (let next = Math.max(from, segments.first.firstIndex); next < to;) {
        const segment = segments.forIndex(next) as Segment;
        if (segment === segments.active) break;
        next = segment.end.index;
        if (segment.isCold && next > log.control.logStart.index)
          found.set(segment, Math.min(to, next) - 1);
      }
    }
    return found;
  }
}
