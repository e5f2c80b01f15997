import type { GroupPartition } from "../stored.ts";
import { Subscribers } from "../subscription.ts";
import { Journal } from "./journal.ts";
import { decodeMember, type MemberSettings, type MemberState } from "./member-codec.ts";
import { type PartitionKey, partitionOf } from "./partitions.ts";

/** Special epoch values. A static member is `away` until its next process joins. */
export const EPOCH = { join: 0, leave: -1, away: -2 } as const;

export interface ModernMember extends MemberState {
  readonly kind: "modern";
  /** Mutable, because a restarted static member reuses this object under a new id. */
  id: string;
  /** The partitions that the assignor has chosen for the member. */
  target: ReadonlySet<PartitionKey>;
  /** Whether the member has reported exactly the assigned partitions, so responses need not repeat them. */
  isAcknowledged: boolean;
  /** The member is removed unless it has confirmed `revoking` by this time. */
  revokeByMs: number;
  /** The connections of the member's last accepted heartbeat, and of the last heartbeat that `mayBeDelayed` flagged. */
  readonly connections: { last: number; suspected: number };
  /** The sequence number of the member's last journal change, and the member's encoded size. */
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

/** The state of a group with the protocol of KIP-848. Its epoch is the `generation` of its context. */
export class ModernGroup {
  readonly members: Map<string, ModernMember> = new Map();
  readonly instances: Map<string, ModernMember> = new Map();
  readonly subscribers: Subscribers = new Subscribers();
  /** The partitions in `assigned` or `revoking` of any member. */
  readonly taken: Set<PartitionKey> = new Set();
  readonly journal: Journal = new Journal();
  /** Whether members or subscriptions have changed since the last computation of the targets began. */
  isOutdated = true;
  computation: Generator<void, void> | undefined;
  /** The topics used by the last target computation, their total partition count, and when they were looked up. */
  topics: ReadonlyMap<string, AssignableTopic> = new Map();
  partitionCount = 0;
  lookedUpAtMs: number = -Infinity;
  /** Whether the targets would exceed the owner's memory quota. */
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

  /** The assignor that most members ask for. Looks at all members. */
  get assignor(): "uniform" | "range" {
    let lead = 0;
    for (const { settings } of this.members.values()) {
      if (settings.assignor !== null) lead += settings.assignor === "range" ? 1 : -1;
    }
    return lead > 0 ? "range" : "uniform";
  }

  /** This and `remove` leave `taken` unchanged. */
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

/** A topic can be in the result twice. */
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

/** Whether the member has its target, and no other partition. */
export function isReconciled(member: ModernMember, groupEpoch: number): boolean {
  return member.epoch === groupEpoch && member.assigned.size === member.target.size;
}
