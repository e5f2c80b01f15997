/**
 * Looks up record keys for display in a group's description. A lane (a group's unfinished records of one key) stores
 * only the key's hash, so the key itself must be read from the lane's first record.
 */
import { Deferred, Shares } from "#base";
import type { Sharer } from "#base";
import type { Found } from "#groups/consumers/core";
import { failureOf } from "#server/service";
import type { LanePosition, PartitionReader } from "#server/service";
import * as limits from "../limits.ts";
import type { Dependencies } from "../options.ts";
import { previewOf } from "../preview.ts";
import type { RecordCache } from "../record-cache.ts";

export class LaneKeys {
  readonly #deps: Dependencies;
  readonly #cache: RecordCache;
  readonly #openReads = new Shares(limits.laneKeyOpenReadsMax);

  constructor(deps: Dependencies, cache: RecordCache) {
    this.#deps = deps;
    this.#cache = cache;
  }

  /**
   * Returns the key of each lane, or null if its read fails or is too slow. Describing a group must still succeed then,
   * because operators need it most when the disk or the archive is failing.
   */
  async read(lanes: readonly LanePosition[], sender: Sharer): Promise<(string | null)[]> {
    const { topics, clock } = this.#deps;
    const timeout = new Deferred<void>();
    let readsLeft: number = limits.laneKeyReadsMax;
    const cancelTimer = clock.after(limits.laneKeysWaitMsMax, () => {
      readsLeft = 0;
      timeout.resolve();
    });
    const keys: (string | null)[] = [];
    try {
      for (const { topic, partition, offset } of lanes) {
        const log = topics.named(topic) && topics.partition({ topic, partition });
        if (log === undefined || offset < log.lowestOffset) {
          keys.push(null);
          continue;
        }
        if (readsLeft > 0 && this.#cache.peek(log, offset) === undefined) {
          readsLeft -= 1;
          await Promise.race([this.#load(log, offset, sender), timeout.promise]);
        }
        keys.push(keyIn(this.#cache.peek(log, offset)?.recordAt(offset)));
      }
      return keys;
    } finally {
      cancelTimer();
    }
  }

  async #load(log: PartitionReader, offset: number, sender: Sharer): Promise<void> {
    if (!this.#openReads.admits(sender, 1)) return;
    this.#openReads.add(sender, 1);
    await this.#cache.load(log, offset, limits.headReadBytes, sender).catch(failureOf);
    this.#openReads.add(sender, -1);
  }
}

function keyIn(found: Found | undefined): string | null {
  return found?.kind === "record" || found?.kind === "unfit" ? previewOf(found.record.key) : null;
}
