import type { GroupReply } from "../action.ts";
import type { RequestId } from "../event.ts";

interface Waiting {
  readonly change: number;
  readonly request: RequestId;
  readonly body: GroupReply;
}

/**
 * A queue of a modern group's uncommitted member changes, and of the responses that wait for them to commit.
 *
 * Changes are appended in order, and a rejected append is retried rather than skipped. The group table therefore always
 * holds a state that the in-memory group once had, so it never shows a partition assigned to two members.
 */
export class Journal {
  readonly #changes: Uint8Array[] = [];
  readonly #waiting: Waiting[] = [];
  #committed = 0;
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  /** The sequence number of the most recently added change, whether or not it is committed. */
  get last(): number {
    return this.#committed + this.#changes.length;
  }

  add(change: Uint8Array): void {
    this.#changes.push(change);
    this.#bytes += change.length;
  }

  /** Holds a response until its change is committed. Returns false if the change is already committed. */
  holds(waiting: Waiting): boolean {
    if (waiting.change <= this.#committed) return false;
    this.#waiting.push(waiting);
    return true;
  }

  /**
   * Returns the oldest queued changes, up to `bytesMax` in total. The first change is included even if it is larger.
   */
  oldest(bytesMax: number): Uint8Array[] {
    let bytes = 0;
    const end = this.#changes.findIndex(({ length }) => (bytes += length) > bytesMax);
    return this.#changes.slice(0, end < 0 ? undefined : Math.max(1, end));
  }

  /** Marks the oldest `count` changes as committed. Returns the responses that have waited for them. */
  commit(count: number): Waiting[] {
    for (const { length } of this.#changes.splice(0, count)) this.#bytes -= length;
    this.#committed += count;
    return this.takeWaiting().filter((waiting) => !this.holds(waiting));
  }

  takeWaiting(): Waiting[] {
    return this.#waiting.splice(0);
  }
}
