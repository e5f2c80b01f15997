import { BackgroundLoop, ENTRY_TYPE, problemOf } from "#base";
import {
  emptiedTopics,
  encodeLogStart,
  encodeRemovals,
  encodeTopicChange,
  isEmptied,
  REMOVALS_MAX,
} from "#storage/log";
import type { LogStart, Removal } from "#storage/log";
import * as baseLimits from "../../base/limits.ts";
import type { EmbeddedWriter } from "./writer.ts";

/** Deletes old records of an embedded log, according to its options and the settings of its topics. */
export class EmbeddedRetention {
  readonly #writer: EmbeddedWriter;
  readonly #rule: Pick<LogStart, "retentionBytes" | "retentionMs">;
  readonly #loop: BackgroundLoop;

  /** `rule` is the retention of the topic `default`. */
  constructor(writer: EmbeddedWriter, rule: Pick<LogStart, "retentionBytes" | "retentionMs">) {
    this.#writer = writer;
    this.#rule = rule;
    const step = (): Promise<number> => this.#step();
    this.#loop = new BackgroundLoop({ name: "embedded.retention", clock: writer.clock, step });
  }

  /** Schedules the next retention pass, unless `default` has no retention limit and there are no other topics. */
  schedule(): void {
    if (this.#isNeeded) this.#loop.start(baseLimits.retentionIntervalMs);
  }

  stop(): void {
    this.#loop.stop();
  }

  /** Stores a new log start, and deletes the segments before it. Call it within `exclusively`. */
  async startAt(start: LogStart): Promise<void> {
    const { featureLevel } = this.#writer.log.control;
    this.#writer.put(ENTRY_TYPE.logStart, encodeLogStart(start, featureLevel));
    await this.#writer.sync();
    await this.deleteSegmentsBefore(start);
  }

  /** Deletes the segments below `start`, which must already be durable. Each call of `startAt` deletes only some. */
  async deleteSegmentsBefore(start: LogStart): Promise<void> {
    for (let before = Infinity; before > 0;) {
      const left = await this.#writer.log.retention.startAt(start);
      if (left >= before) return;
      before = left;
    }
  }

  /** Deletes the segments that no longer have a readable record. Call it within `exclusively`. */
  async freeSegments(): Promise<void> {
    const { log } = this.#writer;
    for (;;) {
      // Search for the oldest segment with a live record of a named topic. Each call examines only a few segments, so
      // repeat until the log start stops advancing.
      await log.retention.topics.findFirstNeededIndex();
      const start = log.retention.logStartAt(log.records.lowestOffset);
      if (start.index <= log.control.logStart.index) return;
      await this.startAt(start);
    }
  }

  get #hasRule(): boolean {
    return this.#rule.retentionBytes > 0 || this.#rule.retentionMs > 0;
  }

  get #isNeeded(): boolean {
    const { log, isClosed } = this.#writer;
    // Keep retention scheduled during a truncation, because the topic table can then be empty even though topics exist.
    return !isClosed && (this.#hasRule || log.topics.size > 0 || log.truncation.isRunning);
  }

  async #step(): Promise<number> {
    // Errors can be ignored here, because the next append reports a log failure.
    await this.#writer.exclusively(() => this.#pass()).catch(problemOf);
    return this.#isNeeded ? baseLimits.retentionIntervalMs : Infinity;
  }

  async #pass(): Promise<void> {
    const { log, clock } = this.#writer;
    await this.#removeFromTopics();
    if (this.#hasRule) {
      const { logStart } = log.control;
      const { retentionBytes, retentionMs } = this.#rule;
      if (logStart.retentionBytes !== retentionBytes || logStart.retentionMs !== retentionMs) {
        await this.startAt({ ...logStart, ...this.#rule });
      }
      await log.retention.countDefault(() => !this.#writer.isClosed);
      const start = log.retention.planLogStart(clock.now(), log.entries.syncedIndex);
      if (start !== undefined) await this.startAt(start);
      await this.#expire();
    }
    if (log.topics.size > 0) await this.freeSegments();
  }

  /** Advances the lowest offset of the `default` topic past expired records whose segment cannot be deleted yet. */
  async #expire(): Promise<void> {
    const { log, clock } = this.#writer;
    if (log.retention.planLogStart(clock.now(), log.entries.syncedIndex) !== undefined) return;
    const offset = await log.retention.planExpiry(clock.now(), log.entries.syncedIndex);
    if (offset !== undefined) await this.startAt(log.retention.logStartAt(offset));
  }

  async #remove(removals: readonly Removal[]): Promise<void> {
    if (removals.length === 0) return;
    for (let at = 0; at < removals.length; at += REMOVALS_MAX) {
      this.#writer.put(ENTRY_TYPE.removal, encodeRemovals(removals.slice(at, at + REMOVALS_MAX)));
    }
    await this.#writer.sync();
  }

  /**
   * Applies each topic's retention settings. Then deletes the topics that have become empty and are configured for
   * automatic deletion.
   */
  async #removeFromTopics(): Promise<void> {
    const { log, clock } = this.#writer;
    if (log.topics.size === 0) return;
    await this.#remove(await log.retention.planTopicRemovals(clock.now()));
    await this.#remove(
      await log.retention.planBatchRemovals(clock.now(), () => !this.#writer.isClosed),
    );
    for (const topic of await emptiedTopics(log.topics)) {
      // Check again, because records may have been appended during the `await`.
      if (log.topics.withId(topic.id) !== topic || !isEmptied(topic)) continue;
      const topicId = topic.id;
      this.#writer.put(ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId }));
    }
    await this.#writer.sync();
  }
}
