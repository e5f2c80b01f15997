import {
  decodeGetOffsetsResponse,
  encodeGetOffsetsRequest,
  type RequestedTopic,
} from "#api/codecs";
import type { Connection } from "../connection/connection.ts";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";

interface WatchedRange extends RequestedTopic {
  readonly minOffset: number | undefined;
  readonly signal: AbortSignal | undefined;
}

export interface Watched {
  readonly follow: boolean;
  /** Like `leaderHas`, for the records at which the stream waits. */
  leaderHasMore(): Promise<boolean | undefined>;
}

interface SilenceOptions {
  readonly patienceMs: number;
  /** The number of consecutive streams that were abandoned because they sent nothing. */
  readonly silentStreams: number;
  /** The number of consecutive streams that were abandoned because their server was not ready. */
  readonly moves: number;
}

/**
 * Detects that a stream has sent nothing for too long, although its next record exists. Without `follow` the record
 * always exists. With `follow` there may be no new record for any length of time, so the leader is asked.
 */
export class Silence {
  readonly #read: Watched;
  readonly #limitMs: number;
  readonly #unreadyMs: number;
  readonly #onTooLong: () => void;
  #timer: NodeJS.Timeout | undefined;
  #beganMs = 0;

  constructor(
    read: Watched,
    { patienceMs, silentStreams, moves }: SilenceOptions,
    onTooLong: (silentMs: number) => void,
  ) {
    this.#read = read;
    this.#onTooLong = () => onTooLong(this.#limitMs);
    // The timeout doubles after each silent stream, because one message can take longer on a slow connection.
    const grownMs = Math.max(patienceMs, limits.followSilenceMsMin) * 2 ** silentStreams;
    this.#limitMs = read.follow ? Math.min(grownMs, baseLimits.timerMsMax) : patienceMs;
    this.#unreadyMs = limits.followSilenceMsMin * 2 ** moves;
  }

  /** Starts the timer, when the reader begins to wait for a record. */
  begin(): void {
    this.#beganMs = performance.now();
    this.#wait();
  }

  /** Whether the stream has waited long enough to leave a server that is not ready. */
  get mayLeave(): boolean {
    return this.#timer !== undefined && performance.now() - this.#beganMs >= this.#unreadyMs;
  }

  /**
   * Whether this stream has waited for `limits.readyLongMs` beyond the point where it could have left an unready
   * server. If so, health checks passed for all that time, so a failure now is not due to a slow connection.
   */
  get wasLongReady(): boolean {
    return performance.now() - this.#beganMs >= this.#unreadyMs + limits.readyLongMs;
  }

  #wait(): void {
    const due = this.#read.follow ? () => void this.#check() : this.#onTooLong;
    this.#timer = setTimeout(due, this.#limitMs);
  }

  /** Stops the timer, when a record arrives or the stream ends. */
  end(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  async #check(): Promise<void> {
    const timer = this.#timer;
    const exists = await this.#read.leaderHasMore();
    if (timer !== this.#timer) return;
    // Allow a grace period, because a record that was just appended may still be in flight.
    if (exists === true) this.#timer = setTimeout(this.#onTooLong, limits.followSilenceMsMin);
    else this.#wait();
  }
}

/**
 * Whether the leader has the record at which a stream waits. Resolves with undefined if the call
 * fails: the stream reports what is wrong with its topic or its connection.
 */
export function leaderHas(
  connection: Connection,
  { log, partition, minOffset = 0, signal }: WatchedRange,
  offset: number,
): Promise<boolean | undefined> {
  const request = encodeGetOffsetsRequest({ log, partition, timestampMs: undefined });
  const options = { timeoutMs: limits.attemptTimeoutMs, signal, route: "leader" } as const;
  return connection.unary("GetOffsets", request, decodeGetOffsetsResponse, options).then(
    ({ next, stable = next }) => stable > offset && next > minOffset,
    () => undefined,
  );
}
