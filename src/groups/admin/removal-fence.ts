import { UsageBySubject } from "#base";

/**
 * Prevents retention from deleting records that a concurrent reset, redrive or new group is about to need. Such a
 * change *pins* its topic before it reads the topic's offsets, and unpins it after committing. Retention skips pinned
 * topics instead of waiting for them.
 */
export class RemovalFence {
  readonly #pins = new UsageBySubject();
  /** The deletion that retention is currently committing, if any. Retention runs only one deletion at a time. */
  #removal: { readonly topics: ReadonlySet<string>; readonly ended: Promise<unknown> } | undefined;

  isPinned(topic: string): boolean {
    return this.#pins.of(topic) > 0;
  }

  /**
   * Runs `change` while preventing retention from deleting the topic's records. If a deletion is already in progress,
   * waits for it to finish first, so that `change` sees the new lowest offsets.
   */
  async pinning<T>(topic: string, change: () => Promise<T>): Promise<T> {
    this.#pins.add(topic, 1);
    try {
      if (this.#removal?.topics.has(topic) === true) await this.#removal.ended;
      return await change();
    } finally {
      this.#pins.add(topic, -1);
    }
  }

  /**
   * Registers a deletion that retention has proposed, so that `pinning` waits for it. Check `isPinned`, propose the
   * deletion and call this in the same event loop turn. Otherwise a change could start in between.
   */
  async removing(topics: ReadonlySet<string>, removal: Promise<void>): Promise<void> {
    this.#removal = { topics, ended: Promise.allSettled([removal]) };
    try {
      await removal;
    } finally {
      this.#removal = undefined;
    }
  }
}
