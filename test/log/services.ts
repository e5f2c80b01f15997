/** A log with the traffic of many services, and a simple model of what its readers must get. */
import assert from "node:assert/strict";
import type { FaultDisk } from "../../sim/disk/index.ts";
import { isSortedSegment, withRestoredFrames } from "../../sim/replica/sorted-chunks.ts";
import {
  asTransactional,
  decodeBatch,
  encodeBatch,
  ENTRY_TYPE,
  isGapBatch,
  ProglogError,
  splitBatches,
  withFetches,
} from "../../src/base/index.ts";
import { encodeParts, offsetsOf } from "../../src/storage/log/index.ts";
import type { LogOptions, PartitionId } from "../../src/storage/log/index.ts";
import { compactByHand } from "./rounds.ts";
import { newLog, rigOf } from "./sparse-rig.ts";
import type { Place, TransactionRig } from "./transaction-rig.ts";
import { DIRECTORY } from "./workload.ts";

export const PARTITIONS = 6;
const TOPICS = ["a", "b", "c"];
export const PLACES: readonly Place[] = TOPICS.flatMap((topic) =>
  Array.from({ length: PARTITIONS }, (_, partition): Place => `${topic}/${partition}`),
);

interface Modelled {
  readonly key: string;
  /** Null after its erasure. */
  value: string | null;
  /** `gone`: aborted, compacted, or a marker. */
  state: "visible" | "open" | "gone";
}

/** Writes entries that have one small batch for each of many partitions. */
export class Services {
  readonly model = new Map<Place, Modelled[]>(PLACES.map((place) => [place, []]));
  /** The values in a damaged entry. */
  readonly lost = new Set<string>();
  /** Reads as Kafka's port does. */
  joinsBatches = false;
  readonly rig: TransactionRig;
  readonly disk: FaultDisk;
  readonly #added = new Set<Place>();

  private constructor(rig: TransactionRig, disk: FaultDisk) {
    this.rig = rig;
    this.disk = disk;
  }

  static async start(options: Partial<LogOptions>, level?: number): Promise<Services> {
    const { disk, log } = await newLog(options);
    const rig = rigOf(log, level);
    for (const topic of TOPICS) rig.create(topic, PARTITIONS);
    await rig.commit();
    return new Services(rig, disk);
  }

  recordsOf(place: Place): Modelled[] {
    return this.model.get(place) ?? assert.fail();
  }

  append(places: readonly Place[], { isTransaction = false, bytes = 100 } = {}): void {
    const { rig } = this;
    for (const place of isTransaction ? places : []) {
      rig.add("writer", place);
      this.#added.add(place);
    }
    const parts = places.map((place) => {
      const { topicId, partition, nextOffset: baseOffset } = rig.at(place);
      const key = `key ${baseOffset % 7}`;
      const value = `<${place} ${baseOffset}>`.padEnd(bytes);
      this.recordsOf(place).push({ key, value, state: isTransaction ? "open" : "visible" });
      const stamp = isTransaction ? { ...rig.row("writer").producer, sequence: 0 } : undefined;
      const records = [{ key: Buffer.from(key), value: Buffer.from(value) }];
      const batch = encodeBatch(records, { nowMs: 1, stamp, baseOffset, leaderEpoch: 1 });
      if (isTransaction) asTransactional(batch);
      return { topicId, partition, batch };
    });
    if (parts.length > 0) rig.put(ENTRY_TYPE.topicRecords, encodeParts(parts));
  }

  end(result: "abort" | "commit"): void {
    if (this.#added.size > 0) this.rig.end("writer", result);
    for (const place of this.#added) {
      const records = this.recordsOf(place);
      for (const each of records) {
        if (each.state === "open") each.state = result === "commit" ? "visible" : "gone";
      }
      records.push({ key: "", value: "", state: "gone" });
    }
    this.#added.clear();
  }

  erase(place: Place, offset: number): void {
    const record = this.recordsOf(place)[offset];
    if (record?.state !== "visible" || offset < this.rig.at(place).lowestOffset) return;
    this.rig.erase(place, offset, offset + 1);
    record.value = null;
  }

  async compact(place: Place): Promise<void> {
    const { rig } = this;
    const { lowestOffset, stableOffset } = rig.at(place);
    if (stableOffset === lowestOffset) return;
    await compactByHand(rig.log, (type, payload) => rig.put(type, payload), rig.at(place));
    const range = this.recordsOf(place).slice(lowestOffset, stableOffset);
    const visible = range.filter(({ state, value }) => state === "visible" && value !== null);
    const latest = new Set(new Map(visible.map((each) => [each.key, each])).values());
    for (const each of range) if (!latest.has(each)) each.state = "gone";
  }

  /** The paths of the sorted segments. */
  get sortedFiles(): string[] {
    const { medium } = this.disk;
    const paths = medium.names(DIRECTORY).map((name) => `${DIRECTORY}/${name}`);
    return paths.filter((path) => path.endsWith(".log") && isSortedSegment(medium.bytes(path)));
  }

  /** Flips a bit in the entry of a record. */
  damage(place: Place, offset: number): boolean {
    const { medium } = this.disk;
    for (const name of medium.names(DIRECTORY).filter((each) => each.endsWith(".log"))) {
      const bytes = Buffer.from(medium.bytes(`${DIRECTORY}/${name}`));
      const at = bytes.indexOf(`<${place} ${offset}>`);
      if (at < 0) continue;
      // No entry is larger, and damage costs only its entry.
      const frames = Buffer.from(withRestoredFrames(bytes));
      const frameAt = frames.indexOf(`<${place} ${offset}>`);
      const near = frames.toString("latin1", Math.max(0, frameAt - 4_000), frameAt + 4_000);
      for (const [value] of near.matchAll(/<\S+ \d+>/g)) this.lost.add(value);
      medium.flipBit(`${DIRECTORY}/${name}`, 8 * at);
      return true;
    }
    return false;
  }

  /** Reads once, compares the result with the model, and returns the next offset. */
  async read(
    place: Place,
    from: number,
    maxBytes: number,
    companions?: readonly PartitionId[],
  ): Promise<number> {
    const reads = this.rig.reads(place);
    const offset = Math.max(from, reads.lowestOffset);
    if (offset >= reads.stableOffset) return offset;
    const records = this.recordsOf(place);
    const { joinsBatches } = this;
    const options = { maxBytes, limitOffset: reads.highWatermark, companions, joinsBatches };
    let batches: Uint8Array[];
    try {
      batches = (await withFetches(() => reads.readBatches(offset, options))).flatMap(splitBatches);
    } catch (error) {
      assert.ok(error instanceof ProglogError && error.code === "DATA_LOSS", error as Error);
      assert.ok(this.lost.has(`<${place} ${offset}>`), `${place} ${offset}: ${error.message}`);
      return offset + 1;
    }
    const end = offsetsOf(batches.at(-1) ?? assert.fail(`nothing at ${place} ${offset}`)).to;
    const found = batches
      .filter((batch) => !isGapBatch(batch))
      .flatMap((batch) => decodeBatch(batch))
      .filter((each) => each.offset >= offset)
      .map((each) => [each.offset, each.value && Buffer.from(each.value).toString()]);
    const expected = records
      .slice(offset, end)
      .flatMap(({ state, value }, at) => (state === "gone" ? [] : [[offset + at, value]]));
    assert.ok(end > offset && end <= reads.stableOffset);
    assert.deepEqual(found, expected, `${place} from ${offset}`);
    return end;
  }

  /** Reads partitions in turns until they end. */
  async readAll(
    places: readonly Place[],
    maxBytes: number,
    companions?: readonly PartitionId[],
  ): Promise<void> {
    const offsets = new Map(places.map((place) => [place, 0]));
    while (offsets.size > 0) {
      for (const [place, offset] of offsets) {
        const next = await this.read(place, offset, maxBytes, companions);
        if (next === offset) offsets.delete(place);
        else offsets.set(place, next);
      }
    }
  }

  /** The bytes that are read from segments during the work. */
  async bytesReadBy(work: () => Promise<unknown>): Promise<number> {
    let bytes = 0;
    this.disk.onCall = (call) => {
      if (call.kind === "read" && call.path.endsWith(".log")) bytes += call.bytes;
    };
    await work();
    this.disk.onCall = undefined;
    return bytes;
  }
}
