/**
 * How readers get records that are only in the archive. A download can take seconds, and most reads run in a slot or
 * with reserved memory. So the read fails immediately, and its caller waits for the download without holding the slot
 * or the memory.
 */
import { ProglogError } from "../errors.ts";
import { fetchesPerReadMax } from "../limits.ts";

/** No record from the offset `from` up to but not including `to` has a timestamp after `newestMs`. */
export interface ColdSpan {
  readonly from: number;
  readonly to: number;
  readonly newestMs: number;
}

/** A read needs a cold segment. If no caller handles it, the client gets `UNAVAILABLE`. */
export class ColdRead extends ProglogError {
  /**
   * Resolves when the read can be repeated. Rejects with `UNAVAILABLE` if the store fails or is too slow.
   * If it has lost the records, the repeated read throws `DATA_LOSS`. The signal ends only the wait.
   * The read-ahead ends at the offset `limit`.
   */
  readonly fetch: (subject: string, signal?: AbortSignal, limit?: number) => Promise<void>;
  /** What is known without a download about the partition's records in that segment, in the order of offsets. */
  readonly spans: () => Promise<readonly ColdSpan[]>;
  /** The records were appended no later than this, in ms since 1970. */
  readonly appendedByMs: number;

  constructor(
    fetch: ColdRead["fetch"],
    spans: ColdRead["spans"] = () => Promise.resolve([]),
    appendedByMs: number = Infinity,
  ) {
    super("UNAVAILABLE", "the records are in the archive, and were not fetched yet: try again");
    this.fetch = fetch;
    this.spans = spans;
    this.appendedByMs = appendedByMs;
  }
}

/** For each message that advises a tiered server to give up its disk. Servers evict at different times. */
export const LAST_COPY_ADVICE =
  "First run proglog archive verify: while the archive is damaged, keep the data of this disk, which may have the last copy";

/** Whether a reader should fetch and try again. `fetches` counts its fetches since its last progress. */
export function needsFetch(error: unknown, fetches: number): error is ColdRead {
  return error instanceof ColdRead && fetches < fetchesPerReadMax;
}

/** Repeats `attempt` after each fetch that it needs, in the subject's queue. */
export async function withFetches<T>(
  attempt: () => Promise<T>,
  subject = "",
  signal?: AbortSignal,
): Promise<T> {
  for (let fetches = 0; ; fetches++) {
    try {
      return await attempt();
    } catch (error) {
      if (!needsFetch(error, fetches)) throw error;
      await error.fetch(subject, signal);
    }
  }
}
