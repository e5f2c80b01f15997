import { type Entry, ProglogError } from "#base";
import type { Fetcher } from "../cold/fetcher.ts";
import {
  absentRangeOf,
  type ColdSource,
  frozenRangeOf,
  type IndexRange,
  lostRangeOf,
} from "../cold/source.ts";
import { indexAfter } from "../format/skip-entry.ts";
import * as limits from "../limits.ts";
import type { LogParts } from "../parts.ts";
import type { Segment } from "../segment/segment.ts";

/** Consecutive entries and whole skips from the disk of another replica, and the name of its server. */
export interface ReplicaEntries {
  readonly server: string;
  readonly entries: readonly [Entry, ...Entry[]];
  /** The `requiredCommitIndex` of `ColdSource.read`. Default: 0. With `Infinity`, the entries can be read by index, but not as records. */
  readonly needs?: number;
}

/** The other replicas of a log. */
export interface OtherReplicas {
  readonly exist: () => boolean;
  /** The replicas are asked only while there is a leader. */
  readonly haveLeader: () => boolean;
  /**
   * Returns the first entries of a range that any other replica has on disk. Throws `UNAVAILABLE` if that cannot be
   * determined.
   */
  readonly read: (range: IndexRange) => Promise<ReplicaEntries | undefined>;
}

type LostSegmentsDeps = LogParts & { readonly fetcher: Fetcher };

/**
 * Reads entries that the archive has lost from the other replicas, and finds the cold segments with such entries. A
 * replica that has not evicted them has the last copy, which would be gone when its server is replaced. A segment has
 * the delay `peer-copy` once the other replicas have responded that they cannot complete it.
 */
export class LostSegments {
  others: OtherReplicas | undefined;
  readonly #deps: LostSegmentsDeps;
  /** The losses that the archive has listed, or a read has found since. Undefined until the archive has responded. */
  #missing: IndexRange[] | undefined;
  #nextPollAtMs = -Infinity;

  constructor(deps: LostSegmentsDeps) {
    this.#deps = deps;
  }

  /** Whether the other replicas may be able to complete a segment of which the archive has lost entries. */
  get awaitsOthers(): boolean {
    if (this.others === undefined || !this.#deps.segments.hasCold) return false;
    if (this.#missing === undefined) return true;
    return [...this.#find().keys()].some((each) => !this.#deps.owners.delayOf(each, "peer-copy"));
  }

  /**
   * Like `source.read`, but asks the other replicas for what the archive lacks.
   *
   * Readers skip the entries of a `DATA_LOSS` permanently, so it is thrown only after three responses in this order:
   * the archive lacks them, the replicas lack them, and the archive still lacks them. Without the third, a replica
   * could have uploaded and evicted the last copy between the first two.
   *
   * The replicas are asked for frozen entries and those of an absent archive too, but the error for these stays
   * `UNAVAILABLE`.
   */
  async read(
    source: ColdSource,
    ...[fromIndex, toIndex, take, signal]: Parameters<ColdSource["read"]>
  ): Promise<void> {
    // The other replicas have responded that they lack the entries from `next` up to this index.
    let lackedEnd = 0;
    for (let next = fromIndex; next <= toIndex;) {
      try {
        await source.read(next, toIndex, take, signal);
        return;
      } catch (error) {
        const frozen = frozenRangeOf(error) ?? absentRangeOf(error);
        const lost = frozen ?? lostRangeOf(error);
        if (lost === undefined || this.others?.exist() !== true) throw error;
        if (lost.from < lackedEnd) {
          // Record the attempt here. The fetcher remembers only lost entries, not frozen ones, so a new replica would
          // otherwise try to copy this segment forever.
          const segment = frozen && this.#deps.segments.forIndex(frozen.from);
          if (segment !== undefined) {
            this.#deps.owners.delay(segment, "peer-copy", limits.lostPollMs);
          }
          throw endingAt(error as ProglogError, Math.min(lost.to, lackedEnd));
        }
        if (!this.#missing?.some(({ from, to }) => from <= lost.from && lost.to <= to)) {
          this.#missing?.push(lost);
        }
        const to = Math.min(lost.to, toIndex + 1);
        for (next = lost.from; next < to;) {
          let found = await this.#ask({ from: next, to });
          // Look beyond this request too, so that a reader gets a single error for the whole lost range.
          if (to < lost.to) found ??= await this.#ask({ from: to, to: lost.to });
          lackedEnd = found?.entries[0].index ?? lost.to;
          // No replica has the entry `next`, so the outer loop asks the archive once more.
          if (found === undefined || lackedEnd > next) break;
          await take(found.entries, found.needs ?? 0);
          next = indexAfter(found.entries.at(-1) as Entry);
        }
      }
    }
  }

  /**
   * The cold segments with lost entries, oldest first. Empty without a leader, because the replicas cannot be asked.
   */
  get segments(): Segment[] {
    if (this.others?.haveLeader() !== true) return [];
    return [...this.#find().keys()].sort((a, b) => a.firstIndex - b.firstIndex);
  }

  /** Throws `UNAVAILABLE` if `segments` is empty only for lack of a leader. An operator would read that as "nothing is lost". */
  checkKnown(): void {
    if (this.others?.haveLeader() !== true && this.#find().size > 0) throw withoutLeader("entries");
  }

  /** The segments for which the other replicas must be asked now, each with its lost entries. */
  due(): [Segment, IndexRange][] {
    if (this.others?.haveLeader() !== true) return [];
    return [...this.#find()].filter(([segment]) => this.#deps.owners.isDue(segment, "peer-copy"));
  }

  /** Whether a download may make a segment whole. Warns if the other replicas have only a part. */
  async mayComplete(segment: Segment, lost: IndexRange): Promise<boolean> {
    const { fetcher, owners } = this.#deps;
    const { observer } = this.#deps.options;
    const found = await this.#ask(lost);
    const lostEnd = fetcher.lostEnd(segment.firstIndex, segment.end.index);
    if (found !== undefined && lostEnd === undefined) {
      owners.clearDelay(segment, "peer-copy");
      return true;
    }
    const server = found?.server;
    if (found !== undefined && server !== owners.delayOf(segment, "peer-copy")?.server) {
      const reason =
        `entries that were lost from the archive still exist on the server ${server}. They cannot be copied, ` +
        `because no server has the rest of their segment: keep ${server}'s disk until the pack is restored, or run "proglog archive give-up"`;
      observer.log("warn", "log.last-copy-found", { fromIndex: found.entries[0].index, reason });
    }
    owners.delay(segment, "peer-copy", limits.lostPollMs, { server });
    return false;
  }

  /** Periodically asks the archive what it has lost, so that lost entries are copied even if no reader needs them. */
  async poll(source: ColdSource): Promise<void> {
    const { segments } = this.#deps;
    const { clock } = this.#deps.options;
    if (this.others === undefined || clock.monotonic() < this.#nextPollAtMs || !segments.hasCold) {
      return;
    }
    this.#nextPollAtMs = Infinity;
    let waitMs = limits.tieringRetryMs;
    try {
      await this.refresh(source);
      waitMs = limits.lostPollMs;
    } finally {
      this.#nextPollAtMs = clock.monotonic() + waitMs;
    }
  }

  /** Asks the archive immediately. */
  async refresh(source: ColdSource): Promise<void> {
    this.#missing = await source.missing();
  }

  /** Call this when the archive is known to have all entries of a segment. */
  archived({ firstIndex, end }: Segment): void {
    this.#missing = this.#missing?.filter(({ from, to }) => to <= firstIndex || end.index <= from);
    this.#deps.fetcher.forgetLost(firstIndex, end.index);
  }

  async #ask(range: IndexRange): Promise<ReplicaEntries | undefined> {
    if (this.others?.haveLeader() !== true) throw withoutLeader(`entry ${range.from}`);
    const found = await this.others.read(range);
    // A server with these entries may have come back.
    const index = found && Math.max(range.from, found.entries[0].index);
    if (index !== undefined) this.#deps.fetcher.forgetLost(index, index + 1);
    return found;
  }

  /** Each cold segment with lost entries from the log start on, and the range that has all of them. */
  #find(): Map<Segment, IndexRange> {
    const { segments, fetcher, appender } = this.#deps;
    const withoutIndexes = segments.all
      .filter(({ cold }) => cold?.indexBytes === 0)
      .map(({ firstIndex, end }) => ({ from: firstIndex, to: end.index }));
    const startIndex = Math.max(segments.first.firstIndex, appender.control.logStart.index);
    const found = new Map<Segment, IndexRange>();
    for (const { from, to } of [...withoutIndexes, ...(this.#missing ?? []), ...fetcher.lost]) {
      for (let next = Math.max(from, startIndex); next < to;) {
        const segment = segments.forIndex(next) as Segment;
        if (segment === segments.active) break;
        const end = Math.min(to, segment.end.index);
        const known = found.get(segment) ?? { from: next, to: end };
        if (segment.isCold) {
          found.set(segment, { from: Math.min(known.from, next), to: Math.max(known.to, end) });
        }
        next = end;
      }
    }
    return found;
  }
}

function withoutLeader(what: string): ProglogError {
  const message = `the archive has lost ${what}, and the other servers cannot be checked for a copy until a leader is elected`;
  return new ProglogError("UNAVAILABLE", message);
}

function endingAt(loss: ProglogError, endIndex: number): ProglogError {
  const details = { ...loss.details, to_index: String(endIndex - 1) };
  return new ProglogError(loss.code, loss.message, { cause: loss, details });
}
