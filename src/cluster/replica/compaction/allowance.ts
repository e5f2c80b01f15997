/**
 * Limits how many bytes compaction copies. Copied records go through the log to all servers and the archive, and
 * without a limit, a topic's settings could make every small change copy all its records.
 */
import type { CommittedTopics, Partition } from "#storage/log";
import * as limits from "../limits.ts";

/**
 * Each byte that clients have appended since the last compaction round allows the next round to rewrite this many
 * previously compacted bytes without throttling. Copying the newly appended bytes themselves is not charged.
 */
const COPIED_PER_APPENDED = 3;
/** Compaction is not throttled for topics up to this size, so that a user who tries it out sees results immediately. */
const SMALL_BYTES = 1024 * 1024;
const HOUR_MS = 3_600_000;

type Topic = Partition["topic"];

/**
 * The bytes that cancelled or failed rounds have copied since the partition's last successful round. They count against
 * its budget. Otherwise, repeated settings changes could cancel every round and cause unlimited copying.
 */
interface Waste {
  readonly copyId: number | undefined;
  readonly sinceMs: number;
  readonly lastMs: number;
  readonly bytes: number;
}

/**
 * Tracks how many bytes compaction may copy for each partition. The budget grows with the time since the partition's
 * last completed round. That round's time is stored in the log, so a new leader does not start with a fresh budget.
 */
export class Allowance {
  readonly #bytesPerHour: number;
  readonly #topics: Pick<CommittedTopics, "removals">;
  readonly #waste = new WeakMap<Partition, Waste>();
  readonly #copyBytes = new WeakMap<Topic, { readonly removals: number; readonly bytes: number }>();

  /**
   * `bytesPerHour` is how much compaction may copy per topic, on top of what `COPIED_PER_APPENDED` allows. 0 means no
   * limit.
   */
  constructor(bytesPerHour: number, topics: Pick<CommittedTopics, "removals">) {
    this.#bytesPerHour = bytesPerHour;
    this.#topics = topics;
  }

  /** How long until the partition's budget allows its next compaction round. Further appends can shorten the wait. */
  waitMs(partition: Partition, nowMs: number): number {
    const bytesPerHour = this.#bytesPerHour;
    const { copy, ownBytes, topic } = partition;
    const waste = this.#wasteOf(partition);
    const copyBytes = copy?.ownBytes ?? 0;
    const lackingBytes = copyBytes + (waste?.bytes ?? 0) - COPIED_PER_APPENDED * ownBytes;
    if (bytesPerHour === 0 || lackingBytes <= 0) return 0;
    const topicBytes = this.#copyBytesOf(topic);
    if (topicBytes + (waste === undefined ? 0 : ownBytes) <= SMALL_BYTES) return 0;
    const fraction = copyBytes > 0 ? copyBytes / topicBytes : 1 / topic.partitions.length;
    const neededMs = (HOUR_MS * lackingBytes) / (fraction * bytesPerHour);
    // The stored time can be in the future if the previous leader's clock was ahead. Use the absolute difference, so
    // that such a time does not extend the wait.
    const passedMs = Math.abs(nowMs - (copy?.state.switchedAt ?? waste?.sinceMs ?? nowMs));
    // End the wait at most `compactionWaitMsMax` after the last completed or aborted compaction round. Topics with
    // default settings are compacted at that interval, so throttling need not be any stricter.
    const restedMs = waste === undefined ? passedMs : Math.abs(nowMs - waste.lastMs);
    const waitMs = Math.min(neededMs - passedMs, limits.compactionWaitMsMax - restedMs);
    return Math.max(0, Math.ceil(waitMs));
  }

  /** Charges the partition's budget for the bytes copied by a compaction round that was cancelled or failed. */
  wasted(partition: Partition, bytes: number, nowMs: number): void {
    if (bytes === 0) return;
    const { sinceMs = nowMs, bytes: earlier = 0 } = this.#wasteOf(partition) ?? {};
    this.#waste.set(partition, {
      copyId: partition.copy?.topicId,
      sinceMs,
      lastMs: nowMs,
      bytes: earlier + bytes,
    });
  }

  #wasteOf(partition: Partition): Waste | undefined {
    const waste = this.#waste.get(partition);
    return waste?.copyId === partition.copy?.topicId ? waste : undefined;
  }

  #copyBytesOf(topic: Topic): number {
    const { removals } = this.#topics;
    const known = this.#copyBytes.get(topic);
    if (known?.removals === removals) return known.bytes;
    const bytes = topic.partitions.reduce((sum, { copy }) => sum + (copy?.ownBytes ?? 0), 0);
    this.#copyBytes.set(topic, { removals, bytes });
    return bytes;
  }
}
