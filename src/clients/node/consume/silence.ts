import {
  decodeGetOffsetsResponse,
  encodeGetOffsetsRequest,
  type RequestedTopic,
} from "#protocols/api";
import type { Connection } from "../connection/connection.ts";
import * as limits from "../limits.ts";

interface WatchedRange extends RequestedTopic {
  readonly follow: boolean;
  readonly minOffset: number | undefined;
  readonly signal: AbortSignal | undefined;
}

interface SilenceOptions {
  readonly patienceMs: number;
  /** The streams in a row that were left because of their silence. */
  readonly silentStreams: number;
  /** The streams in a row that were left because their server was not ready. */
  readonly moves: number;
}

/**
 * Tells when one stream has sent nothing for too long, although its next record exists. Without
 * `follow` it always exists. With `follow` there may be no new record for any length of time, so the
 * leader is asked.
 */
export class Silence {
  readonly #connection: Connection;
  readonly #range: WatchedRange;
  readonly #limitMs: number;
  readonly #unreadyMs: number;
  readonly #onTooLong: () => void;
  #timer: NodeJS.Timeout | undefined;
  #beganMs = 0;

  constructor(
    connection: Connection,
    range: WatchedRange,
    { patienceMs, silentStreams, moves }: SilenceOptions,
    onTooLong: (silentMs: number) => void,
  ) {
    this.#connection = connection;
    this.#range = range;
    this.#onTooLong = () => onTooLong(this.#limitMs);
    // On a slow connection, one message can need longer than the first limit.
    const grownMs = Math.max(patienceMs, limits.followSilenceMsMin) * 2 ** silentStreams;
    this.#limitMs = range.follow ? Math.min(grownMs, limits.timerMsMax) : patienceMs;
    this.#unreadyMs = limits.followSilenceMsMin * 2 ** moves;
  }

  /** The reader waits for this offset from now on. */
  begin(offset: number): void {
    this.#beganMs = performance.now();
    this.#wait(offset);
  }

  /** Whether the stream has waited long enough to leave a server that is not ready. */
  get mayLeave(): boolean {
    return this.#timer !== undefined && performance.now() - this.#beganMs >= this.#unreadyMs;
  }

  /** Whether the server was still ready long after that. Then no slow connection has delayed its health checks. */
  get wasLongReady(): boolean {
    return performance.now() - this.#beganMs >= this.#unreadyMs + limits.readyLongMs;
  }

  #wait(offset: number): void {
    const due = this.#range.follow ? () => void this.#check(offset) : this.#onTooLong;
    this.#timer = setTimeout(due, this.#limitMs);
  }

  /** A record has arrived, or the stream has ended. */
  end(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  async #check(offset: number): Promise<void> {
    const timer = this.#timer;
    const exists = await leaderHas(this.#connection, this.#range, offset);
    if (timer !== this.#timer) return;
    // A record that was appended just now may be on its way.
    if (exists === true) this.#timer = setTimeout(this.#onTooLong, limits.followSilenceMsMin);
    else this.#wait(offset);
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
