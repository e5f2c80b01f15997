import type { Configuration, ConfigurationMember, Entry } from "#base";

export type { Entry };

/** The id of a replica: a safe integer above 0, never reused. */
export type ReplicaId = number;

/** A proposal: an entry without index and term, which the leader assigns. */
export type NewEntry = Omit<Entry, "index" | "term">;

export interface ConfigurationOperation {
  readonly kind: "addVoter" | "addLearner" | "remove" | "update";
  /** Removals and updates use only `replicaId`. An operation with id 0 is ignored. */
  readonly member: ConfigurationMember;
}

/**
 * A membership change (thesis chapter 4). It takes effect when its entry is applied, not when it is
 * appended. At most one change is unapplied at a time.
 */
export interface ConfigurationChange {
  /**
   * A version 1 change has exactly one operation and never uses joint consensus. A version 2 change has any number of
   * operations. One without operations ends joint consensus (see `leavesJoint`).
   */
  readonly version: 1 | 2;
  /**
   * Whether the change uses joint consensus, and how joint consensus ends:
   * - `auto`: uses it only if the change has several operations. The leader ends it automatically.
   * - `implicit`: always uses it. The leader ends it automatically.
   * - `explicit`: always uses it. The driver ends it by proposing a change without operations.
   */
  readonly transition: "auto" | "implicit" | "explicit";
  readonly operations: readonly ConfigurationOperation[];
  /**
   * The resulting configuration, computed by the leader. A replica whose log starts after earlier
   * changes cannot compute it. Absent only if changes are not validated.
   */
  readonly configuration?: Configuration;
}
