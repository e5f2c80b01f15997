/**
 * How readers get records that are only in the archive. A download can take seconds, and most reads run in
 * a slot or with reserved memory. So the read fails at once, and its caller waits outside of these.
 */
import { ProglogError } from "../errors.ts";
import { fetchesPerReadMax } from "../limits.ts";

/** A read needs a cold segment. If no caller handles it, the client gets `UNAVAILABLE`. */
export class ColdRead extends ProglogError {
  /** About how much `fetch` downloads. */
  readonly sizeBytes: number;
  /**
   * Resolves when the read can be repeated. Rejects with `UNAVAILABLE` if the store fails or is too slow,
   * and with `DATA_LOSS` if it has lost the records. The signal ends only the wait.
   */
  readonly fetch: (subject: string, signal?: AbortSignal) => Promise<void>;

  constructor(sizeBytes: number, fetch: ColdRead["fetch"]) {
    super("UNAVAILABLE", "the records are in the archive, and were not fetched yet: try again");
    this.sizeBytes = sizeBytes;
    this.fetch = fetch;
  }
}

/** Whether a reader should fetch and try again, if it has fetched so often without progress. */
export function needsFetch(error: unknown, fetches: number): error is ColdRead {
  return error instanceof ColdRead && fetches < fetchesPerReadMax;
}

/** Repeats `attempt` after each fetch that it needs, in the subject's turn. */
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
