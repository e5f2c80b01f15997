import { UsageBySubject } from "#base";

/**
 * Serializes retention with the changes that make records unfinished again: resets, redrives and new groups. Such a
 * change pins its topic from before it reads the offsets until its commit. Retention skips pinned topics, and never
 * waits.
 */
export class RemovalFence {
  readonly #pins = new UsageBySubject();
  /** Retention has at most one removal in flight. */
  #removal: { readonly topics: ReadonlySet<string>; readonly ended: Promise<unknown> } | undefined;

  isPinned(topic: string): boolean {
    return this.#pins.of(topic) > 0;
  }

  /** Runs `change` after a removal that is in flight, so that it sees the new lowest offsets. */
  async pinning<T>(topic: string, change: () => Promise<T>): Promise<T> {
    this.#pins.add(topic, 1);
    try {
      if (this.#removal?.topics.has(topic) === true) await this.#removal.ended;
      return await change();
    } finally {
      this.#pins.add(topic, -1);
    }
  }

  /** Registers an in-flight removal. Call it in the event loop turn that checked the pins and proposed the removal. */
  async removing(topics: ReadonlySet<string>, removal: Promise<void>): Promise<void> {
    this.#removal = { topics, ended: Promise.allSettled([removal]) };
    try {
      await removal;
    } finally {
      this.#removal = undefined;
    }
  }
}
