/**
 * One pass over the log for all partitions that are being read.
 *
 * Services often write small batches to many partitions, so each entry has batches of dozens. Reading such a partition
 * through its index would load and verify the same entries again for each of them. Instead, the first reader loads a
 * *window*, an aligned range of the segment, and keeps the batches of every partition that is likely to be read there.
 * The other readers find theirs in memory. They need not know each other, so this serves all protocols, and the members
 * of a group on separate connections.
 *
 * ## Invariants
 *
 * - **Readers stay together.** A read that finds batches in memory returns those, and loads nothing. So a reader that is
 *   behind catches up with the first one, which waits only for the disk, and never for a slow or paused reader.
 * - **Memory has only what the file has.** A window is dropped when its segment is truncated or replaced. Erasures and
 *   aborts are applied to the result of a read, as they are for batches from the disk.
 * - **Nothing depends on a window.** A batch that is not found here is searched through the index, which reports errors.
 */
import { firstIndexWhere, freeBuffer, heldEntries, Semaphore } from "#base";
import { memoryPlan } from "#memory";
import type { IoFlow } from "#threads";
import type { PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import type { Indexes, IndexRow } from "../segment/indexes.ts";
import type { PartRow } from "../segment/parts-index.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { Segment } from "../segment/segment.ts";
import { PartitionMap } from "../topics/partition-map.ts";
import { BatchPlaces } from "./batch-places.ts";
import { BatchRun } from "./batch-run.ts";
import type { FoundBatches, PartitionShape } from "./found-batches.ts";
import { clientFlow } from "./reader.ts";
import type { ScanPorts } from "./scan-jobs.ts";
import { runScan, wholePartition } from "./window-scan.ts";
import type { ScannedWindow, WantedPartition, WindowToScan } from "./window-scan.ts";

/** An estimate of the heap that a run uses. */
const RUN_MEMORY_BYTES = 300;

interface Window {
  readonly segment: Segment;
  readonly generation: number;
  /** The window begins at the first index row at or after `number * windowBytes`. */
  readonly number: number;
  /**
   * The segment's size when the window was created. It shows whether the last window of the active segment has grown.
   */
  readonly segmentBytes: number;
  readonly runs: PartitionMap<BatchRun>;
  /** The partitions for which a load has found nothing. */
  readonly missingPartitions: PartitionMap<true>;
  /** The window's memory. It can be freed at any time, because readers get copies. */
  readonly buffers: ArrayBufferLike[];
  /** Whether the window has a run for every partition, or cannot be loaded. */
  isComplete: boolean;
  loading: Promise<void> | undefined;
  memoryBytes: number;
  readonly usage: Usage;
  usedInSweep: number;
}

/** Tracks whether loading a window has paid off. Readers keep this object after the window is dropped. */
interface Usage {
  /** The number of batches that readers must still take from the window before it is cheaper than the index. */
  batchesUntilBreakEven: number;
}

/** A partition that was read recently. */
interface Demand extends PartitionId {
  /** The first index of the segment in which the partition was last read. */
  segmentIndex: number;
  nextOffset: number;
  recordBytes: number;
  /** The number of the partition's reads that had to load a window. */
  loads: number;
  /** The usage of the window that last served the partition. */
  usage: Usage | undefined;
  usedInSweep: number;
}

/**
 * The partitions that a load caches besides the reader's own: all that are being read (`demanded`), these plus the
 * reader's whole topic (`topic`), or only the listed partitions.
 */
type PartitionsToKeep = "demanded" | "topic" | readonly PartitionId[];

export class SharedWindows {
  readonly ports: ScanPorts;
  readonly #segments: SegmentList;
  /** Least recently used first. */
  readonly #windows = new Set<Window>();
  readonly #runs = new PartitionMap<Map<BatchRun, Window>>();
  readonly #demands = new PartitionMap<Demand>();
  readonly #places: BatchPlaces;
  readonly #loads = new Semaphore(limits.windowLoadsMax);
  #cachedBytes = 0;
  #sweep = 0;
  #cancelSweep: (() => void) | undefined;
  #isClosed = false;

  constructor(segments: SegmentList, ports: ScanPorts) {
    this.#segments = segments;
    this.ports = ports;
    this.#places = new BatchPlaces(ports);
  }

  /** Adds the next batches of a partition that are in memory. Returns whether there were any. */
  takeCached(id: PartitionId, found: FoundBatches): boolean {
    let last: Window | undefined;
    const firstOffset = found.next;
    while (found.wantsMore) {
      const cached = this.#runWith(id, found.next);
      if (cached === undefined) break;
      const [run, window] = cached;
      window.usage.batchesUntilBreakEven -= run.addTo(found);
      this.#use(window);
      last = window;
    }
    if (last !== undefined && !found.isProbe && found.companions === undefined) {
      this.#noteDemand(id, found, last.segment).usage = last.usage;
    }
    return found.next > firstOffset;
  }

  /** Adds the next batches if their file positions were kept from an evicted window. Returns undefined otherwise. */
  readPlaces(id: PartitionId, found: FoundBatches, segment: Segment): Promise<void> | undefined {
    if (found.shape === undefined) return undefined;
    return this.#places.read(id, found)?.then(() => this.expect(id, found, segment));
  }

  /** Registers a reader that uses no window now, so that windows loaded ahead of it cache its batches. */
  expect(id: PartitionId, found: FoundBatches, segment: Segment): void {
    if (found.shape !== undefined && !found.isProbe && found.companions === undefined) {
      this.#noteDemand(id, found, segment);
    }
  }

  /** Whether the reader would share its windows with no other reader, and has enough rows for `scanRows`. */
  isWorthScanningRows(
    id: PartitionId,
    found: FoundBatches,
    segment: Segment,
    rows: readonly PartRow[],
  ): boolean {
    if (found.isProbe || rows.length < limits.rowScanRowsMin) return false;
    if (interleavingOf(rows, found.shape) === undefined) return false;
    if (!this.isWorthLoading(id, found, rows)) return true;
    if (found.companions !== undefined) return found.companions.length === 0;
    const demand = this.#noteDemand(id, found, segment);
    // The first read loads a window, because other readers may start soon.
    return demand.loads > 0 && this.#isAlone(demand, segment);
  }

  /** Whether windows are cheaper than the index. `rows` are the partition's next index rows in a local segment. */
  isWorthLoading(id: PartitionId, found: FoundBatches, rows: readonly PartRow[]): boolean {
    const spacing = found.isProbe ? undefined : interleavingOf(rows, found.shape);
    if (spacing === undefined) return false;
    const { companions } = found;
    if (companions !== undefined) {
      // If the range needs more than `windowsMax` windows, the first are evicted before the companions read them.
      const isKept = bytesLeftIn(rows, found) <= limits.windowsMax * limits.windowBytes;
      return isKept && spacing <= (1 + companions.length) * limits.windowBytesPerBatchMax;
    }
    const usage = this.#demands.get(id)?.usage;
    if (usage !== undefined) return usage.batchesUntilBreakEven <= 0;
    // A first read cannot know about other readers yet, so assume that there will be some.
    const readers = Math.max(limits.windowReadersExpected, found.shape?.partitionCount ?? 0);
    return spacing <= readers * limits.windowBytesPerBatchMax;
  }

  /** Loads the window that contains `position` and the windows after it, and adds their batches to `found`. */
  async load(
    id: PartitionId,
    found: FoundBatches,
    first: Segment,
    position: number,
  ): Promise<void> {
    // The first loads cache the whole topic, because the members of a group, and the partitions of one client, start
    // reading at slightly different times.
    const kept =
      found.companions ??
      (++this.#noteDemand(id, found, first).loads <= limits.windowWholeTopicReadsMax
        ? "topic"
        : "demanded");
    let scannedBytes = 0;
    let loadedBytes = 0;
    let count = 0;
    for (const [segment, number] of this.#placesFrom(
      first,
      Math.floor(position / limits.windowBytes),
    )) {
      const window = await this.#windowFor(id, segment, number, kept);
      // Continue if only the first window had nothing, because an index row's batches can lie in the next window.
      if (!this.takeCached(id, found) && count > 0) return;
      loadedBytes += window.memoryBytes;
      // Limit how much one read loads, so that the batches of other readers are not evicted before they are read.
      if (!found.wantsMore || (loadedBytes >= limits.windowBytes && found.batches.length > 0)) {
        return;
      }
      if (++count === limits.windowsPerReadMax) return;
      scannedBytes += Math.min(limits.windowBytes, segment.sizeBytes);
      if (
        kept === "topic" &&
        scannedBytes >= memoryPlan().windowCacheBytes * limits.windowFirstReadFraction
      ) {
        return;
      }
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelSweep?.();
    this.#dropUnusedBefore(Infinity);
  }

  /**
   * Yields the segment and number of each window from the given one, up to a cold or sorted segment or the log's end.
   */
  *#placesFrom(first: Segment, firstNumber: number): Generator<readonly [Segment, number], void> {
    let segment: Segment | undefined = first;
    for (let number = firstNumber; segment?.isCold === false && !segment.isSorted;) {
      yield [segment, number];
      if (++number * limits.windowBytes < segment.sizeBytes) continue;
      segment = this.#segments.after(segment);
      number = 0;
    }
  }

  /** Whether no other partition of the topic is being read, and none of another topic in or beside this segment. */
  #isAlone(own: Demand, segment: Segment): boolean {
    for (const other of this.#demands) {
      if (other === own) continue;
      const there = this.#segments.forIndex(other.segmentIndex);
      const isBeside =
        there === segment ||
        there === this.#segments.after(segment) ||
        (there !== undefined && this.#segments.after(there) === segment);
      if (isBeside || other.topicId === own.topicId) return false;
    }
    return true;
  }

  #runWith(id: PartitionId, offset: number): readonly [BatchRun, Window] | undefined {
    const cached = this.#runs.get(id);
    for (const run of cached?.keys() ?? []) {
      if (offset < run.from || offset >= run.to) continue;
      const window = cached?.get(run) as Window;
      if (this.#isCurrent(window)) return [run, window];
      this.#drop(window);
    }
    return undefined;
  }

  #isCurrent({ segment, generation }: Window): boolean {
    return !this.#isClosed && segment.generation === generation;
  }

  /** Returns a window after loading as much of the partition's run as is readable. */
  async #windowFor(
    id: PartitionId,
    segment: Segment,
    number: number,
    kept: PartitionsToKeep,
  ): Promise<Window> {
    const known = this.#find(segment, number);
    const window = known ?? newWindow(segment, number);
    // Wait for loads by other readers, which report their own errors. The loop is short, because each further load
    // caches a whole topic or all topics.
    while (window.loading !== undefined) await window.loading.catch(() => undefined);
    if (
      window.isComplete ||
      (window.runs.get(id) ?? window.missingPartitions.get(id)) !== undefined
    ) {
      return window;
    }
    // A second load of a window shows that its readers were not predicted. It caches the reader's whole topic, or all
    // topics if the window has nothing of that topic yet.
    const isSecond = known !== undefined && typeof kept === "string";
    const keepsAll = isSecond && !window.runs.hasTopic(id.topicId);
    const flow = clientFlow(id, limits.windowBytes);
    const scan = (): Promise<void> =>
      this.#scan(
        window,
        flow,
        keepsAll ? undefined : this.#partitionsToKeep(id, isSecond ? "topic" : kept),
      );
    this.#use(window);
    window.loading = this.#loads.run(() => segment.reading(scan), flow.name);
    try {
      await window.loading;
      window.isComplete ||= keepsAll;
      // The window has no batch of this partition, or damage or the deadline has ended the scan before it.
      if (window.runs.get(id) === undefined) window.missingPartitions.set(id, true);
    } finally {
      window.loading = undefined;
    }
    return window;
  }

  #find(segment: Segment, number: number): Window | undefined {
    for (const window of this.#windows) {
      if (window.segment !== segment || window.number !== number) continue;
      const isLast = (number + 1) * limits.windowBytes >= window.segmentBytes;
      const hasGrown = isLast && segment.sizeBytes > window.segmentBytes;
      if (this.#isCurrent(window) && (!hasGrown || window.loading !== undefined)) return window;
      this.#drop(window);
    }
    return undefined;
  }

  /** The partitions that will probably be read soon in the same range of the log as the partition `id`. */
  #partitionsToKeep(id: PartitionId, kept: PartitionsToKeep): WindowToScan["wanted"] {
    if (typeof kept !== "string") {
      return { partitions: [id, ...kept].map(wholePartition), wholeTopicId: undefined };
    }
    const { topicId } = id;
    const partitions = [...this.#demands].map((demand): WantedPartition => {
      const near =
        demand.topicId === topicId ? Infinity : limits.windowNearBytes / demand.recordBytes;
      return {
        topicId: demand.topicId,
        partition: demand.partition,
        offsetMin: demand.topicId === topicId ? 0 : demand.nextOffset,
        offsetMax: demand.nextOffset + near,
      };
    });
    return { partitions, wholeTopicId: kept === "topic" ? topicId : undefined };
  }

  async #scan(window: Window, flow: IoFlow, wanted: WindowToScan["wanted"]): Promise<void> {
    const { segment, number, segmentBytes } = window;
    if (!this.#isCurrent(window)) return;
    const { offsets } = await segment.indexes();
    this.#segments.markIndexesUsed(segment);
    const startOf = (n: number): number =>
      Math.min(segmentBytes, windowStart(offsets, n)?.position ?? Infinity);
    const position = startOf(number);
    const bytes = startOf(number + 1) - position;
    // Do not load an oversized window. It ends with a large entry, which a read through the index can skip.
    if (bytes > limits.windowBytesMax || bytes === 0) {
      window.isComplete = true;
      return;
    }
    window.usage.batchesUntilBreakEven += Math.floor(bytes / limits.windowBytesPerBatchMax);
    const range = { position, endPosition: position + bytes, wanted };
    heldEntries.bytes += 2 * bytes;
    try {
      const scanned = await segment.withFile((file) => runScan(this.ports, file, range), flow);
      if (!this.#isClosed) this.#keep(window, scanned);
    } finally {
      heldEntries.bytes -= 2 * bytes;
      this.#planSweep();
    }
  }

  #keep(window: Window, scanned: ScannedWindow): void {
    this.#use(window);
    const { bytes, batches, runs } = scanned;
    window.buffers.push(bytes.buffer);
    this.#count(
      window,
      bytes.buffer.byteLength + batches.byteLength + runs.length * RUN_MEMORY_BYTES,
    );
    for (const each of runs) {
      if (window.runs.get(each) !== undefined) continue;
      const run = new BatchRun(each, scanned);
      window.runs.set(run, run);
      const cached = this.#runs.get(run) ?? new Map<BatchRun, Window>();
      this.#runs.set(run, cached.set(run, window));
    }
    for (const oldest of this.#windows) {
      const isFull =
        this.#cachedBytes > memoryPlan().windowCacheBytes || this.#windows.size > limits.windowsMax;
      if (!isFull || oldest === window) return;
      if (oldest.loading !== undefined) continue;
      for (const run of oldest.runs) {
        const isAwaited = (this.#demands.get(run)?.nextOffset ?? Infinity) < run.to;
        if (isAwaited) this.#places.keep(oldest.segment, oldest.generation, run);
      }
      this.#drop(oldest);
    }
  }

  #drop(window: Window): void {
    this.#windows.delete(window);
    for (const run of window.runs) {
      const cached = this.#runs.get(run) as Map<BatchRun, Window>;
      cached.delete(run);
      if (cached.size === 0) this.#runs.delete(run);
    }
    window.runs.clear();
    // Free explicitly, because every 64 MB of dead buffers in V8's old generation cause a full garbage collection.
    for (const buffer of window.buffers.splice(0)) freeBuffer(buffer);
    this.#count(window, -window.memoryBytes);
  }

  #count(window: Window, bytes: number): void {
    window.memoryBytes += bytes;
    this.#cachedBytes += bytes;
    heldEntries.bytes += bytes;
  }

  #use(window: Window): void {
    this.#windows.delete(window);
    this.#windows.add(window);
    window.usedInSweep = this.#sweep;
  }

  #noteDemand(
    id: PartitionId,
    { next: nextOffset, shape }: FoundBatches,
    segment: Segment,
  ): Demand {
    const { topicId, partition } = id;
    const demand = this.#demands.get(id) ?? {
      topicId,
      partition,
      segmentIndex: 0,
      nextOffset,
      recordBytes: 0,
      loads: 0,
      usage: undefined,
      usedInSweep: 0,
    };
    demand.segmentIndex = segment.firstIndex;
    demand.nextOffset = nextOffset;
    demand.recordBytes = shape?.recordBytes ?? 0;
    demand.usedInSweep = this.#sweep;
    this.#demands.set(id, demand);
    this.#planSweep();
    return demand;
  }

  #planSweep(): void {
    if (this.#isClosed) return;
    this.#cancelSweep ??= this.ports.clock.after(limits.windowIdleMs, () => {
      this.#cancelSweep = undefined;
      this.#dropUnusedBefore(this.#sweep++);
      if (this.#windows.size + this.#demands.size > 0) this.#planSweep();
    });
  }

  #dropUnusedBefore(sweep: number): void {
    for (const window of this.#windows) {
      const isKept = window.loading !== undefined && !this.#isClosed;
      if (window.usedInSweep < sweep && !isKept) this.#drop(window);
    }
    for (const demand of this.#demands) {
      if (demand.usedInSweep >= sweep) continue;
      this.#demands.delete(demand);
      this.#places.forget(demand);
    }
  }
}

/** The row at which a window begins; undefined after the last row. */
function windowStart(offsets: Indexes["offsets"], number: number): IndexRow | undefined {
  const isLater = (at: number): boolean =>
    (offsets.row(at) as IndexRow).position >= number * limits.windowBytes;
  return offsets.row(firstIndexWhere(offsets.rows, isLater));
}

function newWindow(segment: Segment, number: number): Window {
  return {
    segment,
    generation: segment.generation,
    number,
    segmentBytes: segment.sizeBytes,
    runs: new PartitionMap(),
    missingPartitions: new PartitionMap(),
    buffers: [],
    isComplete: false,
    loading: undefined,
    memoryBytes: 0,
    usage: { batchesUntilBreakEven: 0 },
    usedInSweep: 0,
  };
}

/** Estimates how many bytes of the log the partition's unread records span. Requires at least two rows. */
function bytesLeftIn(rows: readonly PartRow[], { next, limitOffset }: FoundBatches): number {
  const first = rows[0] as PartRow;
  const last = rows.at(-1) as PartRow;
  return ((limitOffset - next) * (last.position - first.position)) / (last.offset - first.offset);
}

/**
 * The average distance between a partition's index rows, in bytes. Returns undefined unless the partition has small
 * batches interleaved with those of other partitions. Large batches, and a partition that fills the log by itself, are
 * best read through the index.
 */
export function interleavingOf(
  rows: readonly PartRow[],
  shape: PartitionShape | undefined,
): number | undefined {
  const first = rows[0];
  const last = rows.at(-1);
  if (shape === undefined || first === undefined || last === undefined || first === last) {
    return undefined;
  }
  const spacing = (last.position - first.position) / (rows.length - 1);
  const ownBytes = (shape.recordBytes * (last.offset - first.offset)) / (rows.length - 1);
  return ownBytes <= limits.windowBatchBytesMax && 2 * ownBytes <= spacing ? spacing : undefined;
}
