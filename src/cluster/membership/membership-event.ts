import { onAbort } from "#base";
import type { MembershipEvent } from "#cluster/gossip";
import * as limits from "./limits.ts";

/** Called synchronously for each event. Must not throw. */
export type Listener = (event: MembershipEvent) => void;

/** Delivers events to all listeners and readers. */
export class EventHub {
  readonly #listeners = new Set<Listener>();
  readonly #readers = new Set<() => void>();
  #closed = false;

  emit(event: MembershipEvent): void {
    for (const listener of this.#listeners) listener(event);
  }

  subscribe(listener: Listener): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** Yields events from now on, until the hub is closed or the signal is aborted. */
  async *read(signal?: AbortSignal): AsyncGenerator<MembershipEvent, void, undefined> {
    const queue = new EventQueue();
    const unsubscribe = this.subscribe((event) => queue.push(event));
    const wake = (): void => queue.wake();
    this.#readers.add(wake);
    const release = onAbort(signal, wake);
    try {
      while (!this.#closed && signal?.aborted !== true) {
        yield* queue.take();
        await queue.filled();
      }
      yield* queue.take();
    } finally {
      unsubscribe();
      this.#readers.delete(wake);
      release();
    }
  }

  close(): void {
    this.#closed = true;
    for (const wake of this.#readers) wake();
  }
}

/** A bounded queue. When it is full, the oldest events are replaced by one `lost` event with their number. */
class EventQueue {
  #events: MembershipEvent[] = [];
  #lost = 0;
  #wake: (() => void) | undefined;
  #woken = false;

  push(event: MembershipEvent): void {
    if (this.#events.length >= limits.membershipEventsMax) {
      // Drop half of them at once, because removing them one by one takes quadratic time.
      const dropped = this.#events.splice(0, limits.membershipEventsMax / 2);
      this.#lost += dropped.length;
    }
    this.#events.push(event);
    this.wake();
  }

  take(): readonly MembershipEvent[] {
    const events = this.#events;
    const lost = this.#lost;
    this.#events = [];
    this.#lost = 0;
    return lost === 0 ? events : [{ kind: "lost", count: lost }, ...events];
  }

  wake(): void {
    this.#woken = true;
    this.#wake?.();
  }

  /** Resolves at the next event or `wake`, or at once if there was one since the last call. */
  async filled(): Promise<void> {
    if (!this.#woken) await new Promise<void>((resolve) => (this.#wake = resolve));
    this.#wake = undefined;
    this.#woken = false;
  }
}
