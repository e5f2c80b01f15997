import { shareRatio, UsageBySubject } from "#base";
import * as limits from "./limits.ts";
import type { GroupTable } from "./table.ts";

/** What the bytes in the table are for. */
export type Growth = "offsets" | "members" | "assignments";

/** Called for each request that exceeds a subject's share or a per-group limit. */
export type OnRejected = (
  limit: "group_offsets" | "group_members" | "group_size",
  subject: string,
) => void;

/** The owner of a group, and the subject of the current request. */
interface Asking {
  readonly owner: string;
  readonly subject: string;
}

/** How much of its share the subject with the most groups uses. */
export interface GroupsUsage {
  readonly subject: string | undefined;
  /** At 1, the subject has no capacity for further offsets or members, respectively. */
  readonly offsetsRatio: number;
  readonly membersRatio: number;
}

/** The fraction of an owner's share that other subjects' requests to its groups can fill. */
const NON_OWNER_RATIO_MAX = 1 / 2;

/**
 * Decides whether a group may grow. A group counts against its owner, and a subject's share is a fixed fraction of the
 * capacity that is still free (`shareRatio`).
 *
 * The fraction is smallest for offsets, so that groups can still get members when no further offsets fit, and largest
 * for assignments, so that admitted members can complete their rebalance.
 */
export class GroupQuota {
  readonly #table: GroupTable;
  readonly #onRejected: OnRejected | undefined;
  /** The memory for groups with members or requests. */
  readonly held: UsageBySubject = new UsageBySubject();
  /** The growth of the table by entries that are not committed yet. */
  readonly reserved: UsageBySubject = new UsageBySubject();

  constructor(table: GroupTable, onRejected?: OnRejected) {
    this.#onRejected = onRejected;
    this.#table = table;
  }

  get usage(): GroupsUsage {
    const stored = this.#table.bytesByOwner.largest ?? "";
    const holding = this.held.largest ?? "";
    const tableRatio = this.#storedRatio(stored, "members", 0);
    const memoryRatio = this.#heldRatio(holding, 0);
    return {
      subject: memoryRatio > tableRatio ? holding : stored,
      offsetsRatio: this.#storedRatio(stored, "offsets", 0),
      membersRatio: Math.max(tableRatio, memoryRatio),
    };
  }

  /** Like `fits`, but also reports a rejection. */
  admits(asking: Asking, growth: Growth, bytes: number): boolean {
    if (this.fits(asking, growth, bytes)) return true;
    this.#onRejected?.(growth === "offsets" ? "group_offsets" : "group_members", asking.owner);
    return false;
  }

  /** Whether a size is within a per-group limit. Reports a rejection if it is not. */
  admitsSize({ owner }: Asking, size: number, sizeMax: number): boolean {
    if (size > sizeMax) this.#onRejected?.("group_size", owner);
    return size <= sizeMax;
  }

  /** Like `admits`, for memory that has no counterpart in the table yet. */
  admitsHeld({ owner }: Asking, bytes: number): boolean {
    if (bytes <= 0 || this.#heldRatio(owner, bytes) <= 1) return true;
    this.#onRejected?.("group_members", owner);
    return false;
  }

  /** Whether the group may grow by these bytes. A change that needs no further bytes always fits. */
  fits({ owner, subject }: Asking, growth: Growth, bytes: number): boolean {
    if (bytes <= 0) return true;
    const ratioMax = subject === owner || subject === "" || owner === "" ? 1 : NON_OWNER_RATIO_MAX;
    if (growth === "members") {
      return (
        Math.max(this.#storedRatio(owner, growth, bytes), this.#heldRatio(owner, bytes)) <= ratioMax
      );
    }
    // Check the offsets share before adding `bytes`, so that the commit that fills it is accepted in full.
    const isFull = growth === "offsets" && this.#storedRatio(owner, growth, 0) >= ratioMax;
    return !isFull && this.#storedRatio(owner, "assignments", bytes) <= ratioMax;
  }

  /**
   * Whether a subject should become the owner of a group with these bytes, because its requests could not add to the
   * group otherwise. The subject must have ample capacity, or two subjects could pass the bytes back and forth.
   */
  suggestsTakeover({ owner, subject }: Asking, bytes: number): boolean {
    return (
      this.#storedRatio(owner, "offsets", 0) >= NON_OWNER_RATIO_MAX &&
      this.#storedRatio(subject, "offsets", bytes) < NON_OWNER_RATIO_MAX
    );
  }

  #storedRatio(subject: string, growth: Growth, bytes: number): number {
    const { bytesByOwner } = this.#table;
    const used = bytesByOwner.of(subject) + this.reserved.of(subject);
    const usedByOthers = bytesByOwner.total + this.reserved.total - used;
    return shareRatio(
      used + bytes,
      limits.groupTableBytesMax - usedByOthers,
      limits.groupSharesOfFree[growth],
    );
  }

  #heldRatio(subject: string, bytes: number): number {
    const used = this.held.of(subject);
    return shareRatio(used + bytes, limits.groupsHeldBytesMax - (this.held.total - used), 1);
  }
}
