import { Deadlines } from "#base";
import type { GroupAction, GroupReply } from "./action.ts";
import type { RequestId, Sender } from "./event.ts";
import { GROUP_ERROR } from "./error-codes.ts";
import { type Member, GroupMembers, type Parked } from "./members.ts";
import type { AssignableTopic, ModernGroup, ModernMember } from "./modern/group.ts";
import type { GroupShares } from "./shares.ts";
import type { GroupTable } from "./table.ts";
import type { OffsetChange } from "./stored.ts";

/**
 * The state of a classic group. In `preparing`, the coordinator waits for every member to send JoinGroup. In
 * `completing`, it waits for the group leader to send the assignments in SyncGroup.
 */
export type GroupState = "empty" | "preparing" | "completing" | "stable";

/** What a group needs from its server. */
export interface GroupHost {
  /** The wait for further members before the first rebalance of an empty group. 0 disables it. */
  readonly initialDelayMs: number;
  /** The session timeouts that members may ask for. */
  readonly sessionMs: { readonly min: number; readonly max: number };
  readonly modernSessionMs: number;
  readonly topicNamed: (name: string) => AssignableTopic | undefined;
  /** Returns a token that is higher than all earlier ones, across all groups and leader changes. */
  nextToken(): number;
  readonly table: GroupTable;
  readonly shares: GroupShares;
}

/** An id that a client got, but has not joined with yet (KIP-394). */
export interface PendingMember {
  readonly kind: "pending";
  readonly id: string;
}

/**
 * The key in `deadlines` for the timeout of the current rebalance phase. Members must send JoinGroup before the first
 * phase times out, and SyncGroup before the second one does.
 */
export const PHASE = { kind: "phase" } as const;

/**
 * A key in `deadlines`. When this deadline passes, a KIP-848 group continues computing its target assignment, or
 * retries appending its member changes. A classic group retries the entry that marks it as empty.
 */
export const RESUME = { kind: "resume" } as const;

/** An OffsetCommit or OffsetDelete request whose response waits until its changes are committed to the log. */
export interface WaitingOffsets {
  readonly kind: "commit" | "deleteOffsets";
  readonly request: RequestId;
  /** The per-partition error codes to respond with if the append succeeds. */
  readonly errorCodes: readonly number[];
}

/** A restarted static member whose new member id is not committed yet. */
export interface Replacement {
  readonly member: Member;
  /** The id that the member had before it restarted. */
  readonly previousId: string;
  readonly request: RequestId;
}

/** The purpose of an appended entry. */
export type Purpose =
  | { readonly kind: "assignment"; readonly assignments: ReadonlyMap<string, Uint8Array> }
  | { readonly kind: "replacements"; readonly replacements: readonly Replacement[] }
  | { readonly kind: "members"; readonly count: number }
  | { readonly kind: "emptied" }
  | { readonly kind: "owner" }
  | { readonly kind: "offsets"; readonly waiting: readonly WaitingOffsets[] }
  | { readonly kind: "deletion"; readonly request: RequestId };

/** The mutable state of one group, which `GroupCore` passes to its request handlers. */
export class GroupContext {
  readonly id: string;
  readonly host: GroupHost;
  /** The principal that owns the group, and whose share is charged for it. Empty if the owner is unknown. */
  owner = "";
  /**
   * The principal that sent the current request. Empty if the current event is not a request, or if clients are not
   * authenticated.
   */
  subject = "";
  /**
   * Whether the group is reported to clients as existing. This object can also represent a group that has not been
   * created yet, or has been deleted.
   */
  isKnown = false;
  state: GroupState = "empty";
  generation = 0;
  protocolType = "";
  protocol = "";
  /** The member id of the group leader, which computes the assignments. */
  leader = "";
  readonly members: GroupMembers = new GroupMembers();
  readonly pending: Map<string, PendingMember> = new Map();
  /** Set if the group uses the modern (KIP-848) protocol. `state` is then "empty", and `members` is unused. */
  modern: ModernGroup | undefined;
  readonly deadlines: Deadlines<
    Member | PendingMember | ModernMember | typeof PHASE | typeof RESUME
  > = new Deadlines();
  /**
   * Set while an empty group delays its first rebalance to wait for more members. `isAwaited` means that a member has
   * joined during the current wait, so the delay should be extended. `leftMs` is the time left for such extensions.
   */
  initial: { leftMs: number; isAwaited: boolean } | undefined;
  /** The token of the in-flight `AppendAction` that stores this generation's assignments, if there is one. */
  assigning: number | undefined;
  readonly appends: Map<number, Purpose> = new Map();
  /**
   * The bytes that uncommitted changes will add to the `GroupTable`. `waiting` is for the changes that are not appended
   * yet, `byToken` is for each entry in flight, and `bytes` is the total.
   */
  readonly reserved: { waiting: number; byToken: Map<number, number>; bytes: number } = {
    waiting: 0,
    byToken: new Map(),
    bytes: 0,
  };
  /**
   * The ids of the topics for which new offsets have been accepted, but are not in the group table yet. Permission
   * checks already count these topics as the group's. The list is cleared when `reserved.bytes` returns to 0.
   */
  comingTopicIds: readonly number[] = [];
  /** Offset changes that are queued behind the offsets entry in flight. */
  readonly waiting: {
    changes: Map<string, OffsetChange>;
    requests: WaitingOffsets[];
    bytes: number;
  } = { changes: new Map(), requests: [], bytes: 0 };
  /**
   * Restarted static members whose new member ids have yet to be appended. Only one entry with such ids is in flight at
   * a time, so later restarts are queued here.
   */
  replacements: Replacement[] = [];
  /** The append token of the latest entry that marks the group as empty. Cleared when that entry is committed. */
  emptying: number | undefined;
  nowMs = 0;
  actions: GroupAction[] = [];

  constructor(id: string, host: GroupHost) {
    this.id = id;
    this.host = host;
  }

  /** Whether the group has members, under either protocol. */
  get hasMembers(): boolean {
    return (this.modern ?? this).members.size > 0;
  }

  /**
   * Whether a KIP-848 group has uncommitted member changes. While it does, the group must not be deleted or switched to
   * the classic protocol, because that entry could reach the log before the member changes.
   */
  get hasJournal(): boolean {
    return (this.modern?.journal.bytes ?? 0) > 0;
  }

  reply(request: RequestId, body: GroupReply): void {
    this.actions.push({ kind: "reply", request, body });
  }

  /** Reserves the bytes that the next entry will add to the `GroupTable`, until that entry commits or fails. */
  reserve(bytes: number): void {
    this.reserved.waiting += bytes;
    this.reserved.bytes += bytes;
  }

  /** Releases the bytes reserved for an entry, once its outcome is known. */
  endReservation(token: number): void {
    const { reserved } = this;
    reserved.bytes -= reserved.byToken.get(token) ?? 0;
    if (reserved.byToken.delete(token) && reserved.bytes === 0) this.comingTopicIds = [];
  }

  append(payload: Uint8Array, purpose: Purpose): number {
    const token = this.host.nextToken();
    if (this.reserved.waiting > 0) this.reserved.byToken.set(token, this.reserved.waiting);
    this.reserved.waiting = 0;
    this.appends.set(token, purpose);
    this.actions.push({ kind: "append", token, payload });
    return token;
  }

  /** Whether an entry with this purpose is in flight. */
  isAppending(purpose: Purpose["kind"]): boolean {
    for (const { kind } of this.appends.values()) if (kind === purpose) return true;
    return false;
  }

  /** Removes a member id that was issued to a client but not yet used to join. Returns false if `id` is not pending. */
  dropPending(id: string): boolean {
    const pending = this.pending.get(id);
    if (pending !== undefined) this.deadlines.delete(pending);
    return this.pending.delete(id);
  }

  /** Returns the member that sent the request, or an error code if the member is unknown or fenced. */
  senderOf({ memberId, instanceId }: Sender): Member | number {
    const holder = instanceId === null ? memberId : this.members.idOf(instanceId);
    if (holder === undefined) return GROUP_ERROR.unknownMember;
    if (holder !== memberId) return GROUP_ERROR.fencedInstance;
    return this.members.get(memberId) ?? GROUP_ERROR.unknownMember;
  }

  /**
   * Restarts the member's session timeout. Does nothing while the member waits for a JoinGroup or SyncGroup response (a
   * "parked" request), because the timeout restarts when that response is sent.
   */
  renew(member: Member): void {
    if (member.parked === undefined) {
      this.deadlines.set(member, this.nowMs + member.sessionTimeoutMs);
    }
  }

  park(member: Member, parked: Parked): void {
    this.members.update(member, () => (member.parked = parked));
    // Suspend the session timeout while the request waits. A new member keeps its deadline, so that it is removed even
    // during a long rebalance if its client has disconnected.
    if (!member.isNew) this.deadlines.delete(member);
  }

  /** Removes and returns the member's parked request, so that the caller can respond to it. */
  release(member: Member): Parked | undefined {
    const { parked } = member;
    if (parked !== undefined) this.members.update(member, () => (member.parked = undefined));
    return parked;
  }
}
