/**
 * What clients may expect, from their calls and answers and from the records in the topic.
 *
 * - Q1: each acknowledged delay is released once, and never early.
 * - Q2: nothing is released after its cancellation, replacement or erasure.
 * - Q3: a `dedupeId` has one record in a window, and a duplicate has an original.
 * - Q4: a record that `tryCancel` has reported as pending never arrives, and one that it has not reported has
 *   arrived. The answers of `reschedule` and `pending` are exact too.
 */
export const DEDUPE_MS = 8_000;

export interface Sent {
  /** The value of its record. */
  readonly number: number;
  /** It may be released from then on. */
  atMs: number;
  readonly dedupeId: string | undefined;
  isAcknowledged?: boolean;
  /** A cancellation or a replacement was sent. */
  mayBeEnded?: boolean;
  /** That was acknowledged, or its own call was refused. */
  isEnded?: boolean;
  isReleased?: boolean;
  /** `tryCancel` has reported it as pending. */
  isCancelled?: boolean;
  /** Its erasure has begun. */
  isErased?: boolean;
}

export class DelayChecker {
  readonly sent: Sent[] = [];
  readonly #report: (rule: string, message: string) => void;
  readonly #skewMs: number;
  /** The time of the last record of each `dedupeId`. */
  readonly #windows = new Map<string, number>();

  /** A leader whose clock is ahead ends windows early, by up to `skewMs`. */
  constructor(skewMs: number, report: (rule: string, message: string) => void) {
    this.#skewMs = skewMs;
    this.#report = report;
  }

  get missing(): Sent | undefined {
    return this.sent.find(
      (each) => each.isAcknowledged && !each.mayBeEnded && !each.isErased && !each.isReleased,
    );
  }

  add(atMs: number, dedupeId?: string): Sent {
    const sent = { number: this.sent.length, atMs, dedupeId };
    this.sent.push(sent);
    return sent;
  }

  refused(sent: Sent): void {
    if (sent.isReleased) this.#report("Q2", `${sent.number} was refused, and is in the topic`);
    sent.isEnded = true;
  }

  duplicate(sent: Sent): void {
    this.refused(sent);
    if (!this.#windows.has(sent.dedupeId ?? "")) {
      this.#report("Q3", `${sent.number} duplicates nothing`);
    }
  }

  /** For an answer about an acknowledged record that no other call has ended. */
  answered(sent: Sent, call: string, wasPending: boolean, wasReleasedAtCall: boolean): void {
    if (wasPending && wasReleasedAtCall) {
      this.#report("Q4", `${call} found ${sent.number}, which was released`);
    }
    if (!wasPending && !sent.isReleased && !sent.isErased) {
      this.#report("Q4", `${call} did not find ${sent.number}, which is pending`);
    }
  }

  cancelled(sent: Sent): void {
    if (sent.isReleased) this.#report("Q4", `tryCancel reported ${sent.number}, which has arrived`);
    sent.isCancelled = true;
  }

  /** `timestampMs` is the time of the leader. */
  released(number: number, timestampMs: number): void {
    const sent = this.sent[number] as Sent;
    if (sent.isReleased) this.#report("Q1", `${number} was released twice`);
    if (timestampMs < sent.atMs) this.#report("Q1", `${number} was released early`);
    if (sent.isEnded) this.#report("Q2", `${number} was released after its end`);
    if (sent.isCancelled) this.#report("Q4", `${number} has arrived, though tryCancel reported it`);
    sent.isReleased = true;
    if (sent.dedupeId === undefined) return;
    const sinceMs = timestampMs - (this.#windows.get(sent.dedupeId) ?? -Infinity);
    if (sinceMs < DEDUPE_MS - this.#skewMs) {
      this.#report("Q3", `${number} repeats a dedupeId after ${sinceMs} ms`);
    }
    this.#windows.set(sent.dedupeId, timestampMs);
  }
}
