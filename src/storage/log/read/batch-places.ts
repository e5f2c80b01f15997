/**
 * Lets a lagging reader benefit from a scan that another reader has made (see `shared-windows.ts`).
 *
 * If a window is evicted before the lagging reader reaches it, the file positions (*places*) of that reader's batches
 * are kept. The positions need at most a tenth as much memory as the batches. The reader then loads just those batches,
 * which the scan has brought into the page cache, instead of scanning the window again.
 */
import { BATCH_CRC_START, BATCH_MAGIC, crc32c, freeBuffer, heldEntries } from "#base";
import { batchEndOffset, type Job } from "#base";
import { memoryPlan } from "#memory";
import { isDiskError } from "../disk/disk-errors.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import { clientFlow } from "../segment/flows.ts";
import type { Segment } from "../segment/segment.ts";
import { PartitionMap } from "../topics/partition-map.ts";
import { BatchRun } from "./batch-run.ts";
import type { FoundBatches } from "./found-batches.ts";
import { type FileInput, readableOf, runOnFile, type ScanPorts } from "./scan-jobs.ts";
import { BATCH_FIELD, BATCH_FIELDS, type ScannedWindow } from "./window-scan.ts";

/** `BatchPlaces` loads batches in a worker thread if there are at least this many, and otherwise on the event loop. */
const placesThreadRowsMin = 16;

/** The estimated heap overhead of one `Places` object, excluding its `rows` array. */
const PLACES_MEMORY_BYTES = 300;

/** The file positions of consecutive plain batches (see `isPlainBatch`) of one partition. */
interface Places extends PartitionId {
  readonly segment: Segment;
  readonly generation: number;
  readonly from: number;
  readonly to: number;
  /** The metadata of the batches: `BATCH_FIELDS` numbers per batch, laid out as in `BATCH_FIELD`. */
  readonly rows: Float64Array;
}

export class BatchPlaces {
  readonly #ports: ScanPorts;
  readonly #byPartition = new PartitionMap<Set<Places>>();
  #memoryBytes = 0;

  constructor(ports: ScanPorts) {
    this.#ports = ports;
  }

  /**
   * Stores the file positions of the batches in `run`. At the memory limit, it discards the new positions instead of
   * evicting older ones, because readers will need the older ones first.
   */
  keep(segment: Segment, generation: number, run: BatchRun): void {
    const { topicId, partition, from, to, isPlain } = run;
    if (!isPlain || this.#memoryBytes >= memoryPlan().windowPlacesBytes) return;
    const places = { topicId, partition, segment, generation, from, to, rows: run.copyRows() };
    this.#byPartition.set(run, (this.#byPartition.get(run) ?? new Set<Places>()).add(places));
    this.#count(memoryOf(places));
  }

  /** Call this when a partition has no reader any more. */
  forget(id: PartitionId): void {
    for (const places of this.#byPartition.get(id) ?? []) this.#drop(places);
  }

  /** Adds the next batches to `found` if their file positions are known. Returns undefined otherwise. */
  read(id: PartitionId, found: FoundBatches): Promise<void> | undefined {
    const chain = this.#chainFrom(id, found);
    return chain.length === 0 ? undefined : this.#read(chain, found);
  }

  /**
   * Returns the saved file positions of the reader's next batches. The result covers consecutive offsets from `next`
   * on, all in one segment. Also discards positions that are no longer useful, because their batches have already been
   * read or their segment has changed.
   */
  #chainFrom(id: PartitionId, { next }: FoundBatches): Places[] {
    const own = [...(this.#byPartition.get(id) ?? [])].sort((a, b) => a.from - b.from);
    const chain: Places[] = [];
    let offset = next;
    let rows = 0;
    for (const places of own) {
      const { segment, generation, from, to } = places;
      if (to <= next || segment.generation !== generation) {
        this.#drop(places);
      } else if (from <= offset && offset < to && segment === (chain[0] ?? places).segment) {
        chain.push(places);
        offset = to;
        rows += places.rows.length / BATCH_FIELDS;
        if (rows >= limits.rowScanRowsMax) break;
      }
    }
    return chain;
  }

  async #read(chain: readonly Places[], found: FoundBatches): Promise<void> {
    const first = chain[0] as Places;
    const { segment, generation } = first;
    const rows = wantedRows(chain, found);
    const rowCount = rows.length / BATCH_FIELDS;
    const scanned = await segment.withFile(
      (file) => runOnFile(this.#ports, loadPlaces, file, { rows }, rowCount >= placesThreadRowsMin),
      clientFlow(first, found.expectedBytes),
    );
    const loadedCount = scanned.batches.length / BATCH_FIELDS;
    const run = { ...first, firstRow: 0, rowCount: loadedCount, isPlain: true };
    if (loadedCount > 0 && segment.generation === generation) {
      new BatchRun(run, scanned).addTo(found);
    }
    freeBuffer(scanned.bytes.buffer);
    // The load stops early if the batches are no longer in the page cache, or are damaged. If it got at most half of
    // them, discard the positions, so that the reader falls back to loading a window. That is cheaper for uncached
    // data, and damage is then reported by the normal read path.
    if (2 * loadedCount <= rowCount) for (const places of chain) this.#drop(places);
  }

  #drop(places: Places): void {
    const own = this.#byPartition.get(places);
    if (own?.delete(places) !== true) return;
    if (own.size === 0) this.#byPartition.delete(places);
    this.#count(-memoryOf(places));
  }

  #count(bytes: number): void {
    this.#memoryBytes += bytes;
    heldEntries.bytes += bytes;
  }
}

function memoryOf({ rows }: Places): number {
  return rows.byteLength + PLACES_MEMORY_BYTES;
}

/** Returns the metadata of the next batches, as many as the read has capacity for, but at least one. */
function wantedRows(
  chain: readonly Places[],
  { next, remainingBytes }: FoundBatches,
): Float64Array {
  const wanted = new Float64Array(chain.reduce((sum, { rows }) => sum + rows.length, 0));
  let end = 0;
  let bytes = 0;
  let offset = next;
  for (const { rows } of chain) {
    for (
      let at = 0;
      at < rows.length && (end === 0 || bytes < remainingBytes);
      at += BATCH_FIELDS
    ) {
      const endOffset = rows[at + BATCH_FIELD.endOffset] as number;
      if (endOffset <= offset) continue;
      for (let field = 0; field < BATCH_FIELDS; field++) wanted[end++] = rows[at + field] as number;
      bytes += rows[at + BATCH_FIELD.length] as number;
      offset = endOffset;
    }
  }
  return wanted.subarray(0, end);
}

/** Loads batches one by one. Stops at the first batch that has changed since the scan, or when the disk is too slow. */
export const loadPlaces: Job<FileInput & { readonly rows: Float64Array }, ScannedWindow> = {
  name: "log.load-places",
  async run({ file, rows }) {
    const readable = readableOf(file, true);
    let totalBytes = 0;
    for (let at = BATCH_FIELD.length; at < rows.length; at += BATCH_FIELDS) {
      totalBytes += rows[at] as number;
    }
    const bytes = Buffer.allocUnsafeSlow(totalBytes);
    let at = 0;
    try {
      for (let position = 0; at < rows.length; at += BATCH_FIELDS) {
        const batch = bytes.subarray(
          position,
          position + (rows[at + BATCH_FIELD.length] as number),
        );
        const count = await readable.read(batch, rows[at + BATCH_FIELD.filePosition] as number);
        if (count < batch.length || !isUnchanged(batch, rows, at)) break;
        rows[at + BATCH_FIELD.position] = position;
        position += count;
      }
    } catch (error) {
      if (!isDiskError(error)) throw error;
    }
    return { bytes, runs: [], batches: rows.subarray(0, at) };
  },
};

/**
 * Whether a reloaded batch is still the one that the scan verified. The batch's CRC does not cover the first header
 * fields, so these are compared with the metadata that the scan saved in `rows`.
 */
function isUnchanged(batch: Buffer, rows: Float64Array, at: number): boolean {
  return (
    batchEndOffset(batch) === rows[at + BATCH_FIELD.endOffset] &&
    batch.readInt32BE(8) === batch.length - 12 &&
    batch.readInt32BE(12) === rows[at + BATCH_FIELD.leaderEpoch] &&
    batch[16] === BATCH_MAGIC &&
    batch.readUInt32BE(17) === crc32c(batch, BATCH_CRC_START) >>> 0
  );
}
