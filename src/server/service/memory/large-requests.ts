import { RoundRobinQueue, systemClock } from "#base";
import type { Clock, Sharer } from "#base";
import { collectBefore } from "#memory";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";

/** Whether a request of this size needs a `LargeTurn`. Only records above the default size limit make it that large. */
export function isLargeRequest(bytes: number): boolean {
  return bytes > baseLimits.grpcMessageBytesMax;
}

/** The permission to receive and process one large request. */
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
 * A request that exceeds the limit by itself runs alone. A turn expires after `largeTurnMs`, so that a slow or stalled
 * client cannot block the others. Its request then continues, limited only by the meter.
 */
export class LargeRequests {
  readonly #bytesMax: number;
  readonly #clock: Clock;
  /** The meter bounds this queue, because each waiting request is charged for its unread data. */
  readonly #waiting = new RoundRobinQueue<Turn>();
  #bytes = 0;

  constructor(bytesMax: number, clock: Clock = systemClock) {
    this.#bytesMax = bytesMax;
    this.#clock = clock;
  }

  /** Requests a turn. `onStart` is called only if the turn was returned as waiting. */
  enter(sender: Sharer, bytes: number, onStart: () => void): LargeTurn {
    const end = (): void => this.#end(turn);
    const turn: Turn = { bytes, isWaiting: true, onStart: undefined, cancelTimer: undefined, end };
    this.#waiting.push(sender, turn);
    this.#startWaiting();
    if (turn.isWaiting) turn.onStart = onStart;
    return turn;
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
