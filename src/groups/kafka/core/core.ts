import { assert } from "#base";
import type { GroupAction } from "./action.ts";
import { GroupContext, RESUME } from "./context.ts";
import type { GroupHost } from "./context.ts";
import { endEmptying, expire, leave } from "./departure.ts";
import {
  describe,
  describeModern,
  type GroupDescription,
  type ModernDescription,
} from "./description.ts";
import { encodeDeletedEntry } from "./entry-codec.ts";
import { GROUP_ERROR } from "./error-codes.ts";
import type { DeleteEvent, GroupEvent, GroupRequest, RequestId } from "./event.ts";
import { endReplacements, join } from "./join.ts";
import { ModernGroup } from "./modern/group.ts";
import { consumerHeartbeat } from "./modern/heartbeat.ts";
import { renewSession } from "./modern/sessions.ts";
import { endMembers, flushMembers, rejectWaiting } from "./modern/storing.ts";
import { isAssigning, updateTargets } from "./modern/targets.ts";
import { commit, deleteOffsets, endOffsets, flushOffsets, rejectOffsets } from "./offsets.ts";
import { claim, type GroupUse, storeOwner, useOf } from "./owner.ts";
import { rejectionOf, rejectParked } from "./replies.ts";
import type { StoredGroup } from "./stored.ts";
import { endAssignment, heartbeat, sync } from "./sync.ts";

/**
 * The coordinator of one group, on the leader. `handle` is the only entry point: it takes an event with the time, and
 * returns what the driver has to do. Any monotonic clock works, because only differences matter.
 */
export class GroupCore {
  readonly #group: GroupContext;
  /** The time requested by the last `wakeAt` action, or Infinity once that time has passed. */
  #wakeAtMs = Infinity;

  /** `modern` holds the stored members, if the caller has already decoded them. */
  constructor(groupId: string, host: GroupHost, modern?: ModernGroup) {
    this.#group = new GroupContext(groupId, host);
    this.#group.owner = host.table.owner(groupId);
    this.#group.modern = modern;
  }

  get id(): string {
    return this.#group.id;
  }

  get owner(): string {
    return this.#group.owner;
  }

  get modern(): ModernGroup | undefined {
    return this.#group.modern;
  }

  get use(): GroupUse {
    return useOf(this.#group);
  }

  /** The number of bytes that the group's uncommitted changes will add to the `GroupTable`. */
  get reservedBytes(): number {
    return this.#group.reserved.bytes;
  }

  /** The approximate memory that the group uses. 0 if the group is idle, because this object is then dropped. */
  get bytes(): number {
    if (this.isIdle) return 0;
    const { id, protocolType, members, pending } = this.#group;
    return (
      GROUP_BYTES +
      id.length +
      protocolType.length +
      members.bytes +
      members.subscribers.bytes +
      (this.modern?.bytes ?? 0) +
      pending.size * PENDING_BYTES
    );
  }

  /** Whether the replicated table has all of this object's state, so that the object can be dropped. */
  get isIdle(): boolean {
    const { state, pending, appends, emptying, hasMembers, hasJournal } = this.#group;
    const isStored = appends.size === 0 && emptying === undefined && !hasJournal;
    return state === "empty" && !hasMembers && pending.size === 0 && isStored;
  }

  /** The group for DescribeGroups and ListGroups; undefined if it does not exist. */
  describe(): GroupDescription | undefined {
    return this.#group.isKnown ? describe(this.#group) : undefined;
  }

  /** The group for ConsumerGroupDescribe; undefined unless it is a modern group. */
  describeModern(): ModernDescription | undefined {
    return this.modern && describeModern(this.#group, this.modern);
  }

  /** `subject` identifies the requesting client, if clients are authenticated. */
  handle(event: GroupEvent, nowMs: number, subject = ""): GroupAction[] {
    const group = this.#group;
    group.nowMs = nowMs;
    group.subject = subject;
    if ("request" in event) claim(group, event);
    if (nowMs >= this.#wakeAtMs) this.#wakeAtMs = Infinity;
    this.#dispatch(event);
    if (group.modern !== undefined) this.#proceed(group.modern, event);
    // Store the owner only when handling a client request. If `appended` events did so too, each rejected append of the
    // owner would immediately trigger another, in a tight loop.
    if ("request" in event) storeOwner(group);
    const nextAtMs = group.deadlines.firstAtMs;
    // Request a wake-up only for an earlier deadline, so that heartbeats do not keep resetting the timer.
    if (nextAtMs < this.#wakeAtMs) {
      this.#wakeAtMs = nextAtMs;
      group.actions.push({ kind: "wakeAt", atMs: nextAtMs });
    }
    const { actions } = group;
    group.actions = [];
    return actions;
  }

  /**
   * Updates a modern group's target assignment, and appends its queued member changes. This runs once at the end of an
   * event, so an event that changes several members needs only one computation and one log entry.
   */
  #proceed(modern: ModernGroup, { kind }: GroupEvent): void {
    if (kind !== "tick" && kind !== "leave" && kind !== "consumerHeartbeat") return;
    const mayStep = kind === "tick" || modern.computation === undefined;
    if (mayStep && isAssigning(modern)) updateTargets(this.#group, modern);
    flushMembers(this.#group, modern);
  }

  #dispatch(event: GroupEvent): void {
    const group = this.#group;
    switch (event.kind) {
      case "join":
        join(group, event);
        break;
      case "sync":
        sync(group, event);
        break;
      case "heartbeat":
        heartbeat(group, event);
        break;
      case "consumerHeartbeat":
        consumerHeartbeat(group, event);
        break;
      case "leave":
        leave(group, event);
        break;
      case "commit":
        commit(group, event);
        break;
      case "deleteOffsets":
        if (group.isKnown) deleteOffsets(group, event);
        else this.#rejectUnknown(event);
        break;
      case "delete":
        if (group.isKnown) this.#delete(event);
        else this.#rejectUnknown(event);
        break;
      case "tick":
        expire(group);
        break;
      case "appended":
        this.#appended(event.token, event.isCommitted);
        break;
      case "elected":
        this.#restore(event.group);
        break;
      case "deposed":
        this.#depose();
    }
  }

  #rejectUnknown(event: GroupRequest): void {
    this.#group.reply(event.request, rejectionOf(event, GROUP_ERROR.groupNotFound));
  }

  #delete(event: DeleteEvent): void {
    const group = this.#group;
    if (group.state !== "empty" || group.hasMembers) {
      group.reply(event.request, rejectionOf(event, GROUP_ERROR.groupNotEmpty));
      return;
    }
    if (group.hasJournal) {
      group.reply(event.request, rejectionOf(event, GROUP_ERROR.coordinatorLoading));
      return;
    }
    // Flush queued offset commits first, so that the deletion removes them too.
    flushOffsets(group);
    group.append(encodeDeletedEntry(group.id), { kind: "deletion", request: event.request });
  }

  #appended(token: number, isCommitted: boolean): void {
    const group = this.#group;
    const purpose = group.appends.get(token);
    assert(purpose !== undefined, "each append has one outcome");
    group.appends.delete(token);
    group.endReservation(token);
    switch (purpose.kind) {
      case "owner":
        break;
      case "assignment":
        endAssignment(group, token, purpose.assignments, isCommitted);
        break;
      case "replacements":
        endReplacements(group, purpose.replacements, isCommitted);
        break;
      case "members":
        assert(group.modern !== undefined, "a group keeps its protocol while it has a journal");
        endMembers(group, group.modern, purpose.count, isCommitted);
        break;
      case "emptied":
        endEmptying(group, token, isCommitted);
        break;
      case "offsets":
        endOffsets(group, purpose.waiting, isCommitted);
        break;
      case "deletion":
        this.#endDeletion(token, purpose.request, isCommitted);
    }
  }

  #endDeletion(token: number, request: RequestId, isCommitted: boolean): void {
    const group = this.#group;
    const errorCode = isCommitted ? GROUP_ERROR.none : GROUP_ERROR.notCoordinator;
    group.reply(request, { kind: "delete", errorCode });
    if (!isCommitted) return;
    // While `emptying` is set, this object stays in memory to wait for the entry that marks the group as empty. A
    // deletion that was appended later supersedes that entry, so stop waiting.
    if (group.emptying !== undefined && group.emptying < token) group.emptying = undefined;
    if (this.isIdle) group.isKnown = false;
  }

  /**
   * Restores the group from its stored state, and restarts the session timers. The generation and the assignments are
   * kept, so a Raft leader change causes no rebalance: members only see a delayed heartbeat response.
   */
  #restore(stored: StoredGroup): void {
    const group = this.#group;
    assert(!group.isKnown, "the replicated state is the first event");
    group.isKnown = true;
    const { generation, protocolType, protocol, leader } = stored;
    Object.assign(group, { generation, protocolType, protocol, leader });
    if (stored.members.length > 0) group.state = "stable";
    for (const each of stored.members) {
      const state = { isNew: false, mustSync: false, parked: undefined };
      const member = { kind: "member", ...each, ...state } as const;
      group.members.add(member);
      group.renew(member);
    }
    if (stored.modern === undefined) return;
    group.modern ??= new ModernGroup(stored.modern);
    for (const member of group.modern.members.values()) renewSession(group, member);
    if (group.hasMembers) group.deadlines.set(RESUME, group.nowMs);
  }

  /** Rejects all waiting requests, because the next leader does not know about them. */
  #depose(): void {
    const group = this.#group;
    const errorCode = GROUP_ERROR.notCoordinator;
    for (const member of group.members) rejectParked(group, member, errorCode);
    if (group.modern !== undefined) rejectWaiting(group, group.modern);
    const offsets = [...group.waiting.requests];
    for (const purpose of group.appends.values()) {
      if (purpose.kind === "offsets") offsets.push(...purpose.waiting);
      if (purpose.kind !== "deletion") continue;
      group.reply(purpose.request, { kind: "delete", errorCode });
    }
    for (const waiting of offsets) rejectOffsets(group, waiting, errorCode);
    group.appends.clear();
    group.pending.clear();
    group.deadlines.clear();
  }
}

/** The approximate memory overhead of a group, and of a pending member (one that has an id but has not joined yet). */
const GROUP_BYTES = 2_048;
const PENDING_BYTES = 512;
