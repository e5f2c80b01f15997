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
   * Version 1 has exactly one operation and never uses joint consensus. Version 2 has any number of operations, and an
   * empty change leaves the joint configuration.
   */
  readonly version: 1 | 2;
  /**
   * - `auto`: joint only for more than one operation; the leader ends it automatically.
   * - `implicit`: always joint; the leader ends it automatically.
   * - `explicit`: always joint; an empty change ends it.
   */
  readonly transition: "auto" | "implicit" | "explicit";
  readonly operations: readonly ConfigurationOperation[];
  /**
   * The resulting configuration, computed by the leader. A replica whose log starts after earlier
   * changes cannot compute it. Absent only if changes are not validated.
   */
  readonly configuration?: Configuration;
}
