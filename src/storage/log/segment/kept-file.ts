/**
 * When a segment becomes cold (stored only in the archive), its live batches of internal topics stay on the local disk
 * in a `.kept` file. Consumer groups, schemas and delayed records thus work without the archive, and do not force the
 * whole segment to stay local.
 *
 * The file has one frame per batch, followed by the total size of the frames (u64). If it is damaged, reads use the
 * archive until it is rebuilt.
 */
import { concatBytes, getU64, isInternalTopic, putU64 } from "#base";
import type { Entry } from "#base";
import { BACKGROUND_FLOW, type IoFlow } from "#threads";
import { ignoreMissing, isDiskError } from "../disk/disk-errors.ts";
import type { Disk, DiskFile } from "../disk/disk.ts";
import type { FilePool } from "../disk/file-pool.ts";
import { FileWindow } from "../disk/file-window.ts";
import {
  BAD_FRAME,
  claimedFrameBytes,
  frameIsIntact,
  frameOf,
  readEntry,
} from "../format/entry.ts";
import type { OffsetRange } from "../format/erased-batch.ts";
import { offsetsOf, partsIn } from "../format/topic-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import { type PartRow, PartsIndex } from "./parts-index.ts";
import { Copy, type Partition, type TopicTable } from "../topics/topic-table.ts";

const TRAILER_BYTES = 8;

export function originOf(partition: Partition): Partition {
  return partition instanceof Copy ? partition.origin : partition;
}

export function isInternal(partition: Partition): boolean {
  return isInternalTopic(originOf(partition).topic);
}

interface Content {
  readonly sizeBytes: number;
  readonly index: PartsIndex;
  readonly partitions: readonly KeptPartition[];
}

interface KeptPartition extends PartitionId {
  /**
   * The offset after the partition's first batch in the file. Removals proceed from the oldest record, so that batch
   * becomes obsolete first.
   */
  readonly firstBatchEnd: number;
  /** The offset range of all the partition's batches in the file. */
  offsets: OffsetRange;
}

export class KeptFile {
  readonly #files: FilePool;
  readonly #path: string;
  /**
   * The file reflects all erasures up to this entry index. The index is kept only in memory, and is 0 after a restart.
   * The file is then rewritten if its offsets overlap any known erasure range, even one that was already applied.
   */
  readonly #erasedIndex: number;
  #content: Content | undefined;
  #loading: Promise<boolean> | undefined;
  #isChecked = false;

  constructor(files: FilePool, path: string, erasedIndex = 0) {
    this.#files = files;
    this.#path = path;
    this.#erasedIndex = erasedIndex;
  }

  get sizeBytes(): number {
    return this.#content?.sizeBytes ?? 0;
  }

  /** Checks and indexes the file once. Resolves with false if it is missing or damaged. */
  async load(flow?: IoFlow): Promise<boolean> {
    if (this.#isChecked) return true;
    return (this.#loading ??= this.#load(flow).finally(() => (this.#loading = undefined)));
  }

  /** Makes the next `load` verify the file again. Call this if a read did not find an expected batch. */
  checkAgain(): void {
    this.#isChecked = false;
  }

  has({ topicId, partition }: PartitionId): boolean {
    const partitions = this.#content?.partitions ?? [];
    return partitions.some((each) => each.topicId === topicId && each.partition === partition);
  }

  /**
   * Returns true if the file needs no rewrite: it has been verified, and none of its batches is removed or still
   * contains erased data.
   */
  isCurrent(table: TopicTable): boolean {
    if (!this.#isChecked || this.#content === undefined) return false;
    return this.#content.partitions.every((kept) => {
      const partition = table.partition(kept);
      if (partition === undefined || kept.firstBatchEnd <= partition.ownLowestOffset) return false;
      return table.erasures.lastIndexIn(originOf(partition), kept.offsets) <= this.#erasedIndex;
    });
  }

  partRows(id: PartitionId, offset: number, count: number): Promise<PartRow[]> {
    return Promise.resolve(this.#content?.index.rowsFrom(id, offset, count) ?? []);
  }

  withFile<T>(work: (file: DiskFile) => Promise<T>, flow?: IoFlow): Promise<T> {
    return this.#files.use(this.#path, work, flow).catch((error: unknown) => {
      this.checkAgain();
      throw error;
    });
  }

  /**
   * Reads all entries in the file. Each entry contains one batch of an internal topic. Returns an empty array if the
   * file is missing or damaged.
   */
  async entries(): Promise<Entry[]> {
    const entries: Entry[] = [];
    const take = (entry: Entry): void =>
      void entries.push({ ...entry, payload: Buffer.from(entry.payload) });
    const content = await this.withFile((file) => readContent(file, take)).catch(ignoreMissing);
    return content === undefined ? [] : entries;
  }

  async #load(flow: IoFlow | undefined): Promise<boolean> {
    const content = await this.withFile(readContent, flow).catch((error: unknown) => {
      if (!isDiskError(error)) throw error;
      return undefined;
    });
    this.#content = content ?? this.#content;
    return (this.#isChecked = content !== undefined);
  }
}

async function readContent(
  file: DiskFile,
  onEntry?: (entry: Entry) => void,
): Promise<Content | undefined> {
  const sizeBytes = (await file.size()) - TRAILER_BYTES;
  const window = new FileWindow(file, sizeBytes + TRAILER_BYTES);
  const index = new PartsIndex();
  const partitions: KeptPartition[] = [];
  let position = 0;
  while (position < sizeBytes && (await window.load(position, 4))) {
    const total = claimedFrameBytes(window.bytes, window.at(position));
    if (total === BAD_FRAME || !(await window.load(position, total))) return undefined;
    if (!frameIsIntact(window.bytes, window.at(position), total)) return undefined;
    const entry = readEntry(window.bytes, window.at(position), total);
    index.note(entry, position);
    onEntry?.(entry);
    for (const { topicId, partition, batch } of partsIn(entry)) {
      const last = partitions.at(-1);
      const offsets = offsetsOf(batch);
      if (last?.topicId === topicId && last.partition === partition) {
        last.offsets = { from: last.offsets.from, to: offsets.to };
      } else {
        partitions.push({ topicId, partition, firstBatchEnd: offsets.to, offsets });
      }
    }
    position += total;
  }
  if (position === 0 || !(await window.load(position, TRAILER_BYTES))) return undefined;
  const isWhole = getU64(window.bytes, window.at(position)) === position;
  return isWhole ? { sizeBytes, index, partitions } : undefined;
}

/** Writes and fsyncs a `.kept` file, and returns the size of its frames. Creates no file if there are no entries. */
export async function writeKept(
  disk: Disk,
  path: string,
  groups: AsyncIterable<Entry[]>,
): Promise<number> {
  let file: DiskFile | undefined;
  let sizeBytes = 0;
  try {
    for await (const entries of groups) {
      const bytes = concatBytes(entries.map(frameOf));
      file ??= await disk.open(path, "replace", BACKGROUND_FLOW);
      await file.write(bytes, sizeBytes);
      sizeBytes += bytes.length;
    }
    const trailer = new Uint8Array(TRAILER_BYTES);
    putU64(trailer, 0, sizeBytes);
    await file?.write(trailer, sizeBytes);
    await file?.sync();
    return sizeBytes;
  } finally {
    await file?.close();
  }
}
