import type { GroupPartition } from "../stored.ts";
import { Subscribers } from "../subscription.ts";
import { Journal } from "./journal.ts";
import { decodeMember, type MemberSettings, type MemberState } from "./member-codec.ts";
import { type PartitionKey, partitionOf } from "./partitions.ts";

/**
 * Member epochs with a special meaning in a heartbeat. A static member sends `away` to leave temporarily, and keeps
 * that epoch until a new process joins with its instance id.
 */
export const EPOCH = { join: 0, leave: -1, away: -2 } as const;

export interface ModernMember extends MemberState {
  readonly kind: "modern";
  /** Mutable, because a restarted static member reuses this object under a new id. */
  id: string;
  /** The partitions that the assignor has chosen for the member. */
  target: ReadonlySet<PartitionKey>;
  /**
   * Whether the client has reported owning exactly the partitions in `assigned`. If so, heartbeat responses can omit
   * the assignment.
   */
  isAcknowledged: boolean;
  /**
   * The deadline for confirming that the partitions in `revoking` were given up. A member that misses it is removed.
   */
  revokeByMs: number;
  /**
   * Lets `mayBeDelayed` detect stale heartbeats. Connections are numbered in the order in which the server accepted
   * them. `last` is the connection that carried the last accepted heartbeat. If a heartbeat has since been rejected for
   * arriving on an older connection, `suspected` is that connection. Otherwise `suspected` is 0.
   */
  readonly connections: { last: number; suspected: number };
  /**
   * `lastChange` is the sequence number of the member's latest change in the `Journal`. `storedBytes` is the size of
   * the encoded member.
   */
  lastChange: number;
  storedBytes: number;
}

export interface AssignableTopic {
  readonly id: number;
  readonly partitionCount: number;
}

/** The approximate memory per member (excluding strings), per subscribed topic name, and per partition. */
const MEMBER_BYTES = 1_024;
const NAME_BYTES = 32;
export const PARTITION_BYTES = 128;

/** The state of a group that uses the modern (KIP-848) protocol. The group epoch is in `GroupContext.generation`. */
export class ModernGroup {
  readonly members: Map<string, ModernMember> = new Map();
  readonly instances: Map<string, ModernMember> = new Map();
  readonly subscribers: Subscribers = new Subscribers();
  /** The partitions in `assigned` or `revoking` of any member. */
  readonly taken: Set<PartitionKey> = new Set();
  readonly journal: Journal = new Journal();
  /**
   * Whether the target assignment must be recomputed, because members or subscriptions have changed since the last
   * computation began.
   */
  isOutdated = true;
  computation: Generator<void, void> | undefined;
  /** The topics used by the last target computation, their total partition count, and when they were looked up. */
  topics: ReadonlyMap<string, AssignableTopic> = new Map();
  partitionCount = 0;
  lookedUpAtMs: number = -Infinity;
  /** True if the target assignment was not computed, because it would exceed the group owner's memory share. */
  isTooLarge = false;
  #membersBytes = 0;

  constructor(stored: ReadonlyMap<string, Uint8Array> = new Map()) {
    for (const [id, bytes] of stored) {
      const member = newMember(id, decodeMember(bytes));
      member.storedBytes = bytes.length;
      this.add(member);
      for (const key of heldBy(member)) this.taken.add(key);
    }
    this.partitionCount = this.taken.size;
  }

  /** The approximate memory usage. */
  get bytes(): number {
    const partitionBytes = PARTITION_BYTES * Math.max(this.partitionCount, this.taken.size);
    return this.#membersBytes + this.subscribers.bytes + this.journal.bytes + partitionBytes;
  }

  /** The assignor requested by the most members, or "uniform" on a tie. Iterates over all members. */
  get assignor(): "uniform" | "range" {
    let lead = 0;
    for (const { settings } of this.members.values()) {
      if (settings.assignor !== null) lead += settings.assignor === "range" ? 1 : -1;
    }
    return lead > 0 ? "range" : "uniform";
  }

  /**
   * Adds a member. Neither `add` nor `remove` updates `taken`, so the caller must account for the member's partitions.
   */
  add(member: ModernMember): void {
    this.members.set(member.id, member);
    if (member.settings.instanceId !== null) this.instances.set(member.settings.instanceId, member);
    this.#count(member, 1);
  }

  remove(member: ModernMember): void {
    this.members.delete(member.id);
    if (member.settings.instanceId !== null) this.instances.delete(member.settings.instanceId);
    this.#count(member, -1);
  }

  /** Releases a member's partitions, so that they can be assigned to other members. */
  release(partitions: Map<PartitionKey, number>): void {
    for (const key of partitions.keys()) this.taken.delete(key);
    partitions.clear();
  }

  #count({ id, settings }: ModernMember, sign: 1 | -1): void {
    const { instanceId, rackId, clientId, pattern } = settings;
    const topics = subscribedBy(settings);
    this.subscribers.count(topics, sign);
    let bytes = MEMBER_BYTES;
    for (const text of [id, instanceId, rackId, clientId, pattern]) {
      bytes += 2 * (text?.length ?? 0);
    }
    for (const topic of topics) bytes += NAME_BYTES + topic.length;
    this.#membersBytes += sign * bytes;
  }
}

export function newMember(id: string, state: MemberState): ModernMember {
  return {
    kind: "modern",
    id,
    target: new Set(state.assigned.keys()),
    isAcknowledged: false,
    revokeByMs: Infinity,
    connections: { last: 0, suspected: 0 },
    lastChange: 0,
    storedBytes: 0,
    ...state,
  };
}

/** The topics that a member subscribes to by name or by pattern. A topic that is covered by both is listed twice. */
export function subscribedBy({ names, matched }: MemberSettings): readonly string[] {
  return matched.length === 0 ? names : names.concat(matched);
}

/** The partitions of a stored member, including those that it still has to revoke. */
export function partitionsIn(member: Uint8Array): GroupPartition[] {
  return heldBy(decodeMember(member)).map(partitionOf);
}

function heldBy({ assigned, revoking }: MemberState): PartitionKey[] {
  return [...assigned.keys(), ...revoking.keys()];
}

/** Whether the member is at the group epoch and is assigned exactly the partitions that the assignor chose for it. */
export function isReconciled(member: ModernMember, groupEpoch: number): boolean {
  return member.epoch === groupEpoch && member.assigned.size === member.target.size;
}
