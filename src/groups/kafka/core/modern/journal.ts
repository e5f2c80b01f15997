import type { GroupReply } from "../action.ts";
import type { RequestId } from "../event.ts";

interface Waiting {
  readonly change: number;
  readonly request: RequestId;
  readonly body: GroupReply;
}

/**
 * The changes of members that are not committed yet, and the responses that wait for them. Changes are appended in
 * their order, and again if the log rejects them. So the table always has a state that the group has had, in which no
 * partition has two owners.
 */
export class Journal {
  readonly #changes: Uint8Array[] = [];
  readonly #waiting: Waiting[] = [];
  #committed = 0;
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  /** The number of the last change. */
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

  /** The oldest changes that fit into an entry, but at least one. */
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
