import { type IoFlow, METADATA_FLOW } from "#threads";
import { ignoreMissing } from "./disk-errors.ts";
import { callsOf, type Disk, type DiskFile } from "./disk.ts";

/**
 * A deleted segment's file is truncated in steps, because freeing it in one call would delay fsyncs. The step size is
 * this value times the number of files waiting to be freed.
 */
export const freedStepBytes: number = 1024 * 1024;

interface Slot {
  readonly path: string;
  readonly file: Promise<DiskFile>;
  users: number;
}

/**
 * Files open for reading. The least recently used ones are closed first, so that a log with
 * thousands of segments does not exhaust the file descriptors. A file in use is never closed.
 */
export class FilePool {
  readonly #disk: Disk;
  readonly #openMax: number;
  /** The open files, least recently used first. */
  readonly #slots = new Map<string, Slot>();
  /** Files that were removed from the pool, but stay open until the reads that are using them finish. */
  readonly #leaving = new Set<Slot>();
  /** Called when the last user of a file in `#leaving` is gone. */
  #onLeft: (() => void)[] = [];
  /** Resolves when the space of the last removed file is freed. Files are freed one after another. */
  #freed: Promise<void> = Promise.resolve();
  /** The number of removed files whose space has not been freed yet. */
  #unfreed = 0;
  #isClosed = false;
  #temporaryCount = 0;
  /**
   * Temporary files that could not be deleted. The deletion must be retried, because a leftover file could keep a copy
   * of records that are later erased from the log.
   */
  readonly #undeleted = new Set<string>();

  constructor(disk: Disk, openMax: number) {
    this.#disk = disk;
    this.#openMax = openMax;
    disk.idleFileClosers?.add(this.#closeIdle);
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  async use<T>(
    path: string,
    work: (file: DiskFile) => Promise<T>,
    flow: IoFlow = METADATA_FLOW,
  ): Promise<T> {
    const slot = this.#slots.get(path) ?? {
      path,
      file: this.#disk.open(path, "read", flow),
      users: 0,
    };
    this.#slots.delete(path);
    this.#slots.set(path, slot);
    slot.users++;
    try {
      const file = await slot.file;
      return await work({
        ...callsOf(file),
        read: (into, position) => file.read(into, position, flow),
      });
    } catch (error) {
      if (this.#slots.get(path) === slot) this.#drop(slot);
      throw error;
    } finally {
      slot.users--;
      if (slot.users === 0 && this.#leaving.has(slot)) await this.#left(slot);
      await this.#evict();
    }
  }

  /**
   * Returns a path for a temporary file that will replace `path`. Each call returns a different path, because a
   * cancelled task may still be writing to an earlier temporary file.
   */
  temporaryPath(path: string, suffix: string = ""): string {
    return `${path.replace(/\.\w+$/, `.${++this.#temporaryCount}$&`)}${suffix}.tmp`;
  }

  /** Deletes temporary files if they exist, and retries the deletions that have failed. */
  async discard(...paths: readonly string[]): Promise<void> {
    for (const path of paths) this.#undeleted.add(path);
    for (const path of [...this.#undeleted].reverse()) {
      await this.#disk.unlink(path).catch(ignoreMissing);
      this.#undeleted.delete(path);
    }
  }

  /**
   * Removes a deleted or replaced file from the pool. Reads in progress finish on the old file, which is then closed.
   */
  async forget(path: string): Promise<void> {
    const slot = this.#slots.get(path);
    if (slot === undefined) return;
    this.#drop(slot);
    if (slot.users === 0) await this.#left(slot);
  }

  /**
   * Removes a large file and frees its disk space gradually. `remove` must durably delete or replace the file, and call
   * `forget`. This method keeps the old file open meanwhile, and then truncates it in small steps in the background.
   * Freeing all the space at once would stall the fsyncs of all other files, on ext4 by 100 ms for 128 MiB.
   */
  async removing(path: string, remove: () => Promise<void>): Promise<void> {
    const file = await this.#disk.open(path, "write").catch(() => undefined);
    try {
      await remove();
    } catch (error) {
      await file?.close();
      throw error;
    }
    if (file === undefined) return;
    this.#unfreed += 1;
    this.#freed = this.#freed
      .then(() => this.#free(path, file))
      // Errors can be ignored, because closing the file frees its remaining space.
      .catch(() => undefined)
      .then(() => file.close())
      .catch(() => undefined)
      .then(() => void (this.#unfreed -= 1));
  }

  /** Resolves when the space of all files removed so far has been freed. */
  async untilFreed(): Promise<void> {
    await this.#freed;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#disk.idleFileClosers?.delete(this.#closeIdle);
    for (const path of [...this.#slots.keys()]) await this.forget(path);
    await this.#freed;
  }

  async #free(path: string, file: DiskFile): Promise<void> {
    while ([...this.#leaving].some((slot) => slot.path === path)) {
      await new Promise<void>((resolve) => this.#onLeft.push(resolve));
    }
    if ((await file.hasName?.()) !== false) return;
    // Each truncation takes one event loop iteration, and iterations are slow under load. To keep up, truncate more per
    // step when more files are waiting to be freed.
    const stepBytes = (): number => this.#unfreed * freedStepBytes;
    let bytes = (await file.size()) - stepBytes();
    for (; bytes > 0 && !this.#isClosed; bytes -= stepBytes()) await file.truncate(bytes);
  }

  #drop(slot: Slot): void {
    this.#slots.delete(slot.path);
    this.#leaving.add(slot);
  }

  async #left(slot: Slot): Promise<void> {
    await closeQuietly(slot);
    this.#leaving.delete(slot);
    for (const resolve of this.#onLeft.splice(0)) resolve();
  }

  readonly #closeIdle = (): boolean => {
    for (const [path, slot] of this.#slots) {
      if (slot.users > 0) continue;
      void this.forget(path);
      return true;
    }
    return false;
  };

  async #evict(): Promise<void> {
    for (const [path, slot] of this.#slots) {
      if (this.#slots.size <= (this.#isClosed ? 0 : this.#openMax)) return;
      if (slot.users === 0) await this.forget(path);
    }
  }
}

/** Closing a file that was only read cannot lose data, so errors are ignored. */
async function closeQuietly(slot: Slot): Promise<void> {
  await slot.file.then((file) => file.close()).catch(() => undefined);
}
