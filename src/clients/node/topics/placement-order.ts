import { abortError, onAbort } from "#base";
import { notSent } from "../not-sent.ts";

interface Waiting {
  readonly serial: number;
  readonly start: (count: number) => void;
}

interface TopicCalls {
  /** The partition count that was passed to the most recent `enter` call. */
  count: number;
  running: number;
  /** True while new appends must wait, because appends that use a previous partition count are still in flight. */
  isHeld: boolean;
  readonly waiting: Set<Waiting>;
}

/**
 * Keeps concurrent appends without a partition in call order when the topic's partition count changes. In-flight
 * appends that use the old count are rejected and resent, so a later append that uses the new count could overtake
 * them. Such an append therefore waits until all in-flight appends have returned or timed out.
 */
export class PlacementOrder {
  readonly #topics = new Map<string, TopicCalls>();

  /**
   * Registers an append. Returns undefined if it can be sent now. Otherwise returns a promise that resolves, once the
   * append may be sent, with the partition count to use. Waiting appends resume in ascending order of `serial`.
   *
   * Call `leave` when the append has finished, unless the promise was rejected.
   */
  enter(
    topic: string,
    count: number,
    serial: number,
    signal: AbortSignal | undefined,
  ): Promise<number> | undefined {
    const calls = this.#topics.get(topic);
    if (calls === undefined) {
      this.#topics.set(topic, { count, running: 1, isHeld: false, waiting: new Set() });
      return undefined;
    }
    if (calls.count === count && !calls.isHeld) {
      calls.running += 1;
      return undefined;
    }
    if (signal?.aborted === true) return Promise.reject(notSent(abortError(signal)));
    calls.count = count;
    calls.isHeld = true;
    return new Promise((resolve, reject) => {
      const start = (latest: number): void => {
        release();
        resolve(latest);
      };
      const waiting = { serial, start };
      calls.waiting.add(waiting);
      const release = onAbort(signal, (error) => {
        calls.waiting.delete(waiting);
        reject(notSent(error));
      });
    });
  }

  leave(topic: string): void {
    const calls = this.#topics.get(topic) as TopicCalls;
    calls.running -= 1;
    if (calls.running > 0) return;
    // Defer resuming the waiting appends to a microtask. If the append that just finished was rejected, its retry can
    // then join the waiting appends first, and so keeps its place in the order.
    if (calls.isHeld) queueMicrotask(() => this.#resume(topic, calls));
    else this.#topics.delete(topic);
  }

  #resume(topic: string, calls: TopicCalls): void {
    const waiting = [...calls.waiting].sort((a, b) => a.serial - b.serial);
    calls.waiting.clear();
    calls.isHeld = false;
    calls.running = waiting.length;
    if (waiting.length === 0) this.#topics.delete(topic);
    for (const { start } of waiting) start(calls.count);
  }
}
