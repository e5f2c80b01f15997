/**
 * Decides which job an id means, and whether that job holds the id. Duplicates, lookups and eviction all ask here.
 *
 * The row under an id's hash is that of its newest job. An *earlier* job with the id matters only while it is redriven.
 * It then has a row that is keyed by its position, and a link from the id to that row.
 */
import { firstIndexWhere } from "#base";
import type { Ending, JobEndings } from "./job-endings.ts";
import { decodeRow, decodeWhereabouts, encodeRow, newRow } from "./job-row.ts";
import type { Row } from "./job-row.ts";
import { RedrivenLetters } from "./redriven-letters.ts";
import type { RedrivenJob, RedrivenLettersOptions } from "./redriven-letters.ts";
import { RowReviews } from "./row-reviews.ts";
import type { ReviewsOptions } from "./row-reviews.ts";
import { NONE } from "./row-table.ts";
import { byPosition, isKeyedByPosition, ticketKeyOf, ticketOfPosition } from "./tickets.ts";

export interface Meaning {
  readonly row: Row;
  /** The id is held if this is `unfinished`. */
  readonly ending: Exclude<Ending, Promise<void>>;
}

export interface MeaningsOptions
  extends Omit<ReviewsOptions, "endingAt">, Omit<RedrivenLettersOptions, "adopt"> {
  /** Whether the topic may have one more unfinished id. */
  readonly hasRoom: () => boolean;
}

export class IdMeanings {
  readonly reviews: RowReviews;
  readonly letters: RedrivenLetters;
  readonly #options: MeaningsOptions;
  readonly #endings: JobEndings;
  /** By the hash of an id: the tickets of its earlier jobs that may be redriven, oldest first. */
  readonly #links = new Map<string, number[]>();

  constructor(options: MeaningsOptions) {
    this.#options = options;
    this.#endings = options.endings;
    this.reviews = new RowReviews({ ...options, endingAt: (slot) => this.#endingAt(slot) });
    this.letters = new RedrivenLetters({ ...options, adopt: (job) => this.#adopt(job) });
  }

  /**
   * The id's newest unfinished job, or else its newest job. A promise means that dead letters must be read first: ask
   * again once it has resolved. `isApproximate` ignores the redriven letters that are still unread.
   */
  of(key: Buffer, isApproximate = false): Meaning | Promise<void> | undefined {
    const { reviews } = this;
    const slot = reviews.table.find(key);
    const ending = slot === NONE ? undefined : reviews.review(slot);
    if (typeof ending === "object") return ending;
    const row = ending && reviews.table.read(slot, decodeRow);
    const isLinked = this.#links.size > 0 && this.#links.has(linkOf(key));
    const isOwn = row && ending === "unfinished" && (!isLinked || this.#endings.of(row) === ending);
    if (isOwn === true) return { row, ending };
    const reading = isApproximate ? undefined : this.letters.pending();
    if (reading !== undefined) return reading;
    const earlier = isLinked ? this.earlierHolderOf(key) : undefined;
    if (earlier instanceof Promise) return earlier;
    return earlier ? { row: earlier, ending: "unfinished" } : row && { row, ending };
  }

  /** The newest of the id's earlier jobs that is being redriven. This drops the links of the others that it meets. */
  earlierHolderOf(key: Buffer): Row | Promise<void> | undefined {
    const tickets = this.#links.get(linkOf(key)) ?? [];
    for (; tickets.length > 0; tickets.pop()) {
      const row = this.#rowAt(ticketKeyOf({ key, ticket: tickets.at(-1) as number }));
      for (const { ending } of row === undefined ? [] : this.#endings.byGroup(row)) {
        if (typeof ending === "object") return ending;
        if (ending === "redriven") return row;
      }
    }
    this.unlink(key);
    return undefined;
  }

  /** Notes that compaction has removed the record of an id's newest job. */
  markGone(key: Buffer): void {
    if (!this.#links.has(linkOf(key))) this.reviews.markGone(this.reviews.table.find(key));
  }

  /** Call this when the row with this key has been removed. */
  unlink(key: Uint8Array): void {
    if (this.#links.size > 0) this.#links.delete(linkOf(key));
  }

  /** The row under an id's hash stays unfinished for as long as any job holds that id. */
  #endingAt(slot: number): Ending {
    const { table } = this.reviews;
    const job = table.read(slot, decodeWhereabouts);
    const own = this.#endings.of(job);
    if (this.#links.size === 0 || !job.holdsId) return own;
    if (own === "unfinished" || typeof own === "object") return own;
    const earlier = this.earlierHolderOf(table.keyAt(slot));
    if (earlier === undefined) return own;
    return earlier instanceof Promise ? earlier : "unfinished";
  }

  /** Gives a redriven job its id back. Returns false if that needs a row for which there is no room. */
  #adopt(job: RedrivenJob): boolean {
    const { reviews } = this;
    const { key, partition, offset } = job;
    const newest = this.#rowAt(key);
    const isNewest =
      newest?.stage === "appended" && newest.partition === partition && newest.offset === offset;
    if (!isNewest) {
      const known = this.#rowAt(ticketKeyOf({ key, ticket: ticketOfPosition(job) }));
      if ((known === undefined || newest === undefined) && !this.#options.hasRoom()) return false;
      const row = known ?? this.#rebuilt(job);
      if (newest === undefined || (isKeyedByPosition(newest) && isNewer(row, newest))) {
        if (newest !== undefined) this.#link(key, byPosition(newest));
        reviews.revive(reviews.put(key, 0, encodeRow({ ...row, holdsId: true }), 0, false), true);
      } else {
        this.#link(key, row);
      }
    }
    reviews.revive(reviews.table.find(key));
    this.#options.onChange();
    return true;
  }

  #link(key: Buffer, row: Row): void {
    const { reviews } = this;
    const { ticket } = row;
    reviews.revive(reviews.put(ticketKeyOf({ key, ticket }), 0, encodeRow(row), 0, false));
    const tickets = this.#links.get(linkOf(key));
    if (tickets === undefined) {
      this.#links.set(linkOf(key), [ticket]);
      return;
    }
    const at = firstIndexWhere(tickets.length, (each) => {
      const other = this.#rowAt(ticketKeyOf({ key, ticket: tickets[each] as number }));
      return other !== undefined && isNewer(other, row);
    });
    if (tickets[at - 1] !== ticket) tickets.splice(at, 0, ticket);
  }

  /** A letter does not say which entry has its record. A later entry makes a receipt that is just as safe. */
  #rebuilt({ partition, offset, keyHash, timestampMs }: RedrivenJob): Row {
    const { clock, topics } = this.#options.deps;
    const position = { stage: "appended", partition, offset, keyHash, timestampMs } as const;
    const row = { ...newRow(0, Math.ceil(clock.now())), ...position, createdMs: 0 };
    return byPosition({ ...row, entry: topics.committedEntry() });
  }

  #rowAt(key: Uint8Array): Row | undefined {
    const { table } = this.reviews;
    const slot = table.find(key);
    return slot === NONE ? undefined : table.read(slot, decodeRow);
  }
}

/** Compares two appended jobs with one id. A row that was rebuilt from a letter has no creation time. */
function isNewer(job: Row, other: Row): boolean {
  if (job.partition === other.partition) return job.offset > other.offset;
  const hasEntries = job.createdMs > 0 && other.createdMs > 0;
  return hasEntries ? job.entry.index > other.entry.index : job.timestampMs >= other.timestampMs;
}

function linkOf(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.length).toString("latin1");
}
