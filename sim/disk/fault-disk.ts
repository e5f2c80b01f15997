import { below, type Clock, type Random } from "../../src/base/index.ts";
import type { Disk, DiskFile } from "../../src/storage/log/index.ts";
import { CallQueue, type Hold } from "./call-queue.ts";
import { afterPowerCut, type CrashOptions } from "./crash.ts";
import { diskError, type CallMatch, type DiskCall, type Effect, type Injection } from "./faults.ts";
import { Medium } from "./medium.ts";
import { OpenFile, type FileHome } from "./open-file.ts";
import { PAGE_BYTES } from "./pages.ts";
import type { StoredFile } from "./stored-file.ts";
import { filesBelow, Tree, type DirectoryOperation } from "./tree.ts";

export interface FaultDiskOptions {
  readonly random: Random;
  /** Its `after` completes delayed calls; without a clock, calls complete in the next microtask. */
  readonly clock?: Clock | undefined;
  /** The duration of a call; needs a clock. */
  readonly delayMs?: ((call: DiskCall, random: Random) => number) | undefined;
  /** The share of a call's duration that passes before its effect. Default, and for each fsync: 1. */
  readonly effectShare?: (() => number) | undefined;
  /** Called with each call that completes after a later one. */
  readonly onOvertaken?: ((call: DiskCall) => void) | undefined;
  /** The capacity, allocated in pages of 4 KiB. */
  readonly capacityBytes?: number | undefined;
  /** The maximum number of open files; further ones fail with `EMFILE`. */
  readonly openFilesMax?: number | undefined;
  /**
   * The minimum number of calls that `calls` keeps; it holds up to twice as many, and drops the
   * oldest.
   */
  readonly callsMax?: number | undefined;
}

/** An in-memory disk with the faults of real disks; see `index.ts`. */
export class FaultDisk implements Disk {
  /** Reads and damages the stored bytes without a disk call. */
  readonly medium: Medium = new Medium(() => this.#tree);
  capacityBytes: number;
  openFilesMax: number;
  readonly #options: FaultDiskOptions;
  readonly #tree: Tree;
  readonly #queue: CallQueue;
  readonly #open: Set<OpenFile> = new Set();
  readonly #home: FileHome;

  constructor(options: FaultDiskOptions, tree: Tree = new Tree()) {
    this.#options = options;
    this.#tree = tree;
    this.#queue = new CallQueue(options);
    this.#queue.delayMs = options.delayMs;
    this.capacityBytes = options.capacityBytes ?? Infinity;
    this.openFilesMax = options.openFilesMax ?? Infinity;
    this.#home = {
      queue: this.#queue,
      nextSequence: () => ++tree.sequence,
      lastSequence: () => tree.sequence,
      freePages: () => this.#freePages(),
      draw: (n) => below(options.random, n),
      fileAt: (path) => tree.findFile(path, "write"),
      hasName: (file) => filesBelow(tree.root, "names").includes(file),
      reopen: ({ stored, path }) => this.#opened(path, () => stored, true),
      closed: (file) => this.#open.delete(file),
    };
  }

  /** The latest calls, in the order of their arrival. */
  get calls(): readonly DiskCall[] {
    return this.#queue.calls;
  }

  /** The number of calls so far. */
  get callCount(): number {
    return this.#queue.callCount;
  }

  /** Resolves when a call arrives after the process was stopped. */
  get stopped(): Promise<void> {
    return this.#queue.stopped;
  }

  /** The paths of the open files, as they were opened. */
  get openFiles(): string[] {
    return [...this.#open].map((file) => file.path);
  }

  /** The allocated bytes, in whole pages. */
  get usedBytes(): number {
    return this.#usedPages() * PAGE_BYTES;
  }

  /** Sets the duration of later calls. */
  set delayMs(delayMs: ((call: DiskCall, random: Random) => number) | undefined) {
    this.#queue.delayMs = delayMs;
  }

  /** Called with each call before it has an effect; may call `clone()`. */
  set onCall(onCall: ((call: DiskCall) => void) | undefined) {
    this.#queue.onCall = onCall;
  }

  /** Changes the effect of matching calls. If several rules match, the oldest decides. */
  inject(match: CallMatch, effect: Effect): Injection {
    return this.#queue.inject(match, effect);
  }

  /** Holds the matching call until it is released. */
  hold(match: CallMatch): Hold {
    return this.#queue.hold(match);
  }

  /** Stops the process at call `count + 1`: that call and all later ones get no response. */
  stopAfter(count: number): void {
    this.#queue.stopAfter = count;
  }

  /** A copy of the disk without open files and rules; this one continues. */
  clone(): FaultDisk {
    return this.#successor(this.#tree.clone());
  }

  /**
   * Kills the process while the machine continues: returns the disk for the next process, with
   * everything written so far. Open calls may or may not take effect. This disk never responds
   * again.
   */
  kill(inFlight: "none" | "all" | "random" = "random"): FaultDisk {
    this.#queue.takeOver(inFlight);
    return this.#successor(this.#tree.clone());
  }

  /** Cuts the power: returns the disk after the restart. This disk never responds again. */
  crash(options: CrashOptions = { keep: "random" }): FaultDisk {
    this.#queue.takeOver(options.keep === "torn" ? "none" : options.keep);
    return this.#successor(afterPowerCut(this.#tree.clone(), options, this.#options.random));
  }

  open(path: string, mode: "read" | "write" | "create" | "replace"): Promise<DiskFile> {
    const openNow = this.#openNow;
    return this.#queue.perform({
      kind: "open",
      path,
      run() {
        return openNow(path, mode);
      },
    });
  }

  list(directory: string): Promise<string[]> {
    return this.#queue.perform({
      kind: "list",
      path: directory,
      run: () => [...this.#tree.findDirectory(directory, "scandir").names.keys()],
    });
  }

  makeDirectory(directory: string): Promise<void> {
    return this.#queue.perform({
      kind: "makeDirectory",
      path: directory,
      run: () => {
        this.#tree.makeDirectory(directory);
      },
    });
  }

  rename(from: string, to: string): Promise<void> {
    return this.#queue.perform({
      kind: "rename",
      path: from,
      run: () => {
        this.#tree.rename(from, to);
      },
    });
  }

  unlink(path: string): Promise<void> {
    return this.#queue.perform({
      kind: "unlink",
      path,
      run: () => {
        this.#tree.unlink(path);
      },
    });
  }

  syncDirectory(directory: string): Promise<void> {
    let operations: readonly DirectoryOperation[] = [];
    return this.#queue.perform({
      kind: "syncDirectory",
      path: directory,
      // The sync covers the state at its call; later changes may miss it.
      begin: () => {
        operations = this.#tree.unsyncedIn(directory);
      },
      run: (effect) => {
        this.#tree.findDirectory(directory, "open");
        if (effect === undefined) this.#tree.makeDurable(operations);
        else this.#tree.markLost(operations);
      },
    });
  }

  free(directory: string): Promise<number> {
    return this.#queue.perform({
      kind: "free",
      path: directory,
      run: () => {
        this.#tree.findDirectory(directory, "statfs");
        return Math.min(this.#freePages() * PAGE_BYTES, Number.MAX_SAFE_INTEGER);
      },
    });
  }

  /** Created once: closures are expensive, and files are opened often. */
  readonly #openNow = (path: string, mode: "read" | "write" | "create" | "replace"): DiskFile =>
    this.#opened(path, () => this.#fileFor(path, mode), mode !== "read");

  #opened(path: string, find: () => StoredFile, isWritable: boolean): OpenFile {
    if (this.#open.size >= this.openFilesMax) throw diskError("EMFILE", "open", path);
    const file = new OpenFile(this.#home, find(), path, isWritable);
    this.#open.add(file);
    return file;
  }

  #fileFor(path: string, mode: "read" | "write" | "create" | "replace"): StoredFile {
    if (mode === "read" || mode === "write") return this.#tree.findFile(path, "open");
    if (this.#tree.peek(path) === undefined) return this.#tree.create(path);
    if (mode === "create") throw diskError("EEXIST", "open", path);
    const file = this.#tree.findFile(path, "open");
    file.truncate(0, ++this.#tree.sequence);
    return file;
  }

  #freePages(): number {
    if (this.capacityBytes === Infinity) return Infinity;
    return Math.max(0, Math.floor(this.capacityBytes / PAGE_BYTES) - this.#usedPages());
  }

  #usedPages(): number {
    const files = new Set<StoredFile>(filesBelow(this.#tree.root, "names"));
    for (const open of this.#open) files.add(open.stored);
    let used = 0;
    for (const file of files) used += file.allocatedPages;
    return used;
  }

  #successor(tree: Tree): FaultDisk {
    const { capacityBytes, openFilesMax } = this;
    const { delayMs } = this.#queue;
    return new FaultDisk({ ...this.#options, delayMs, capacityBytes, openFilesMax }, tree);
  }
}
