import { Deque } from "#base";
import * as limits from "../limits.ts";

/** The entries of one decision round, until they are committed. */
interface Flight {
  readonly lastIndex: number;
  readonly sentAtMs: number;
  readonly bytes: number;
  readonly dataBytes: number;
  /** The uncommitted bytes just after this round. */
  readonly totalBytes: number;
  /**
   * When the cluster began to work on `totalBytes`: at the previous commit, or when the log stopped being idle. A round
   * that is sent just before an earlier one commits has a short latency, which alone would suggest a huge rate.
   */
  readonly busySinceMs: number;
  /**
   * The time between sending the newest committed round and sending this one; 0 if the log was idle. It limits the
   * measured rate, which would be huge if one fsync covered several rounds and their commits arrived together.
   */
  readonly sendingMs: number;
}

/**
 * Limits the leader's uncommitted data to what the cluster commits in a short time. Entries commit in log order, so a
 * backlog in the log delays every client, whereas a backlog in the fair queue delays only its owner.
 *
 * This is delay-based congestion control, like FAST TCP (Wei et al., 2006). Each round measures the rate at which it and
 * its predecessors were committed. The window is that rate multiplied by the target latency, which is twice the *base
 * latency* plus `commitQueueMs`. The base latency is that of a small write to an idle log: an fsync and a round trip.
 * Distant followers and slow fsyncs therefore get a large window, and little bandwidth gets a small one.
 *
 * A busy log has no such writes, and its base latency can change. So the window occasionally closes until all data
 * is committed, and the leader then appends a no-op entry as a *probe*, like BBR's ProbeRTT.
 */
export class CommitWindow {
  #bytesMax: number = limits.commitWindowBytesInitial;
  readonly #flights = new Deque<Flight>();
  #bytes = 0;
  #dataBytes = 0;
  #busySinceMs = 0;
  #sendingSinceMs = 0;
  /** The last two samples of the base latency. The lower one counts, so that one slow fsync does not. */
  #baseMs: [number, number] = [Infinity, Infinity];
  #baseAtMs = -Infinity;
  #wantsProbe = false;

  get bytesMax(): number {
    return this.#bytesMax;
  }

  /** How many more bytes of data the leader may append now. */
  get roomBytes(): number {
    return this.#wantsProbe ? 0 : this.#bytesMax - this.#dataBytes;
  }

  /** Whether the leader must append a probe now, and pass it to `sent`. */
  get isProbeDue(): boolean {
    return this.#wantsProbe && this.#dataBytes === 0;
  }

  /** Call this when the window has held back data. Only then is the base latency worth a probe. */
  heldBack(nowMs: number): void {
    const intervalMs = Math.max(limits.commitProbeMsMin, limits.commitProbeLatencies * this.#base);
    if (nowMs - this.#baseAtMs >= intervalMs) this.#wantsProbe = true;
  }

  /** Records a round of `bytes`, of which `dataBytes` count towards the window. */
  sent(lastIndex: number, bytes: number, dataBytes: number, nowMs: number): void {
    if (this.#flights.length === 0) this.#busySinceMs = this.#sendingSinceMs = nowMs;
    this.#bytes += bytes;
    this.#dataBytes += dataBytes;
    this.#flights.push({
      lastIndex,
      sentAtMs: nowMs,
      bytes,
      dataBytes,
      totalBytes: this.#bytes,
      busySinceMs: this.#busySinceMs,
      sendingMs: nowMs - this.#sendingSinceMs,
    });
    // Control entries never stop, so a probe cannot wait until they are committed too. It then gives no sample.
    if (this.#bytes > limits.smallAppendBytesMax && !this.isProbeDue) return;
    this.#wantsProbe = false;
    this.#baseAtMs = nowMs;
  }

  committed(index: number, nowMs: number): void {
    const flights = this.#flights;
    for (let first = flights.peek(); first && first.lastIndex <= index; first = flights.peek()) {
      flights.shift();
      this.#bytes -= first.bytes;
      this.#dataBytes -= first.dataBytes;
      this.#busySinceMs = nowMs;
      this.#sendingSinceMs = first.sentAtMs;
      this.#adapt(first, nowMs);
    }
  }

  /** Call this when leadership ends. The measurements stay, because they describe the disks and the network. */
  clear(): void {
    this.#flights.clear();
    this.#bytes = 0;
    this.#dataBytes = 0;
    this.#wantsProbe = false;
  }

  get #base(): number {
    const baseMs = Math.min(this.#baseMs[0], this.#baseMs[1]);
    return baseMs === Infinity ? 0 : baseMs;
  }

  #adapt({ totalBytes: bytes, sentAtMs, busySinceMs, sendingMs }: Flight, nowMs: number): void {
    const latencyMs = nowMs - sentAtMs;
    const [, latestMs] = this.#baseMs;
    const isSmall = bytes <= limits.smallAppendBytesMax;
    if (isSmall || latencyMs < this.#base) this.#baseMs = [latestMs, latencyMs];
    const targetMs = 2 * this.#base + limits.commitQueueMs;
    const isLate = latencyMs > targetMs;
    if (isLate && isSmall) return;
    // A prompt commit shows only a lower bound for the rate. A large window is not kept without proof, because the next
    // burst may meet a disk that has become slow.
    const keptBytes = isLate ? 0 : Math.min(this.#bytesMax, limits.commitWindowBytesInitial);
    const windowFor = (ms: number): number => (ms > 0 ? (bytes * targetMs) / ms : Infinity);
    // The window grows only as far as the sending rate confirms, as in BBR.
    const confirmedBytes = Math.max(this.#bytesMax, windowFor(sendingMs));
    const measuredBytes = Math.min(windowFor(nowMs - busySinceMs), confirmedBytes);
    const wantedBytes = Math.max(measuredBytes, keptBytes, limits.commitWindowBytesMin);
    this.#bytesMax = Math.min(wantedBytes, limits.raftInflightBytesMax);
  }
}
