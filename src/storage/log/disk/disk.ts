import type { IoFlow } from "#threads";

/**
 * The operations on the disk that the log needs; tests replace it. Errors are those of the
 * operating system (`code` is `ENOENT`, `ENOSPC`, `EIO`, …); the caller interprets them.
 */
export interface Disk {
  /**
   * - `read` and `write` open an existing file.
   * - `create` creates an empty file and fails with `EEXIST` if it exists.
   * - `replace` creates an empty file or truncates the existing one.
   *
   * `flow` is a scheduling hint for the calls of the file. Without it, a writable file never waits.
   */
  open(
    path: string,
    mode: "read" | "write" | "create" | "replace",
    flow?: IoFlow,
  ): Promise<DiskFile>;
  /** The names in a directory, unsorted. */
  list(directory: string): Promise<string[]>;
  /** Creates a directory with its parents. No error if it exists. */
  makeDirectory(directory: string): Promise<void>;
  /** Replaces `to` atomically. If that file is open, it keeps its content until it is closed. */
  rename(from: string, to: string): Promise<void>;
  /** The name is free immediately. An open file keeps its content until it is closed. */
  unlink(path: string): Promise<void>;
  /** Makes the names in a directory durable, after files were created, renamed or removed. */
  syncDirectory(directory: string): Promise<void>;
  /** Free bytes on the file system of `directory`. */
  free(directory: string): Promise<number>;
  /**
   * Called when the process has no file descriptors left, until one closes an idle file and returns
   * true. Undefined if the disk has no such limit.
   */
  readonly idleFileClosers?: Set<() => boolean> | undefined;
  /**
   * A scheduling hint that appends are blocked on other disk calls. It applies until the returned function is called.
   */
  readonly expedite?: (() => () => void) | undefined;
}

export interface DiskFile {
  /** The file descriptor, with which another thread can read while the file is open. */
  readonly descriptor?: number | undefined;
  /**
   * Fills `into` from `position`. Returns the number of bytes, which is smaller only at the end of
   * the file. `flow` overrides that of the file.
   */
  read(into: Uint8Array, position: number, flow?: IoFlow): Promise<number>;
  /** Writes all of `bytes` at `position`. */
  write(bytes: Uint8Array, position: number): Promise<void>;
  truncate(length: number): Promise<void>;
  /** Makes content and length of the file durable (`fdatasync`). */
  sync(): Promise<void>;
  size(): Promise<number>;
  /**
   * Whether the file has a name: its own, or a hard link that a backup made. A disk without this
   * method cannot tell.
   */
  hasName?(): Promise<boolean>;
  /**
   * Opens the file once more, for writes that need no `sync`. Undefined, or missing, unless such a
   * write is as durable as `sync`, and the file system overwrites bytes in place.
   */
  openDurable?(): Promise<DurableWriter | undefined>;
  close(): Promise<void>;
}

export interface DurableWriter {
  /**
   * Overwrites bytes of a file that has no unsynced changes, and resolves when they are durable.
   * Every error may be that of a failed fsync, so the call must not be repeated.
   */
  write(bytes: Uint8Array, position: number): Promise<void>;
  close(): Promise<void>;
}

/** Passes all calls to a file. A wrapper spreads the result, and replaces the calls that it changes. */
export function callsOf(file: DiskFile): DiskFile {
  return {
    read: (into, position, flow) => file.read(into, position, flow),
    write: (bytes, position) => file.write(bytes, position),
    truncate: (length) => file.truncate(length),
    sync: () => file.sync(),
    size: () => file.size(),
    descriptor: file.descriptor,
    hasName: () => file.hasName?.() ?? Promise.resolve(true),
    openDurable: () => file.openDurable?.() ?? Promise.resolve(undefined),
    close: () => file.close(),
  };
}
