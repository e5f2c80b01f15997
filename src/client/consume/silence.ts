import {
  decodeGetOffsetsResponse,
  encodeGetOffsetsRequest,
  type RequestedTopic,
} from "../../api/index.ts";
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
}

/**
 * Tells when one stream has sent nothing for too long, although its next record exists. Without
 * `follow` it always exists. With `follow` there may be no new record for any length of time, so the
 * followers are asked.
 */
export class Silence {
  readonly #connection: Connection;
  readonly #range: WatchedRange;
  readonly #limitMs: number;
  readonly #calls: number;
  readonly #onTooLong: (silentMs: number) => void;
  #timer: NodeJS.Timeout | undefined;

  constructor(
    connection: Connection,
    range: WatchedRange,
    { patienceMs, silentStreams }: SilenceOptions,
    onTooLong: (silentMs: number) => void,
  ) {
    this.#connection = connection;
    this.#range = range;
    this.#onTooLong = onTooLong;
    // On a slow connection, one message can need longer than the first limit.
    const grownMs = Math.max(patienceMs, limits.followSilenceMsMin) * 2 ** silentStreams;
    this.#limitMs = range.follow ? Math.min(grownMs, limits.timerMsMax) : patienceMs;
    // Calls go to the followers in turn, so two of them reach another one than the silent one. With
    // always the same number, each new stream could have the turn of the silent one again.
    this.#calls = 2 + (silentStreams % 2);
  }

  /** The reader waits for this offset from now on. */
  begin(offset: number): void {
    if (this.#range.follow) this.#after(this.#limitMs, () => void this.#check(offset));
    else this.#after(this.#limitMs, () => this.#onTooLong(this.#limitMs));
  }

  /** A record has arrived, or the stream has ended. */
  end(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  #after(ms: number, callback: () => void): void {
    this.#timer = setTimeout(callback, ms);
  }

  async #check(offset: number): Promise<void> {
    const timer = this.#timer;
    const exists = await this.#existsOnFollower(offset);
    if (timer !== this.#timer) return;
    // A record that was appended just now may be on its way.
    if (exists) this.#after(limits.followSilenceMsMin, () => this.#onTooLong(this.#limitMs));
    else this.begin(offset);
  }

  /** Failed calls count as no: the stream reports what is wrong with its topic or its connection. */
  #existsOnFollower(offset: number): Promise<boolean> {
    const { log, partition, minOffset = 0, signal } = this.#range;
    const request = encodeGetOffsetsRequest({ log, partition, timestampMs: undefined });
    const options = { timeoutMs: this.#limitMs, signal };
    return new Promise((resolve) => {
      const calls = Array.from({ length: this.#calls }, () =>
        this.#connection
          .unary("GetOffsets", request, decodeGetOffsetsResponse, options)
          .then(({ next, stable = next }) => {
            if (stable > offset && next > minOffset) resolve(true);
          }),
      );
      void Promise.allSettled(calls).then(() => resolve(false));
    });
  }
}
