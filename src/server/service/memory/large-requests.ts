import { handOver, onAbort, RoundRobinQueue, Semaphore, systemClock } from "#base";
import type { Clock, Sharer } from "#base";
import { collectBefore } from "#memory";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";

/** Whether a message of this size needs a `LargeTurn`. Only records above the default size limit make it that large. */
export function isLargeRequest(bytes: number): boolean {
  return bytes > baseLimits.grpcMessageBytesMax;
}

/** Lets gRPC free a large response as soon as it has copied it. No other reader may have the same buffer. */
export function handOverLarge(response: Buffer): Buffer {
  return response.length >= limits.responseBytesMin ? handOver(response) : response;
}

/** The permission to receive, load or send one large message. */
export interface LargeTurn {
  /** While this is true, the caller must not read the request. */
  readonly isWaiting: boolean;
  /** Ends the turn, or the wait for it. Further calls have no effect. */
  end(): void;
}

interface Turn extends LargeTurn {
  readonly bytes: number;
  isWaiting: boolean;
  onStart: (() => void) | undefined;
  cancelTimer: (() => void) | undefined;
}

/**
 * Limits the large gRPC and HTTP requests that a process receives concurrently. The server needs several copies of each
 * until it is committed, and once a request has arrived, neither waiting nor rejecting it saves that memory. So a
 * request waits unread, and flow control stops its client. Kafka's requests wait in `RequestMemory` instead.
 *
 * The large records of consumer groups take the same turns, when they are loaded and when they are sent to a worker.
 * Other readers wait in `LargeBatches`.
 *
 * A request that exceeds the limit by itself runs alone. A turn expires after `largeTurnMs`, so that a slow or stalled
 * client cannot block the others. Its request then continues, limited only by the meter.
 */
export class LargeRequests {
  readonly #bytesMax: number;
  readonly #clock: Clock;
  /** The meter bounds this queue: each turn belongs to a call, and a waiting request is charged for its unread data. */
  readonly #waiting = new RoundRobinQueue<Turn>();
  readonly #loads = new Semaphore(1);
  #bytes = 0;

  constructor(bytesMax: number, clock: Clock = systemClock) {
    this.#bytesMax = bytesMax;
    this.#clock = clock;
  }

  /** Requests a turn. `onStart` is called only if the turn was returned as waiting. */
  enter(sender: Sharer, bytes: number, onStart?: () => void): LargeTurn {
    const end = (): void => this.#end(turn);
    const turn: Turn = { bytes, isWaiting: true, onStart: undefined, cancelTimer: undefined, end };
    this.#waiting.push(sender, turn);
    this.#startWaiting();
    if (turn.isWaiting) turn.onStart = onStart;
    return turn;
  }

  /** Like `enter`, but resolves when the turn starts. An abort during the wait rejects with the abort reason. */
  wait(sender: Sharer, bytes: number, signal?: AbortSignal): Promise<LargeTurn> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const onStart = (): void => {
        forget();
        resolve(turn);
      };
      const forget = onAbort(signal, (reason) => {
        turn.end();
        reject(reason);
      });
      const turn = this.enter(sender, bytes, onStart);
      if (!turn.isWaiting) onStart();
    });
  }

  /**
   * Runs `work`, which loads large records, in a turn. Only one load queues at a time, so the responses that contain
   * earlier records get their turns before many more records are in memory.
   */
  load<T>(sender: Sharer, bytes: number, work: () => Promise<T>): Promise<T> {
    return this.#loads.run(async () => {
      const turn = await this.wait(sender, bytes);
      return work().finally(() => turn.end());
    }, sender);
  }

  /**
   * Runs `work`, which commits `bytes` that are already in memory. If they are large, no turn that needs their memory
   * starts meanwhile. This does not expire, because `work` does not depend on a client.
   */
  committing<T>(bytes: number, work: () => Promise<T>): Promise<T> {
    if (!isLargeRequest(bytes)) return work();
    collectBefore(limits.largeRequestCopies * bytes);
    const committed = work();
    this.#bytes += bytes;
    return committed.finally(() => {
      this.#bytes -= bytes;
      this.#startWaiting();
    });
  }

  #end(turn: Turn): void {
    turn.isWaiting = false;
    turn.onStart = undefined;
    if (turn.cancelTimer !== undefined) {
      turn.cancelTimer();
      turn.cancelTimer = undefined;
      this.#bytes -= turn.bytes;
    }
    this.#startWaiting();
  }

  #startWaiting(): void {
    for (let turn = this.#waiting.peek(); turn !== undefined; turn = this.#waiting.peek()) {
      if (turn.isWaiting && this.#bytes > 0 && this.#bytes + turn.bytes > this.#bytesMax) return;
      this.#waiting.shift();
      if (turn.isWaiting) this.#start(turn);
    }
  }

  #start(turn: Turn): void {
    turn.isWaiting = false;
    turn.cancelTimer = this.#clock.after(limits.largeTurnMs, () => this.#end(turn));
    this.#bytes += turn.bytes;
    collectBefore(limits.largeRequestCopies * turn.bytes);
    turn.onStart?.();
  }
}
