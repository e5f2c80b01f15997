import * as fs from "node:fs";
import { type Disk, type DiskFile, freeBytesOf, withPosixRules } from "#storage/log";

const FLAGS = { read: "r", write: "r+", create: "wx+", replace: "w+" } as const;

/** Turns the exception of a synchronous call into a rejection. */
function attempt<T>(call: () => T): Promise<T> {
  return new Promise((resolve) => resolve(call()));
}

/**
 * Used for a temporary directory that does not outlive this process. It writes real files, but skips fsync and the
 * thread pool, which would otherwise dominate the time of `reset` and of each step of `advance`.
 */
export const scratchDisk: Disk = withPosixRules({
  open: (path, mode) => attempt(() => fileOf(fs.openSync(path, FLAGS[mode]))),
  list: (directory) => attempt(() => fs.readdirSync(directory)),
  makeDirectory: (directory) => attempt(() => void fs.mkdirSync(directory, { recursive: true })),
  rename: (from, to) => attempt(() => fs.renameSync(from, to)),
  unlink: (path) => attempt(() => fs.unlinkSync(path)),
  syncDirectory: () => Promise.resolve(),
  free: (directory) => attempt(() => freeBytesOf(fs.statfsSync(directory))),
});

function fileOf(descriptor: number): DiskFile {
  let closed: Promise<void> | undefined;
  /** Repeats a partial read or write until all bytes are transferred or the end of the file is reached. */
  const transfer = (
    call: (file: number, bytes: Uint8Array, at: number, length: number, position: number) => number,
    bytes: Uint8Array,
    position: number,
  ): number => {
    let at = 0;
    for (let count = -1; count !== 0 && at < bytes.length; at += count) {
      count = call(descriptor, bytes, at, bytes.length - at, position + at);
    }
    return at;
  };
  return {
    read: (into, position) => attempt(() => transfer(fs.readSync, into, position)),
    write: (bytes, position) =>
      attempt(() => {
        if (transfer(fs.writeSync, bytes, position) === bytes.length) return;
        throw Object.assign(new Error("EIO: a write made no progress"), { code: "EIO" });
      }),
    truncate: (length) => attempt(() => fs.ftruncateSync(descriptor, length)),
    sync: () => Promise.resolve(),
    size: () => attempt(() => fs.fstatSync(descriptor).size),
    close: () => (closed ??= attempt(() => fs.closeSync(descriptor))),
  };
}
