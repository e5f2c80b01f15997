import type { Configuration } from "#base";
import type { Entry, ReplicaId } from "../entry.ts";

/** Persistent state (paper figure 2). */
export interface HardState {
  readonly term: number;
  /** The replica that received this replica's vote in `term`; 0 if none. */
  readonly vote: ReplicaId;
  /** The commit index need not survive a crash, because the replica learns it again from a leader. */
  readonly commit: number;
}

/**
 * A snapshot replaces all entries up to `index`. In proglog it contains no records, only the log's state at `index`,
 * and is also called a *prefix marker*. The entries that the leader still has begin after `index`.
 */
export interface Snapshot {
  readonly index: number;
  readonly term: number;
  /** The configuration applied at `index`. */
  readonly configuration: Configuration;
  /** Opaque data that belongs to the driver. The core does not read it. */
  readonly data: unknown;
  /**
   * Set for a *sparse snapshot*, which covers only the range from the entry after `pieceAfter` to `index`. The leader
   * has dropped some entries in that range, so it cannot replicate the range with appends. The follower's driver
   * fetches the entries that still exist there before it passes the message to the core.
   */
  readonly pieceAfter?: EntryId | undefined;
}

/** Index and term identify an entry (log matching property, paper 5.3). */
export interface EntryId {
  readonly index: number;
  readonly term: number;
}

/**
 * The requested entries, or the reason why storage cannot return them. `unavailable` means that the entries are not in
 * memory: the driver loads them and then calls `Raft.reportEntriesAvailable`. `sparse` means that the first requested
 * entry can be replicated only as part of a sparse snapshot.
 */
export type Slice = readonly Entry[] | "compacted" | "unavailable" | "sparse";

export interface InitialState {
  readonly hardState: HardState;
  /** The last applied configuration. It is empty on a replica that is waiting to be added. */
  readonly configuration: Configuration;
  /**
   * The index of the entry that set `configuration`; 0 for the initial configuration. Configuration entries up to this
   * index are not applied again.
   */
  readonly configurationIndex: number;
}

/**
 * The durable log. It excludes entries from `Ready` that storage has not acknowledged. All methods
 * are synchronous: terms are kept in memory; entries may have to be loaded first.
 */
export interface Storage {
  initialState(): InitialState;
  /** The first index that is not compacted; `lastIndex() + 1` for an empty log. */
  firstIndex(): number;
  lastIndex(): number;
  /** Returns the term of entry `index`, or undefined if it is unknown. Also works for `firstIndex() − 1`. */
  term(index: number): number | undefined;
  /** Entries in `[low, high)`, at most `bytesMax` bytes but at least one entry. */
  entries(low: number, high: number, bytesMax: number): Slice;
  /**
   * The newest snapshot; undefined if none is available yet. Its index is at least `firstIndex() −
   * 1`.
   */
  snapshot(): Snapshot | undefined;
  /**
   * Returns the log's state at the last index of the sparse snapshot that covers entry `low`. The core calls this only
   * after `entries(low, …)` has returned `sparse`.
   */
  sparseSnapshotEnd?(low: number): Snapshot | undefined;
}
