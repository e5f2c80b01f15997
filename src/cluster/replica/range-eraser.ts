import type { TopicPartition } from "#base";
import {
  checkErasure,
  checkErasureCapacity,
  encodeRemovals,
  REMOVALS_MAX,
  tryErasure,
} from "#storage/log";
import type { Erasure, Log, OffsetRange, Partitions } from "#storage/log";
import type { Appends } from "./appends/appends.ts";
import type { Forgetter } from "./forgetter.ts";

export interface RangeEraserDeps {
  readonly log: Pick<Log, "topics">;
  readonly partitions: Partitions;
  readonly appends: Pick<Appends, "propose">;
  readonly forgetter: Pick<Forgetter, "ensureCapacity" | "erased">;
}

/**
 * On the leader, appends the log entries that erase ranges of records. `agent/erasure/eraser.ts` chooses the ranges,
 * and documents the effects of an erasure entry.
 */
export class RangeEraser {
  readonly #deps: RangeEraserDeps;

  constructor(deps: RangeEraserDeps) {
    this.#deps = deps;
  }

  /**
   * Erases the content of records permanently; see `EraseRecords` in the protocol. A committed erasure cannot be
   * revoked, and every server must be able to apply it, so this method first does a dry run in memory. `prepare` is
   * called after the dry run, and before the erasure is proposed.
   *
   * Rejects with `UNKNOWN_LOG` if the partition does not exist, and with `OFFSET_OUT_OF_RANGE` if the range includes
   * offsets that have not been appended. Errors from `tryErasure` are passed on.
   */
  async eraseRecords(
    of: TopicPartition,
    range: OffsetRange,
    prepare?: () => Promise<void>,
  ): Promise<void> {
    const { log, partitions, forgetter } = this.#deps;
    const records = partitions.find(of, log.topics);
    const { topicId, partition } = records;
    const erasure = { topicId, partition, from: range.from, to: range.to };
    await forgetter.ensureCapacity(() => checkErasure(records, erasure, log.topics.erasures));
    await tryErasure(records, range);
    if (prepare !== undefined) await prepare();
    await this.#propose([erasure]);
  }

  /**
   * Erases ranges of committed records. The caller must already have checked them with an in-memory dry run. The ranges
   * may be split across several log entries, so a failure can leave only the first ranges erased. Rejects with
   * `RESOURCE_EXHAUSTED` if the erasure table has no room for them.
   */
  async eraseAll(erasures: readonly Erasure[]): Promise<void> {
    await this.#deps.forgetter.ensureCapacity(() => this.checkCapacity(erasures.length));
    await this.#propose(erasures);
  }

  /** Throws `RESOURCE_EXHAUSTED` unless the erasure table has room for `count` more ranges of erased records. */
  checkCapacity(count: number): void {
    checkErasureCapacity(this.#deps.log.topics.erasures, count);
  }

  async #propose(erasures: readonly Erasure[]): Promise<void> {
    for (let at = 0; at < erasures.length; at += REMOVALS_MAX) {
      const payload = encodeRemovals([], erasures.slice(at, at + REMOVALS_MAX));
      await this.#deps.appends.propose({ kind: "removal", payload }, {});
    }
    this.#deps.forgetter.erased();
  }
}
