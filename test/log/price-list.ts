/** A compacted topic in a log, for the tests of cleanup and of the archive. Rounds are made by hand. */
import assert from "node:assert/strict";
import type { FaultDisk } from "../../sim/disk/index.ts";
import { encodeBatch, ENTRY_TYPE } from "../../src/base/index.ts";
import type { EntryType, TopicSettings } from "../../src/base/index.ts";
import { openBatch } from "../../src/storage/compression/index.ts";
import {
  encodeLogStart,
  encodeParts,
  encodeRemovals,
  encodeTopicChange,
} from "../../src/storage/log/index.ts";
import type { Log, Partition, PartitionId, Removal } from "../../src/storage/log/index.ts";
import { compactByHand } from "./rounds.ts";
import type { RoundOptions } from "./rounds.ts";
import { DIRECTORY } from "./workload.ts";

export const COMPACT: TopicSettings = { "cleanup.policy": "compact", "compaction.enabled": "true" };

/** Not partition 0, which a copy has, so that no code can confuse the two. */
export const PRICES: PartitionId = { topicId: 2, partition: 1 };

export function priceAt(offset: number): string {
  return `price ${offset};`.padEnd(300, ".");
}

export class PriceList {
  readonly log: Log;
  /** The time of the last entry. Each one adds a millisecond. */
  nowMs = 1_700_000_000_000;

  constructor(log: Log) {
    this.log = log;
  }

  static async create(log: Log, settings: TopicSettings = COMPACT): Promise<PriceList> {
    const list = new PriceList(log);
    await list.put(ENTRY_TYPE.featureLevel, Uint8Array.of(3, 0, 0, 0));
    await list.createTopic("prices", settings);
    return list;
  }

  get partition(): Partition {
    return this.log.committedTopics.table.partition(PRICES) ?? assert.fail("no prices");
  }

  readonly putUncommitted = async (type: EntryType, payload: Uint8Array): Promise<void> => {
    const { log } = this;
    const place = { index: log.lastIndex + 1, baseOffset: log.nextOffset };
    log.append({ ...place, term: 1, type, appendedAt: ++this.nowMs, recordCount: 0, payload });
    await log.sync();
  };

  readonly put = async (type: EntryType, payload: Uint8Array): Promise<void> => {
    await this.putUncommitted(type, payload);
    this.log.setCommitIndex(this.log.lastIndex);
  };

  async createTopic(name: string, settings: TopicSettings = {}): Promise<PartitionId> {
    const change = encodeTopicChange({ kind: "create", name, partitions: 2, settings });
    await this.put(ENTRY_TYPE.topic, change);
    return { topicId: this.log.lastIndex, partition: 0 };
  }

  setSettings(settings: TopicSettings): Promise<void> {
    const change = { kind: "change", topicId: PRICES.topicId, partitions: 2, settings } as const;
    return this.put(ENTRY_TYPE.topic, encodeTopicChange(change));
  }

  deleteTopic({ topicId }: PartitionId = PRICES): Promise<void> {
    return this.put(ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId }));
  }

  /** One batch for each letter of `keys`. Only the values in `PRICES` are those of `priceAt`. */
  async write(keys: string, to: PartitionId = PRICES): Promise<void> {
    for (const key of keys) {
      const baseOffset = this.log.topics.partition(to)?.nextOffset ?? assert.fail("no partition");
      const value = to === PRICES ? priceAt(baseOffset) : "other".padEnd(300, ".");
      const record = { key: Buffer.from(key), value: Buffer.from(value) };
      const batch = encodeBatch([record], { nowMs: 1, baseOffset, leaderEpoch: 1 });
      await this.put(ENTRY_TYPE.topicRecords, encodeParts([{ ...to, batch }]));
    }
  }

  /** Each record gets a batch of its own in the copy, unless the options say otherwise. */
  round(options: RoundOptions = {}): Promise<void> {
    return compactByHand(this.log, this.put, PRICES, options);
  }

  erase(offset: number): Promise<void> {
    const erasure = { ...PRICES, from: offset, to: offset + 1 };
    return this.put(ENTRY_TYPE.removal, encodeRemovals([], [erasure]));
  }

  async remove(removals: readonly Removal[]): Promise<void> {
    if (removals.length > 0) await this.put(ENTRY_TYPE.removal, encodeRemovals(removals));
  }

  /** Begins a new segment, by a record of another topic that is deleted afterwards. */
  async endSegment(): Promise<void> {
    const filler = await this.createTopic("filler");
    for (
      const { segmentCount } = this.log.entries;
      this.log.entries.segmentCount === segmentCount;
    ) {
      await this.write("x", filler);
    }
    await this.deleteTopic(filler);
  }

  /** Moves the log start and deletes segments, as passes of retention do, until nothing changes. */
  async trim(): Promise<void> {
    const { log } = this;
    for (let idle = 0; idle < 3; idle++) {
      await log.retention.topics.findFirstNeededIndex();
      const start = log.retention.planLogStart(this.nowMs);
      if (start === undefined) continue;
      await this.put(ENTRY_TYPE.logStart, encodeLogStart(start, log.control.featureLevel));
      await log.retention.startAt(start);
      idle = 0;
    }
    for (let count = Infinity; log.entries.segmentCount < count;) {
      count = log.entries.segmentCount;
      await log.retention.startAt(log.control.logStart);
    }
  }

  /** Key and offset of each record, like `a7`; `-7` for an erased one. Checks the values. */
  async read(): Promise<string[]> {
    const { lowestOffset, nextOffset: limitOffset } = this.partition;
    const records = this.log.records.partition(this.partition);
    const found: string[] = [];
    for (let next = lowestOffset; next < limitOffset;) {
      const batches = await records.readFound(next, { maxBytes: 4_000, limitOffset });
      assert.ok(batches.length > 0, `offset ${next} is returned`);
      for (const { batch, to } of batches) {
        for (const cursor = await openBatch(batch); cursor.next();) {
          const { offset, key, value } = cursor.record();
          if (offset < next) continue;
          assert.equal(value && Buffer.from(value).toString(), key && priceAt(offset));
          found.push(`${key === null ? "-" : Buffer.from(key).toString()}${offset}`);
        }
        next = to;
      }
    }
    return found;
  }
}

/** The segments that have a text, once for each time. */
export function segmentsWith({ medium }: FaultDisk, text: string): string[] {
  const files = medium.names(DIRECTORY).filter((name) => name.endsWith(".log"));
  return files.toSorted().flatMap((name) => {
    const path = `${DIRECTORY}/${name}`;
    const [, ...found] = Buffer.from(medium.bytes(path)).toString("latin1").split(text);
    return found.map(() => path);
  });
}
