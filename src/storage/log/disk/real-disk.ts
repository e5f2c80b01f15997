import * as fs from "node:fs";
import { dirname } from "node:path";
import { promisify } from "node:util";
import { assert } from "#base";
import {
  acquireThread,
  type IoFlow,
  lendWriteThread,
  METADATA_FLOW,
  scheduled,
  WRITE_FLOW,
} from "#threads";
import { closeOnError, symbolicLinkError } from "./disk-errors.ts";
import type { Disk, DiskFile, DurableWriter } from "./disk.ts";
import { ReadMerger, type ReadVector } from "./read-merger.ts";
import { withPosixRules } from "./windows-disk.ts";

/**
 * The disk of the operating system. It uses Node's callback API, which needs about a quarter less
 * time than the promise API for write, fdatasync and read.
 */
const open = promisify(fs.open);
const close = promisify(fs.close);
const rename = promisify(fs.rename);
const unlink = promisify(fs.unlink);
const readdir = promisify(fs.readdir);
const statfs = promisify(fs.statfs);
const mkdir = promisify(fs.mkdir);
const stat = promisify(fs.stat);
const lstat = promisify(fs.lstat);
const fstat = promisify(fs.fstat);
const fchown = promisify(fs.fchown);
const fsync = promisify(fs.fsync);

// Windows has no O_NOFOLLOW. Undefined counts as 0 here.
const { O_RDONLY, O_RDWR, O_CREAT, O_EXCL, O_TRUNC, O_NOFOLLOW, O_DSYNC } = fs.constants;
const FLAGS = {
  read: O_RDONLY | O_NOFOLLOW,
  write: O_RDWR | O_NOFOLLOW,
  create: O_RDWR | O_CREAT | O_EXCL | O_NOFOLLOW,
  replace: O_RDWR | O_CREAT | O_TRUNC | O_NOFOLLOW,
} as const;
/**
 * The errors with which `O_NOFOLLOW` rejects a symbolic link: `ELOOP` on Linux and macOS, `EMLINK` on FreeBSD, and
 * `EFTYPE` on NetBSD.
 */
const LINK_ERRORS: readonly unknown[] = ["ELOOP", "EMLINK", "EFTYPE"];
// Records are readable by the owner and the group only.
const FILE_MODE = 0o640;
const DIRECTORY_MODE = 0o750;

const systemDisk: Disk = {
  expedite: lendWriteThread,
  async open(path, mode, flow = mode === "read" ? METADATA_FLOW : WRITE_FLOW) {
    // The open keeps the name of `flow`, but not its kind, which may have a low priority. On Windows, path operations
    // run one at a time, so a delayed open would block all the others.
    const openFlow = mode === "read" ? { ...flow, kind: METADATA_FLOW.kind } : WRITE_FLOW;
    const descriptor = await scheduled(openFlow, () => openFile(path, mode));
    return new RealFile(path, descriptor, mode !== "read", flow);
  },
  list: (directory) => readdir(directory),
  makeDirectory: (directory) => makeDirectory(directory),
  rename: (from, to) => rename(from, to),
  unlink: (path) => unlink(path),
  async syncDirectory(directory) {
    await syncDirectory(directory);
  },
  async free(directory) {
    return freeBytesOf(await statfs(directory));
  },
};

/**
 * Throws `CONFIGURATION` for a symbolic link in place of a file, and otherwise the errors of the
 * operating system.
 */
export const realDisk: Disk = withPosixRules(systemDisk);

/**
 * The disk for CLI commands that work on a stopped server's data directory. When root runs such a command, new files
 * and folders are given the owner of their parent directory. Otherwise they would belong to root, and a server running
 * as another user could not open them.
 */
export const ownersDisk: Disk = withPosixRules({
  ...systemDisk,
  async open(path, mode, flow) {
    const file = await systemDisk.open(path, mode, flow);
    const isNew = mode === "create" || mode === "replace";
    if (isNew) {
      await closeOnError(file, () => giveToOwner(file.descriptor as number, dirname(path)));
    }
    return file;
  },
  makeDirectory: (directory) => makeDirectory(directory, isRoot() ? giveFolderToOwner : undefined),
});

function isRoot(): boolean {
  return process.geteuid?.() === 0;
}

async function openFile(path: string, mode: keyof typeof FLAGS): Promise<number> {
  try {
    return await open(path, FLAGS[mode], FILE_MODE);
  } catch (error) {
    const mayBeLink = LINK_ERRORS.includes((error as NodeJS.ErrnoException).code);
    if (mayBeLink && (await lstat(path)).isSymbolicLink()) throw symbolicLinkError(path);
    throw error;
  }
}

/**
 * When running as root, changes a new file's owner to the owner of `directory`. Errors are ignored, because root may
 * not be allowed to do this, as on NFS with `root_squash`.
 */
export async function giveToOwner(descriptor: number, directory: string): Promise<void> {
  if (!isRoot()) return;
  const { uid, gid } = await stat(directory);
  // Do not change the owner of a file with several hard links. Otherwise the directory's owner could gain ownership of
  // one of root's files by hard-linking it into the directory.
  const stats = await fstat(descriptor);
  if (!stats.isDirectory() && stats.nlink > 1) return;
  await fchown(descriptor, uid, gid).catch(() => undefined);
}

async function giveFolderToOwner(folder: string): Promise<void> {
  const descriptor = await openFile(folder, "read");
  try {
    await giveToOwner(descriptor, dirname(folder));
  } finally {
    await close(descriptor);
  }
}

/** Creates missing parent directories one at a time, because Node's `recursive` option hangs for paths in `/proc`. */
async function makeDirectory(
  directory: string,
  onMade?: (folder: string) => Promise<void>,
): Promise<void> {
  try {
    await mkdir(directory, DIRECTORY_MODE);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === "EEXIST" && (await stat(directory)).isDirectory()) return;
    if (code !== "ENOENT" || dirname(directory) === directory) throw error;
    await makeDirectory(dirname(directory), onMade);
    await mkdir(directory, DIRECTORY_MODE);
  }
  await onMade?.(directory);
}

/** The Linux `statfs` type codes of ext4 and XFS, which overwrite file data in place. */
const IN_PLACE_TYPES: readonly number[] = [0xef53, 0x58465342];

/**
 * Whether an overwrite can use `O_DSYNC` instead of a separate `fdatasync`. On Linux, both run the same kernel code.
 * macOS is excluded, because there only Node's `fdatasync` flushes the drive's cache (`F_FULLFSYNC`). Copy-on-write
 * file systems are excluded, because an overwrite can fail with `ENOSPC` there. With `O_DSYNC`, that error would be
 * indistinguishable from a failed fsync.
 */
export function hasDurableOverwrites(platform: string, fileSystemType: number): boolean {
  return platform === "linux" && IN_PLACE_TYPES.includes(fileSystemType);
}

/** After a short read, continues until the buffers are full or the file ends. */
function readFully(
  descriptor: number,
  { position, buffers }: ReadVector,
  end: (error: Error | null, count: number) => void,
): void {
  const readFrom = (at: number, rest: readonly Uint8Array[]): void => {
    const onRead = (error: Error | null, count: number): void => {
      const unfilled = error !== null || count === 0 ? [] : withoutFirstBytes(rest, count);
      if (unfilled.length === 0) end(error, at + count);
      else readFrom(at + count, unfilled);
    };
    const first = rest[0] as Uint8Array;
    if (rest.length === 1) fs.read(descriptor, first, 0, first.length, position + at, onRead);
    else fs.readv(descriptor, rest, position + at, onRead);
  };
  readFrom(0, buffers);
}

function withoutFirstBytes(buffers: readonly Uint8Array[], count: number): Uint8Array[] {
  const rest: Uint8Array[] = [];
  let skippedBytes = count;
  for (const buffer of buffers) {
    if (skippedBytes < buffer.length) rest.push(buffer.subarray(skippedBytes));
    skippedBytes = Math.max(0, skippedBytes - buffer.length);
  }
  return rest;
}

class RealFile implements DiskFile {
  readonly #path: string;
  readonly descriptor: number;
  readonly #isWritable: boolean;
  readonly #flow: IoFlow;
  readonly #reads = new ReadMerger((flow, take) =>
    this.#call((end) => readFully(this.descriptor, take(), end), flow),
  );
  /**
   * The number of queued and running system calls on this file. `close` waits for them. Otherwise the OS could reuse
   * the descriptor number, and a pending call would access a different file.
   */
  #callsUnderWay = 0;
  #closed: Promise<void> | undefined;
  #idle: (() => void) | undefined;

  constructor(path: string, descriptor: number, isWritable: boolean, flow: IoFlow) {
    this.#flow = flow;
    this.#path = path;
    this.descriptor = descriptor;
    this.#isWritable = isWritable;
  }

  read(into: Uint8Array, position: number, flow: IoFlow = this.#flow): Promise<number> {
    assert(this.#closed === undefined, `${this.#path} is open`);
    return this.#reads.read(into, position, flow);
  }

  /**
   * After a short write, continues with the remaining bytes. If the cause was a full disk or a file size limit, that
   * next system call reports the error.
   */
  write(bytes: Uint8Array, position: number, isBlocking = false): Promise<void> {
    if (isBlocking) return this.#writeBlocking(bytes, position);
    return this.#call((end) => {
      const writeFrom = (at: number): void => {
        fs.write(this.descriptor, bytes, at, bytes.length - at, position + at, (error, count) => {
          if (error !== null || at + count === bytes.length) end(error);
          else if (count === 0) end(this.#noProgress());
          else writeFrom(at + count);
        });
      };
      writeFrom(0);
    });
  }

  #writeBlocking(bytes: Uint8Array, position: number): Promise<void> {
    assert(this.#closed === undefined, "a file is open during a write");
    return new Promise((resolve) => {
      for (let at = 0; at < bytes.length;) {
        const count = fs.writeSync(this.descriptor, bytes, at, bytes.length - at, position + at);
        if (count === 0) throw this.#noProgress();
        at += count;
      }
      resolve();
    });
  }

  truncate(length: number): Promise<void> {
    return this.#call((end) => fs.ftruncate(this.descriptor, length, end));
  }

  sync(): Promise<void> {
    // Windows can sync only files that are open for writing. Assert this everywhere, so that the bug also shows on
    // other systems.
    assert(this.#isWritable, `${this.#path} is open for writing`);
    return this.#call((end) => fs.fdatasync(this.descriptor, end));
  }

  size(): Promise<number> {
    return this.#stats().then(({ size }) => Number(size));
  }

  hasName(): Promise<boolean> {
    return this.#stats().then(({ nlink }) => nlink > 0n);
  }

  async openDurable(): Promise<DurableWriter | undefined> {
    if (!hasDurableOverwrites(process.platform, (await statfs(this.#path)).type)) return undefined;
    const other = new RealFile(
      this.#path,
      await open(this.#path, FLAGS.write | O_DSYNC),
      true,
      this.#flow,
    );
    // Compare the inodes, because the path may refer to another file by now.
    const isSame = await Promise.all([this.#stats(), other.#stats()]).then(
      ([mine, its]) => mine.dev === its.dev && mine.ino === its.ino,
      () => false,
    );
    if (isSame) return other;
    await other.close();
    return undefined;
  }

  /**
   * Calls `fstat` with `bigint`, because inode numbers can exceed 2^53. The call bypasses the I/O queue, because an
   * open file's inode is already in memory.
   */
  #stats(): Promise<fs.BigIntStats> {
    return this.#call((end) => fs.fstat(this.descriptor, { bigint: true }, end), WRITE_FLOW);
  }

  /** Closes the file once its pending calls have finished. Afterwards, only `close` may be called again. */
  close(): Promise<void> {
    this.#reads.close();
    this.#closed ??= this.#whenIdle().then(() => close(this.descriptor));
    return this.#closed;
  }

  /** `end` is a callback in Node's style, and must be called once. */
  #call<T>(
    start: (end: (error: Error | null, value?: T) => void) => void,
    flow: IoFlow = this.#flow,
  ): Promise<T> {
    assert(this.#closed === undefined, `${this.#path} is open`);
    this.#callsUnderWay++;
    return new Promise((resolve, reject) => {
      acquireThread(flow, (release) => {
        const end = (error: Error | null, value?: T): void => {
          release();
          this.#callsUnderWay--;
          if (this.#callsUnderWay === 0) this.#idle?.();
          if (error === null) resolve(value as T);
          else reject(error);
        };
        try {
          start(end);
        } catch (error) {
          end(error as Error);
        }
      });
    });
  }

  async #whenIdle(): Promise<void> {
    if (this.#callsUnderWay > 0) await new Promise<void>((resolve) => (this.#idle = resolve));
  }

  #noProgress(): Error {
    const message = `EIO: a write to ${this.#path} made no progress`;
    return Object.assign(new Error(message), { code: "EIO", path: this.#path });
  }
}

/**
 * The errors of `fsync` on a directory if the file system does not support it: shared folders of
 * VirtualBox, SMB shares, some FUSE file systems. Disk errors are `EIO`.
 */
const CANNOT_SYNC: readonly unknown[] = ["EINVAL", "ENOTSUP", "EOPNOTSUPP", "ENOSYS"];
/**
 * The equivalent errors on Windows, including those for a directory that cannot be opened for writing. `EISDIR` is
 * libuv's name for `ERROR_INVALID_FUNCTION`.
 */
const CANNOT_SYNC_ON_WINDOWS: readonly unknown[] = ["EPERM", "EACCES", "EBUSY", "EISDIR"];
/**
 * The mode in which to open a directory for an fsync. Windows requires write access to flush it, whereas other systems
 * can open a directory only read-only.
 */
const DIRECTORY_FLAGS = process.platform === "win32" ? "r+" : "r";

/**
 * Makes the names in a directory durable, after files were created, renamed or removed. Resolves
 * with false if the file system does not support this; a power failure may then undo the latest
 * changes. Rejects with the error of the operating system, including when the directory cannot be read.
 */
export async function syncDirectory(directory: string): Promise<boolean> {
  let descriptor: number | undefined;
  try {
    descriptor = await open(directory, DIRECTORY_FLAGS);
    await fsync(descriptor);
    return true;
  } catch (error) {
    return ignoreUnsupportedSync(error);
  } finally {
    if (descriptor !== undefined) await close(descriptor);
  }
}

/** The synchronous version of `syncDirectory`. */
export function syncDirectorySync(directory: string): boolean {
  let descriptor: number | undefined;
  try {
    descriptor = fs.openSync(directory, DIRECTORY_FLAGS);
    fs.fsyncSync(descriptor);
    return true;
  } catch (error) {
    return ignoreUnsupportedSync(error);
  } finally {
    if (descriptor !== undefined) fs.closeSync(descriptor);
  }
}

function ignoreUnsupportedSync(error: unknown): false {
  const { code } = error as NodeJS.ErrnoException;
  if (CANNOT_SYNC.includes(code)) return false;
  if (process.platform === "win32" && CANNOT_SYNC_ON_WINDOWS.includes(code)) return false;
  throw error;
}

/**
 * `f_type` of all FUSE file systems on Linux, including virtiofs and the mounts of Docker Desktop.
 */
const FUSE_TYPE = 0x65735546;
const FUSE_FRAGMENT_BYTES = 4096;

/** The result of Node's `statfs`. Old versions do not have `frsize`. */
interface SpaceStats {
  readonly type: number;
  readonly bsize: number;
  readonly bavail: number;
  readonly frsize?: number;
}

/**
 * The free bytes of a file system.
 *
 * `bavail` counts fragments (`frsize`), while `bsize` is the preferred transfer size. On Linux they
 * differ only on FUSE file systems: Docker Desktop reports transfers of 1 MiB and fragments of 4
 * KiB, so that `bavail * bsize` would be 256 times too much. If Node does not return `frsize`, 4
 * KiB are assumed for FUSE. If fragments are larger, appends are rejected too early, which errs on the safe side.
 */
export function freeBytesOf(stats: SpaceStats): number {
  const { bavail, bsize, type, frsize } = stats;
  const blockBytes = type === FUSE_TYPE ? Math.min(bsize, FUSE_FRAGMENT_BYTES) : bsize;
  return bavail * (frsize ?? blockBytes);
}
