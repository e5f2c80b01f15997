import { Deadlines } from "#base";
import type { GroupAction, GroupReply } from "./action.ts";
import type { RequestId, Sender } from "./event.ts";
import { GROUP_ERROR } from "./error-codes.ts";
import { type Member, GroupMembers, type Parked } from "./members.ts";
import type { AssignableTopic, ModernGroup, ModernMember } from "./modern/group.ts";
import type { GroupQuota } from "./quota.ts";
import type { GroupTable } from "./table.ts";
import type { OffsetChange } from "./stored.ts";

/**
 * The state of the classic protocol. `preparing` waits for JoinGroup of all members, `completing` for the
 * leader's SyncGroup.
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
  readonly quota: GroupQuota;
}

/** An id that a client got, but has not joined with yet (KIP-394). */
export interface PendingMember {
  readonly kind: "pending";
  readonly id: string;
}

/** The deadline of the rebalance: for JoinGroup in `preparing`, and then for SyncGroup. */
export const PHASE = { kind: "phase" } as const;

/** The deadline at which a KIP-848 group resumes computing its target assignment, or appending its member changes. */
export const RESUME = { kind: "resume" } as const;

/** An OffsetCommit or OffsetDelete request whose response waits until its changes are committed to the log. */
export interface WaitingOffsets {
  readonly kind: "commit" | "deleteOffsets";
  readonly request: RequestId;
  /** The response if the entry is committed. */
  readonly errorCodes: readonly number[];
}

/** A static member that has restarted, until its new id is committed. */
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

/** The state of one group, shared by the rules of the core. */
export class GroupContext {
  readonly id: string;
  readonly host: GroupHost;
  /** The subject whose quota the group counts against; empty if unknown. */
  owner = "";
  /** The subject of the current request; empty for other events, and if clients are not authenticated. */
  subject = "";
  /** Whether the group exists, as far as requests can see. */
  isKnown = false;
  state: GroupState = "empty";
  generation = 0;
  protocolType = "";
  protocol = "";
  /** The member id of the group leader, which computes the assignments. */
  leader = "";
  readonly members: GroupMembers = new GroupMembers();
  readonly pending: Map<string, PendingMember> = new Map();
  /** Defined if the group has the protocol of KIP-848. `state` and `members` are empty then. */
  modern: ModernGroup | undefined;
  readonly deadlines: Deadlines<
    Member | PendingMember | ModernMember | typeof PHASE | typeof RESUME
  > = new Deadlines();
  /** Set during an empty group's initial rebalance delay, which new members extend by up to `leftMs` in total. */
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
   * The ids of the topics for which uncommitted offsets have reserved space. Cleared when `reserved.bytes` returns to
   * 0.
   */
  comingTopicIds: readonly number[] = [];
  /** Offset changes that are queued behind the offsets entry in flight. */
  readonly waiting: {
    changes: Map<string, OffsetChange>;
    requests: WaitingOffsets[];
    bytes: number;
  } = { changes: new Map(), requests: [], bytes: 0 };
  /** Restarted static members whose new ids will be appended once the in-flight "replacements" entry completes. */
  replacements: Replacement[] = [];
  /** The token of the last entry that says that the group is empty, until it is committed. */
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
   * Whether a KIP-848 group has member changes that are not committed yet. An entry that affects the whole group must
   * not be appended ahead of them.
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

  /** Forgets an id that no member has joined with yet. Returns false if there is none. */
  dropPending(id: string): boolean {
    const pending = this.pending.get(id);
    if (pending !== undefined) this.deadlines.delete(pending);
    return this.pending.delete(id);
  }

  /** The member that sent a request, or the error for the request. */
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
    // New members keep their deadline, so that a client that has gone is removed even during a long rebalance.
    if (!member.isNew) this.deadlines.delete(member);
  }

  /** Removes and returns the member's parked request, so that the caller can respond to it. */
  release(member: Member): Parked | undefined {
    const { parked } = member;
    if (parked !== undefined) this.members.update(member, () => (member.parked = undefined));
    return parked;
  }
}
