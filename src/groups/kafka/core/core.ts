import { assert } from "#base";
import type { GroupAction } from "./action.ts";
import { GroupContext } from "./context.ts";
import type { GroupHost } from "./context.ts";
import { expire, leave } from "./departure.ts";
import { type GroupDescription, describe } from "./description.ts";
import { encodeDeletedEntry } from "./entry-codec.ts";
import { GROUP_ERROR } from "./error-codes.ts";
import type { DeleteEvent, GroupEvent, GroupRequest, RequestId } from "./event.ts";
import { endReplacements, join } from "./join.ts";
import { commit, deleteOffsets, endOffsets, flushOffsets, refuse } from "./offsets.ts";
import { claim, type GroupUse, storeOwner, useOf } from "./owner.ts";
import { refusalOf, refuseParked } from "./replies.ts";
import type { StoredGroup } from "./stored.ts";
import { endAssignment, heartbeat, sync } from "./sync.ts";

/**
 * The coordinator of one group, on the leader. `handle` is the only way in: it takes an event with
 * the time, and returns what the driver has to do. Any clock that never goes back is right, because
 * only differences matter.
 */
export class GroupCore {
  readonly #group: GroupContext;
  /** The time of the last `wakeAt`, until it has passed. */
  #wakeAtMs = Infinity;

  constructor(groupId: string, host: GroupHost) {
    this.#group = new GroupContext(groupId, host);
    this.#group.owner = host.table.owner(groupId);
  }

  get id(): string {
    return this.#group.id;
  }

  get owner(): string {
    return this.#group.owner;
  }

  get use(): GroupUse {
    return useOf(this.#group);
  }

  /** The bytes by which its entries in flight enlarge the table. */
  get reservedBytes(): number {
    return this.#group.reserved.bytes;
  }

  /** The approximate memory for the group, as long as it has members or requests. */
  get bytes(): number {
    if (this.isIdle) return 0;
    const { id, protocolType, members, pending } = this.#group;
    return (
      GROUP_BYTES +
      id.length +
      protocolType.length +
      members.bytes +
      members.topicsBytes +
      pending.size * PENDING_BYTES
    );
  }

  /** Whether the replicated table says everything that this object knows. */
  get isIdle(): boolean {
    const { state, pending, appends, emptying } = this.#group;
    const isStored = appends.size === 0 && emptying === undefined;
    return state === "empty" && pending.size === 0 && isStored;
  }

  /** The group for DescribeGroups and ListGroups; undefined if it does not exist. */
  describe(): GroupDescription | undefined {
    return this.#group.isKnown ? describe(this.#group) : undefined;
  }

  /** `subject`: the client of a request, if clients have identities. */
  handle(event: GroupEvent, nowMs: number, subject = ""): GroupAction[] {
    const group = this.#group;
    group.nowMs = nowMs;
    group.subject = subject;
    if ("request" in event) claim(group, event);
    if (nowMs >= this.#wakeAtMs) this.#wakeAtMs = Infinity;
    this.#dispatch(event);
    // Only requests store it, so that a log that refuses entries is not asked without a pause.
    if ("request" in event) storeOwner(group);
    const nextAtMs = group.deadlines.firstAtMs;
    // A later deadline is announced when the earlier one has passed: not after each heartbeat.
    if (nextAtMs < this.#wakeAtMs) {
      this.#wakeAtMs = nextAtMs;
      group.actions.push({ kind: "wakeAt", atMs: nextAtMs });
    }
    const { actions } = group;
    group.actions = [];
    return actions;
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
      case "leave":
        leave(group, event);
        break;
      case "commit":
        commit(group, event);
        break;
      case "deleteOffsets":
        if (group.isKnown) deleteOffsets(group, event);
        else this.#refuseUnknown(event);
        break;
      case "delete":
        if (group.isKnown) this.#delete(event);
        else this.#refuseUnknown(event);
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

  #refuseUnknown(event: GroupRequest): void {
    this.#group.reply(event.request, refusalOf(event, GROUP_ERROR.groupNotFound));
  }

  #delete(event: DeleteEvent): void {
    const group = this.#group;
    if (group.state !== "empty") {
      group.reply(event.request, refusalOf(event, GROUP_ERROR.groupNotEmpty));
      return;
    }
    // Offsets that were committed before are deleted too.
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
      case "emptied":
        if (isCommitted && group.emptying === token) group.emptying = undefined;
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
    // An earlier state does not matter any more, whether it was stored or not.
    if (group.emptying !== undefined && group.emptying < token) group.emptying = undefined;
    if (this.isIdle) group.isKnown = false;
  }

  /** Members notice a change of the leader only by a late heartbeat: there is no rebalance. */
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
  }

  /** Answers everything that waits, because the next leader does not know of it. */
  #depose(): void {
    const group = this.#group;
    const errorCode = GROUP_ERROR.notCoordinator;
    for (const member of group.members) refuseParked(group, member, errorCode);
    const offsets = [...group.waiting.requests];
    for (const purpose of group.appends.values()) {
      if (purpose.kind === "offsets") offsets.push(...purpose.waiting);
      if (purpose.kind !== "deletion") continue;
      group.reply(purpose.request, { kind: "delete", errorCode });
    }
    for (const waiting of offsets) refuse(group, waiting, errorCode);
    group.appends.clear();
    group.pending.clear();
    group.deadlines.clear();
  }
}

/** The approximate memory for a group, and for an id without a member. */
const GROUP_BYTES = 2_048;
const PENDING_BYTES = 512;
