import type { ProglogError } from "../../src/base/index.ts";
import type { Log, LogOptions } from "../../src/storage/log/index.ts";
import type { Machine } from "./machine/machine.ts";
import type { Content } from "./model/content.ts";
import type { Timeline } from "./model/timeline.ts";

export type Tuning = Pick<
  LogOptions,
  "fsync" | "tailCacheBytesMax" | "reclaimBytesPerSecond" | "segmentBytesMax" | "sortedChunkBytes"
>;

/** Segments have a few entries each, and reads go to the disk. */
export const SMALL_LOG = { segmentBytesMax: 2_400, tailCacheBytesMax: 0, freeBytesMin: 0 } as const;

/** What a starting state has damaged on purpose. */
export interface Damage {
  /** The values whose reads may fail with `DATA_LOSS` until they are repaired. */
  readonly values: readonly string[];
  /** Whether no copy of them is left. */
  readonly isPermanent?: boolean;
}

export interface Bounds {
  readonly lowestOffset: number;
  readonly endOffset: number;
}

/** Uses an open log as one kind of caller does, and keeps a model of its content. */
export interface Driver {
  readonly machine: Machine;
  readonly log: Log;
  readonly directory: string;
  /** False if the model cannot say what a power cut may lose. Restarts then follow a kill. */
  readonly modelsPowerCuts: boolean;
  readonly timeline: Timeline;
  readonly topics: readonly string[];
  damage: Damage | undefined;
  boundsOf(topic: string): Bounds;
  /** The results for consecutive offsets, in the terms of `resultAt`. */
  read(topic: string, offset: number, maxBytes: number): Promise<string[]>;
  /** Called with the contents that match a complete read. Makes the checks that only this driver knows. */
  confirm(contents: readonly Content[]): Promise<void>;
  /** Appends a few records. */
  continueUse(): Promise<void>;
  /** Completes all repairs, deletions, erasures and moves. */
  finishWork(): Promise<void>;
  close(): Promise<void>;
  /** Opens the log in the next process, with a copy of the model. */
  reopen(machine: Machine, reason: "snapshot" | "kill" | "power-cut"): Promise<this>;
}

export interface Operation<D extends Driver = Driver> {
  run(driver: D): Promise<unknown>;
  /** Whether the operation is possible in a starting state. Default: true. */
  appliesTo?(driver: D): boolean;
  /** In some state, the trace of the operation must match this. That shows that it does its work. */
  readonly evidence: RegExp;
  /** The errors with which it may lose a race. */
  readonly mayReject?: readonly ProglogError["code"][];
  /** Tests check that some operation lists each kind of task and edit, and that it really runs them. */
  readonly covers?: readonly `${"task" | "edit"} ${string}`[];
}

export interface State<D extends Driver = Driver> {
  /** Runs once. The log is then closed, and each schedule opens a copy of its disk. */
  prepare(machine: Machine): Promise<D>;
  /** Runs before each schedule, for the part of the state that is only in memory. */
  resume?(driver: D): Promise<unknown>;
  /** Whether the log really is in this state. It gets its own copy, which it may change. */
  isReached(driver: D): boolean | Promise<boolean>;
  /** Limits the operations, if a real caller runs no others in this state. */
  readonly only?: readonly string[];
}

export interface Subject<D extends Driver = Driver> {
  readonly name: string;
  readonly states: Readonly<Record<string, State<D>>>;
  readonly operations: Readonly<Record<string, Operation<D>>>;
}
