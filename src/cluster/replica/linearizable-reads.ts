import { abortError, PendingMap, ProglogError } from "#base";
import type { Clock } from "#base";
import type { ReadIndexResult, ReadState } from "#cluster/raft";

export interface ReadRoundsDeps {
  readonly clock: Clock;
  /** Starts a quorum round (`Raft.readIndex`). */
  readonly begin: () => ReadIndexResult;
  readonly appliedIndex: () => number;
  /** Schedules a turn, in which `start` is called. */
  readonly wake: () => void;
  /** A round without a response for this long is repeated. */
  readonly roundMs: number;
  /** How long a linearizable read may wait before it fails. */
  readonly timeoutMs: () => number;
}

interface Reader {
  /** A sequence number, in order of arrival. */
  readonly number: number;
  readonly since: number;
  readonly signal: AbortSignal | undefined;
  readonly onConfirmed: (() => void) | undefined;
  readonly resolve: () => void;
  readonly reject: (error: ProglogError) => void;
}

interface ReadRound {
  /**
   * The sequence number of the last read that arrived before this ReadIndex request started. The response confirms that
   * read and all earlier ones.
   */
  readonly lastNumber: number;
}

/**
 * Implements linearizable reads (Raft thesis 6.4). All waiting reads share one ReadIndex request, called a round. The
 * response confirms only the reads that arrived before the request was made.
 *
 * If a request times out, a new one is sent. A late response to the old request is still accepted. Otherwise, no read
 * would succeed on a network whose latency exceeds the timeout.
 */
export class ReadRounds {
  readonly #deps: ReadRoundsDeps;
  /** Reads without confirmation, the oldest first. */
  #waiting: Reader[] = [];
  #lastNumber = 0;
  #wantsRound = false;
  #lastRoundAt = 0;
  readonly #rounds = new PendingMap<ReadRound>();
  /** Confirmed reads that wait until this replica has applied their index. */
  #confirmed: { readonly index: number; readonly readers: Reader[] }[] = [];
  #cancelSweep: (() => void) | undefined;

  constructor(deps: ReadRoundsDeps) {
    this.#deps = deps;
  }

  /**
   * Resolves when this replica has applied everything that was committed before the call. `onConfirmed` is called when
   * the leader responds; any further wait is due to this replica's lag.
   */
  barrier(signal: AbortSignal | undefined, onConfirmed?: () => void): Promise<void> {
    return new Promise((resolve, reject) => {
      const since = this.#deps.clock.monotonic();
      const number = ++this.#lastNumber;
      this.#waiting.push({ number, since, signal, onConfirmed, resolve, reject });
      this.#wantsRound = true;
      this.#sweepLater();
      this.#deps.wake();
    });
  }

  /** Called once per turn: starts a round for the reads that have arrived. */
  start(): void {
    if (!this.#wantsRound) return;
    const result = this.#deps.begin();
    if (result.kind === "refused") return;
    this.#rounds.set(result.readId, { lastNumber: this.#lastNumber });
    this.#lastRoundAt = this.#deps.clock.monotonic();
    this.#wantsRound = false;
  }

  confirmed({ readId, index }: ReadState): void {
    const round = this.#rounds.take(readId);
    if (round === undefined) return;
    const count = this.#waiting.findIndex(({ number }) => number > round.lastNumber);
    const readers = this.#waiting.splice(0, count < 0 ? this.#waiting.length : count);
    for (const { onConfirmed } of readers) onConfirmed?.();
    this.#confirmed.push({ index, readers });
    this.applied();
  }

  /** Resolves the reads whose index is now applied. */
  applied(): void {
    if (this.#confirmed.length === 0) return;
    const index = this.#deps.appliedIndex();
    for (const confirmed of this.#confirmed) {
      if (confirmed.index <= index) for (const { resolve } of confirmed.readers) resolve();
    }
    this.#confirmed = this.#confirmed.filter((confirmed) => confirmed.index > index);
  }

  fail(error: ProglogError): void {
    const readers = [...this.#waiting, ...this.#confirmed.flatMap((each) => each.readers)];
    this.#rounds.takeAll();
    this.#waiting = [];
    this.#wantsRound = false;
    this.#confirmed = [];
    this.#cancelSweep?.();
    this.#cancelSweep = undefined;
    for (const { reject } of readers) reject(error);
  }

  #sweepLater(): void {
    this.#cancelSweep ??= this.#deps.clock.after(this.#deps.roundMs, () => {
      this.#cancelSweep = undefined;
      this.#sweep();
    });
  }

  #sweep(): void {
    const now = this.#deps.clock.monotonic();
    this.#waiting = this.#waiting.filter((reader) => this.#stays(reader, now));
    const oldest = this.#waiting[0]?.number ?? Infinity;
    for (const [readId, round] of this.#rounds) {
      if (round.lastNumber < oldest) this.#rounds.take(readId);
    }
    const isDue = this.#wantsRound || now - this.#lastRoundAt >= this.#deps.roundMs;
    this.#wantsRound = isDue && this.#waiting.length > 0;
    for (const { readers } of this.#confirmed) {
      readers.splice(0, readers.length, ...readers.filter((reader) => this.#stays(reader, now)));
    }
    this.#confirmed = this.#confirmed.filter(({ readers }) => readers.length > 0);
    if (this.#waiting.length + this.#confirmed.length === 0) return;
    this.#sweepLater();
    if (this.#wantsRound) this.#deps.wake();
  }

  #stays({ since, signal, reject }: Reader, now: number): boolean {
    if (signal?.aborted === true) reject(abortError(signal));
    else if (now - since >= this.#deps.timeoutMs()) reject(notConfirmed());
    else return true;
    return false;
  }
}

function notConfirmed(): ProglogError {
  const message =
    "the linearizable read timed out waiting for a leader to confirm the current end of the log; retry later";
  return new ProglogError("UNAVAILABLE", message);
}
