import type { Random } from "../../../src/base/index.ts";
import type { Fault } from "../faults/stage.ts";
import type { Lab } from "../lab.ts";
import type { Histories } from "../load/histories.ts";
import type { Journal } from "../load/journal.ts";
import type { Load } from "../load/writers.ts";
import type { Minimum } from "../minimums.ts";
import type { Waits } from "../waits.ts";
import type { Watch } from "../watch.ts";

/** What the features of a run share. */
export interface Scene {
  readonly lab: Lab;
  /** The models of the topics that several features use. */
  readonly histories: Histories;
  /** Gets the violations and the counts. */
  readonly journal: Journal;
  readonly waits: Waits;
  readonly watch: Watch;
  /** Aborted when the faults are over and all servers are healthy. */
  readonly signal: AbortSignal;
  /** Whether the run was asked to include this kind of fault. */
  hasFault(kind: string): boolean;
  /** A new generator, which depends on the seed. */
  random(): Random;
  /** A random pause between two calls, which is longer on a busy machine. */
  rest(msMax: number): Promise<void>;
  /** What one client of this model needs. */
  load<To>(model: To, until?: AbortSignal): Load<To>;
}

/** The part of one feature in a run. */
export interface Part {
  /** Faults of its own clients. */
  readonly faults?: readonly Fault[];
  /** The minimums of its counts in the journal. A run that misses one proves too little about the feature. */
  readonly needs: Readonly<Record<string, Minimum>>;
  /** Returns the counts that are not added to the journal as they occur, such as those from the servers' logs. */
  counts?(): Readonly<Record<string, number>>;
  /** Runs its clients until the signal is aborted, and judges their answers. */
  run?(): Promise<unknown>;
  /** Judges the final state, after `run` of all features. */
  judge?(): Promise<void>;
  /** Also called if the run has failed. */
  close?(): Promise<void>;
}

/** Called before the faults, to create topics and start programs. `index.ts` lists all features. */
export type Feature = (scene: Scene) => Part | Promise<Part>;
