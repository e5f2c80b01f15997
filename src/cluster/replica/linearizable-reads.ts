import { abortError, PendingMap, ProglogError } from "#base";
import type { Clock } from "#base";
import type { ReadIndexResult, ReadState } from "#cluster/raft";
import * as limits from "./limits.ts";

export interface ReadRoundsDeps {
  readonly clock: Clock;
  /** Starts a quorum round (`Raft.readIndex`). */
  readonly begin: () => ReadIndexResult;
  readonly appliedIndex: () => number;
  /** Schedules a turn, in which `start` is called. */
  readonly wake: () => void;
  /** A round without an answer for this long is repeated. */
  readonly roundMs: number;
}

interface Reader {
  readonly since: number;
  readonly signal: AbortSignal | undefined;
  readonly onConfirmed: (() => void) | undefined;
  readonly resolve: () => void;
  readonly reject: (error: ProglogError) => void;
}

interface ReadRound {
  readonly begunAt: number;
  readonly readers: Reader[];
}

/**
 * Linearizable reads (thesis 6.4). All reads that arrive before a turn share a round. A round
 * without an answer is repeated with a new id, so that a delayed answer to the first cannot confirm
 * the second.
 */
export class ReadRounds {
  readonly #deps: ReadRoundsDeps;
  #arrived: Reader[] = [];
  readonly #rounds = new PendingMap<ReadRound>();
  /** Confirmed reads that wait until this replica has applied their index. */
  #confirmed: { readonly index: number; readonly readers: Reader[] }[] = [];
  #cancelSweep: (() => void) | undefined;

  constructor(deps: ReadRoundsDeps) {
    this.#deps = deps;
  }

  /**
   * Resolves when this replica has applied everything that was committed before the call.
   * `onConfirmed`: the leader has answered, so the rest of the wait is the lag of this replica.
   */
  barrier(signal: AbortSignal | undefined, onConfirmed?: () => void): Promise<void> {
    return new Promise((resolve, reject) => {
      const since = this.#deps.clock.monotonic();
      this.#arrived.push({ since, signal, onConfirmed, resolve, reject });
      this.#sweepLater();
      this.#deps.wake();
    });
  }

  /** Called once per turn: starts a round for the reads that have arrived. */
  start(): void {
    if (this.#arrived.length === 0) return;
    const result = this.#deps.begin();
    if (result.kind === "refused") return;
    this.#rounds.set(result.readId, {
      begunAt: this.#deps.clock.monotonic(),
      readers: this.#arrived,
    });
    this.#arrived = [];
  }

  answered({ readId, index }: ReadState): void {
    const round = this.#rounds.take(readId);
    if (round === undefined) return;
    for (const { onConfirmed } of round.readers) onConfirmed?.();
    this.#confirmed.push({ index, readers: round.readers });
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
    const readers = [
      ...this.#arrived,
      ...this.#rounds.takeAll().flatMap((round) => round.readers),
      ...this.#confirmed.flatMap((confirmed) => confirmed.readers),
    ];
    this.#arrived = [];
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
    for (const [readId, round] of this.#rounds) {
      if (now - round.begunAt < this.#deps.roundMs) continue;
      this.#rounds.take(readId);
      this.#arrived.push(...round.readers);
    }
    this.#arrived = this.#arrived.filter((reader) => this.#stays(reader, now));
    for (const { readers } of this.#confirmed) {
      readers.splice(0, readers.length, ...readers.filter((reader) => this.#stays(reader, now)));
    }
    this.#confirmed = this.#confirmed.filter(({ readers }) => readers.length > 0);
    const waiting = this.#arrived.length + this.#rounds.size + this.#confirmed.length;
    if (waiting === 0) return;
    this.#sweepLater();
    if (this.#arrived.length > 0) this.#deps.wake();
  }

  #stays({ since, signal, reject }: Reader, now: number): boolean {
    if (signal?.aborted === true) reject(abortError(signal));
    else if (now - since >= limits.readIndexTimeoutMs) reject(notConfirmed());
    else return true;
    return false;
  }
}

function notConfirmed(): ProglogError {
  const message = "no leader confirmed the current end of the log in time; retry later";
  return new ProglogError("UNAVAILABLE", message);
}
