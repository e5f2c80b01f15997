/**
 * Limits how many bytes compaction copies. Copied records go through the log to all servers and the archive, and
 * without a limit, a topic's settings could make every small change copy all its records.
 */
import type { CommittedTopics, Partition } from "#storage/log";
import * as limits from "../limits.ts";

/** Besides the bytes that clients have appended since the last round, a round may copy this multiple of them. */
const COPIED_PER_APPENDED = 3;
/** Topics up to this size have no limit, so that a user who tries compaction sees its rounds immediately. */
const SMALL_BYTES = 1024 * 1024;
const HOUR_MS = 3_600_000;

type Topic = Partition["topic"];

/**
 * The bytes that unfinished rounds have copied since the last successful one. They count toward the allowance, because
 * settings changes could cancel every round.
 */
interface Waste {
  readonly copyId: number | undefined;
  readonly sinceMs: number;
  readonly lastMs: number;
  readonly bytes: number;
}

/**
 * The copy budget of each partition. It accrues from the stored time of the last switch to a compacted copy, so a
 * leader change does not grant it again.
 */
export class Allowance {
  readonly #bytesPerHour: number;
  readonly #topics: Pick<CommittedTopics, "removals">;
  readonly #waste = new WeakMap<Partition, Waste>();
  readonly #copyBytes = new WeakMap<Topic, { readonly removals: number; readonly bytes: number }>();

  /** `bytesPerHour` is how much each topic's rounds may copy beyond `COPIED_PER_APPENDED`; 0 means no limit. */
  constructor(bytesPerHour: number, topics: Pick<CommittedTopics, "removals">) {
    this.#bytesPerHour = bytesPerHour;
    this.#topics = topics;
  }

  /** How long the next round of a partition must wait, unless clients append more. */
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
    // Use the absolute value, because the previous leader's clock may have been ahead.
    const passedMs = Math.abs(nowMs - (copy?.state.switchedAt ?? waste?.sinceMs ?? nowMs));
    // The wait is capped at `compactionWaitMsMax`, after which even the default settings give a topic a round.
    const restedMs = waste === undefined ? passedMs : Math.abs(nowMs - waste.lastMs);
    const waitMs = Math.min(neededMs - passedMs, limits.compactionWaitMsMax - restedMs);
    return Math.max(0, Math.ceil(waitMs));
  }

  /** Records the bytes copied by a round that ended without a switch. */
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
