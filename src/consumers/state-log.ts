import {
  batchEndOffset,
  CONSUMERS_TOPIC,
  decodeBatch,
  encodeBatch,
  isInternalName,
} from "../base/index.ts";
import type { TargetedBatch } from "../base/index.ts";
import { Dispatcher, replay } from "../dispatch/index.ts";
import type { StoredGroups } from "../dispatch/index.ts";
import * as limits from "./limits.ts";
import { nextTurn } from "./options.ts";
import type { Dependencies } from "./options.ts";

/**
 * The state of all groups, as records of a topic. Only the leader writes to it, and states the offset of
 * each record. If another server has written since, the append is rejected.
 */
export class StateLog {
  readonly #deps: Dependencies;
  /** The topic is created with the first record, so that a cluster without consumers does not have it. */
  exists = false;
  /** The offset of the next record. */
  next = 0;
  /** The size of the records since the end of the latest rewrite, or of all that were read. */
  grownBytes = 0;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Reads everything that earlier leaders have committed. */
  async load(signal: AbortSignal): Promise<Dispatcher> {
    const { topics, clock } = this.#deps;
    await topics.readBarrier(signal);
    const stored = await this.#read(signal);
    const dispatcher = new Dispatcher(this.#deps.laneLimits);
    const steps = dispatcher.restore(stored);
    for (;;) {
      signal.throwIfAborted();
      dispatcher.begin({ nowMs: clock.monotonic(), wallMs: clock.now(), offset: this.next });
      if (steps.next().done === true) return dispatcher;
      await nextTurn(this.#deps);
    }
  }

  /** Commits a record together with other batches. After a failure, load the state again. */
  async append(record: Uint8Array, attached: readonly TargetedBatch[]): Promise<void> {
    const { topics, clock } = this.#deps;
    // If the topic was deleted, a new one must not continue with a part of the state.
    const to = { topic: CONSUMERS_TOPIC, partition: 0, create: !this.exists };
    const batch = encodeBatch([{ value: record }], { nowMs: Math.floor(clock.now()) });
    await topics.appendAll([{ to, batch, expectedOffset: this.next }, ...attached], {});
    this.exists = true;
    this.next += 1;
    this.grownBytes += batch.length;
  }

  async #read(signal: AbortSignal): Promise<StoredGroups> {
    const stored: StoredGroups = new Map();
    const log = this.#deps.topics.partition({ topic: CONSUMERS_TOPIC, partition: 0 });
    // A user's topic with this name has no state. The ports refuse workers while it exists.
    if (log === undefined || !isInternalName(CONSUMERS_TOPIC, this.#deps.topics)) return stored;
    this.exists = true;
    this.next = log.lowestOffset;
    while (this.next < log.highWatermark) {
      for (const batch of await log.read(this.next, limits.chunkBytesMax, signal)) {
        for (const { offset, value } of decodeBatch(batch)) {
          if (offset >= this.next) replay(stored, value ?? new Uint8Array(0), offset);
        }
        this.next = batchEndOffset(batch);
        this.grownBytes += batch.length;
      }
      // Records in memory are read without a turn of the event loop.
      await nextTurn(this.#deps);
      signal.throwIfAborted();
    }
    return stored;
  }
}
