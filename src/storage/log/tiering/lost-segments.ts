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

/**
 * Consecutive entries read from another replica's disk, and that server's name. Skip entries are not trimmed to the
 * requested range.
 */
export interface ReplicaEntries {
  readonly server: string;
  readonly entries: readonly [Entry, ...Entry[]];
  /**
   * The index that the receiver must have committed before it serves records from these entries (`requiredCommitIndex`
   * in `ColdSource.read`). Default: 0. With `Infinity`, the entries may be sent to followers, but not served to
   * readers.
   */
  readonly needs?: number;
}

/** The other replicas of a log. */
export interface OtherReplicas {
  readonly exist: () => boolean;
  /** Whether the cluster has a leader. Without one, the other replicas are not asked for lost entries. */
  readonly haveLeader: () => boolean;
  /**
   * Asks the other replicas for the entries in `range`, and returns the earliest ones that any replica has on disk.
   * Returns undefined if no replica has any. Throws `UNAVAILABLE` if it cannot determine what the replicas have.
   */
  readonly read: (range: IndexRange) => Promise<ReplicaEntries | undefined>;
}

type LostSegmentsDeps = LogParts & { readonly fetcher: Fetcher };

/**
 * Tracks the cold segments whose entries the archive has lost, and reads those entries from the other replicas. A
 * replica that has not evicted them may have the only copy, which would be lost if its server were replaced.
 *
 * If the other replicas cannot supply all of a segment's missing entries, the next attempt is postponed with a
 * `peer-copy` delay in `owners`.
 */
export class LostSegments {
  others: OtherReplicas | undefined;
  readonly #deps: LostSegmentsDeps;
  /**
   * The entry ranges that the archive has lost: those that it reported when last polled, plus those that reads have
   * found missing since. Undefined until the first poll has succeeded.
   */
  #missing: IndexRange[] | undefined;
  #nextPollAtMs = -Infinity;

  constructor(deps: LostSegmentsDeps) {
    this.#deps = deps;
  }

  /**
   * Whether this replica may still have to copy entries that the archive has lost from the other replicas. Also true
   * until the archive has reported its losses.
   */
  get awaitsOthers(): boolean {
    if (this.others === undefined || !this.#deps.segments.hasCold) return false;
    if (this.#missing === undefined) return true;
    return [...this.#find().keys()].some((each) => !this.#deps.owners.delayOf(each, "peer-copy"));
  }

  /**
   * Like `source.read`, but falls back to the other replicas for entries that the archive has lost.
   *
   * Readers permanently skip entries that fail with `DATA_LOSS`. That error is therefore thrown only after three
   * lookups have failed: in the archive, on the other replicas, and in the archive again. The third is needed because a
   * replica may have uploaded the entries and evicted its copy between the first two.
   *
   * The fallback also applies if the object store keeps a pack offline (frozen), or if the whole archive is not found.
   * If no replica has the entries in these cases, the error remains `UNAVAILABLE`.
   */
  async read(
    source: ColdSource,
    ...[fromIndex, toIndex, take, signal]: Parameters<ColdSource["read"]>
  ): Promise<void> {
    // The other replicas have responded that they lack the entries from `next` up to but not including this index.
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
          // Neither the archive nor a replica could supply the entries. If the pack is offline or the archive was not
          // found, the fetcher does not record the entries as lost. So postpone the next copy attempt here, or a new
          // replica would keep trying to copy this segment forever.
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
          // Also ask for the lost entries after the requested range. This finds the real end of the loss, so that a
          // reader gets a single error for all of it.
          if (to < lost.to) found ??= await this.#ask({ from: to, to: lost.to });
          lackedEnd = found?.entries[0].index ?? lost.to;
          // If no replica has the entry at `next`, return to the outer loop, which tries the archive once more before
          // reporting the entry as lost.
          if (found === undefined || lackedEnd > next) break;
          await take(found.entries, found.needs ?? 0);
          next = indexAfter(found.entries.at(-1) as Entry);
        }
      }
    }
  }

  /**
   * The cold segments that have entries missing from the archive, oldest first. Returns an empty list while the cluster
   * has no leader, because the other replicas cannot be asked for the missing entries then.
   */
  get segments(): Segment[] {
    if (this.others?.haveLeader() !== true) return [];
    return [...this.#find().keys()].sort((a, b) => a.firstIndex - b.firstIndex);
  }

  /**
   * Throws `UNAVAILABLE` if entries are lost but the cluster has no leader. `segments` is empty in that case, so an
   * operator would wrongly conclude that nothing is lost.
   */
  checkKnown(): void {
    if (this.others?.haveLeader() !== true && this.#find().size > 0) throw withoutLeader("entries");
  }

  /**
   * Returns the segments that are due for an attempt to copy their lost entries from other replicas, each with the
   * index range of those entries.
   */
  due(): [Segment, IndexRange][] {
    if (this.others?.haveLeader() !== true) return [];
    return [...this.#find()].filter(([segment]) => this.#deps.owners.isDue(segment, "peer-copy"));
  }

  /**
   * Whether the other replicas may be able to supply all lost entries of a segment, so that a download is worth trying.
   * Logs a warning if they have only some of the entries.
   */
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
        `entries that were lost from the archive still exist on the server ${server}. This server cannot copy them, ` +
        `because no server has the rest of their segment. Keep ${server}'s disk until you have restored the missing or damaged objects in the archive, or run "proglog archive give-up"`;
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

  /** Reloads the archive's list of lost entries without waiting for the next poll. */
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
    // An earlier read may have marked the entry as lost while the replica that has it was unreachable. Clear that mark
    // if the entry was found now.
    const index = found && Math.max(range.from, found.entries[0].index);
    if (index !== undefined) this.#deps.fetcher.forgetLost(index, index + 1);
    return found;
  }

  /**
   * Maps each cold segment that has lost entries to the smallest index range that covers them. Entries before the log
   * start are ignored.
   */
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
  const message = `the archive is missing ${what}, and the other servers cannot be checked for a copy until a leader is elected`;
  return new ProglogError("UNAVAILABLE", message);
}

function endingAt(loss: ProglogError, endIndex: number): ProglogError {
  const details = { ...loss.details, to_index: String(endIndex - 1) };
  return new ProglogError(loss.code, loss.message, { cause: loss, details });
}
