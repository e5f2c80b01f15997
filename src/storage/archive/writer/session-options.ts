import type { Clock, Observer, ProglogError, Random } from "#base";
import type { Claimed } from "../catalog/claim.ts";
import type { Reliance } from "../catalog/only-copy.ts";
import type { PackSource } from "../packs/source.ts";
import type { WriterLimits } from "./limits.ts";
import type { PackAges } from "./pack-ages.ts";

/**
 * The background tasks of a session:
 *
 * - `tail` uploads the new entries as a tail object, once per interval.
 * - `packs` uploads packs, adds them to `head`, and deletes the tail objects that they replace.
 * - `maintenance` repairs lost objects, applies erasures, expires and merges packs, and deletes unreferenced objects.
 * - `check` lists the store's objects, to find any that the archive needs but that are missing.
 * - `scrub` slowly reads all objects, to detect corruption.
 * - `verify` reads new packs back, so that servers may evict their entries from the local disk.
 * - `head` polls the `head` object, to detect that another leader has taken over the archive.
 */
export type SessionTask = "tail" | "packs" | "maintenance" | "check" | "scrub" | "verify" | "head";

export interface SessionOptions {
  readonly claimed: Claimed;
  readonly source: PackSource;
  readonly clock: Clock;
  readonly random: Random;
  readonly observer: Observer;
  readonly intervalMs: number;
  readonly retentionMs: number;
  readonly ages: PackAges;
  readonly scrubBytesPerSecond: number;
  readonly limits: WriterLimits;
  readonly reliance: Reliance | undefined;
  /** Whether to start tiered storage now, after which the archive may hold the only copy of older entries. */
  readonly beginsTiering: (() => boolean) | undefined;
  /** Aborting this ends the session. The catalog uses the same signal, so its requests are cancelled too. */
  readonly stop: AbortController;
  /** Called when the entries up to `index` are archived. `appendedAt` is the append time of the entry `index`. */
  readonly onArchived: (index: number, appendedAt: number) => void;
  /** Called with the current wall-clock time when every committed entry is found to be archived. */
  readonly onCaughtUp: (atMs: number) => void;
  readonly onOutcome: (task: SessionTask, error: ProglogError | undefined) => void;
}
