/**
 * # disk: a simulated disk with the faults of real ones
 *
 * `FaultDisk` implements the log's `Disk` in memory, repeatable from a seed. It keeps everything
 * twice. The *volatile* state is the page cache: processes read it, and it survives their end. The
 * *durable* state is what was synced: bytes by `sync`, names by `syncDirectory`. The differences
 * are dirty pages and operations on directories, of which a power failure keeps any part.
 *
 * ```ts
 * const disk = new FaultDisk({ random: seededRandom(1) });
 * disk.inject({ kind: "sync", nth: 2 }, { error: "EIO" });  // the second sync from now fails
 * disk.stopAfter(17);                                       // the process stops at call 18
 * await Promise.race([program(disk), disk.stopped]);
 * await recover(disk.crash({ keep: "random" }));            // after a power failure
 * ```
 *
 * Invariants: time and randomness come only from the options, so a seed always gives the same run.
 * `clone` shares pages, and a write copies its page first. What a successful sync covered survives
 * everything except damage to the medium. A disk that was killed or crashed never responds again;
 * its successor is another object.
 *
 * Two properties are stricter than most file systems on purpose: a sync of a new file does not make
 * its name durable, and a failed sync leaves its pages clean, so that the next one succeeds
 * although the bytes are lost (Rebello et al., "Can Applications Recover from fsync Failures?",
 * 2020).
 *
 * Not simulated: permissions, links, times, and the removal of directories; the log uses none of
 * them.
 */
export { FaultDisk, type FaultDiskOptions } from "./fault-disk.ts";
export type { CrashOptions } from "./crash.ts";
export { diskError, type DiskCallKind, type DiskErrorCode, type Injection } from "./faults.ts";
export type { Side } from "./medium.ts";
export { withWindowsRules } from "./windows-rules.ts";
