/** The checks that new data must pass on the leader: free disk space, and the backlog of its topic. */
import type { ProglogError } from "./errors.ts";

/**
 * The kinds of data, in the order in which a filling disk rejects them. `records` stop at the disk reserve. Each later
 * kind may use a further part of the reserve, because it is needed to finish the records that fill the disk.
 *
 * `unblocking` is an output or a dead letter of a record that precedes a dead-lettered one. That later record is on the
 * disk twice until all earlier ones are finished, so it may occupy the very space for which they would wait.
 */
export type DiskUse = "records" | "outputs" | "deadLetters" | "unblocking" | "progress";

/** Decides on the appends of one round. It caches its measurements, so use it only within one event loop turn. */
export interface Room {
  /** How much data the cluster commits in a short time. A larger entry delays the appends of all clients. */
  readonly windowBytes: number;
  /** Returns an error if any voter has too little free space for this kind of data. */
  diskRejection(use: DiskUse): ProglogError | undefined;
  /** Returns an error if the topic's backlog is too large for further records. */
  backlogRejection(topic: string): ProglogError | undefined;
  /** Counts accepted records toward the disk and the topic's backlog, so that one round cannot overrun a limit. */
  take(topic: string, bytes: number): void;
}

/**
 * The `details.reason` of a worker's result that waits until its outputs fit, and the reason of its group's
 * `GroupWait`.
 */
export const NO_ROOM = "no-room";
