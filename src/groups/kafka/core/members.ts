import { UsageBySubject } from "#base";
import type { GroupProtocol, StoredMember } from "./stored.ts";
import type { RequestId } from "./event.ts";
import { Subscribers, topicsOf } from "./subscription.ts";

/**
 * A JoinGroup or SyncGroup request whose response is delayed until other members have sent their requests, or until a
 * log entry is committed.
 */
export type Parked =
  | { readonly kind: "join"; readonly request: RequestId; readonly version: number }
  | { readonly kind: "sync"; readonly request: RequestId };

export interface Member extends StoredMember {
  readonly kind: "member";
  sessionTimeoutMs: number;
  rebalanceTimeoutMs: number;
  protocols: readonly GroupProtocol[];
  assignment: Uint8Array;
  /** True until the coordinator responds to the member's first JoinGroup. */
  isNew: boolean;
  /** The member has joined the generation, but not asked for its assignment. */
  mustSync: boolean;
  parked: Parked | undefined;
}

/** The fixed memory overhead of a member, excluding its strings and metadata. */
const MEMBER_BYTES = 256;

/**
 * The members of a group, in join order. The totals that a rebalance needs, such as the number of joined members, are
 * updated incrementally. Handling one member's request therefore does not iterate over all members.
 */
export class GroupMembers {
  readonly #byId = new Map<string, Member>();
  readonly #idByInstance = new Map<string, string>();
  /** The number of members that support each protocol. */
  readonly #supporters = new UsageBySubject();
  readonly subscribers: Subscribers = new Subscribers();
  #joining = 0;
  #bytes = 0;

  get size(): number {
    return this.#byId.size;
  }

  /** The approximate memory for all members, without assignments. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The number of members that have sent JoinGroup and are waiting for the response. */
  get joining(): number {
    return this.#joining;
  }

  /** The largest rebalance timeout. Looks at all members. */
  get rebalanceTimeoutMs(): number {
    let largest = 0;
    for (const member of this) largest = Math.max(largest, member.rebalanceTimeoutMs);
    return largest;
  }

  get(id: string): Member | undefined {
    return this.#byId.get(id);
  }

  /** The id of the static member with this name. */
  idOf(instanceId: string): string | undefined {
    return this.#idByInstance.get(instanceId);
  }

  [Symbol.iterator](): IterableIterator<Member> {
    return this.#byId.values();
  }

  add(member: Member): void {
    this.#byId.set(member.id, member);
    if (member.instanceId !== null) this.#idByInstance.set(member.instanceId, member.id);
    this.#countTopics(member.protocols, 1);
    this.#count(member, 1);
  }

  remove(member: Member): void {
    this.#byId.delete(member.id);
    if (member.instanceId !== null) this.#idByInstance.delete(member.instanceId);
    this.#countTopics(member.protocols, -1);
    this.#count(member, -1);
  }

  update(member: Member, change: (member: Member) => void): void {
    const { protocols } = member;
    this.#count(member, -1);
    change(member);
    this.#count(member, 1);
    if (member.protocols === protocols) return;
    this.#countTopics(member.protocols, 1);
    this.#countTopics(protocols, -1);
  }

  /** Whether all members support one of these protocols. */
  shareOneOf(protocols: readonly GroupProtocol[]): boolean {
    return protocols.some(({ name }) => this.#isShared(name));
  }

  /** The protocol with the most votes: each member votes for its first protocol that all members support. */
  vote(): string {
    const votes = new Map<string, number>();
    let winner = "";
    for (const { protocols } of this) {
      const choice = protocols.find(({ name }) => this.#isShared(name))?.name ?? "";
      votes.set(choice, (votes.get(choice) ?? 0) + 1);
    }
    for (const [name, count] of votes) if (count > (votes.get(winner) ?? 0)) winner = name;
    return winner;
  }

  #isShared(protocol: string): boolean {
    return this.size > 0 && this.#supporters.of(protocol) === this.size;
  }

  #countTopics(protocols: readonly GroupProtocol[], sign: 1 | -1): void {
    this.subscribers.count(topicsOf(protocols), sign);
  }

  #count(member: Member, sign: 1 | -1): void {
    this.#bytes += sign * memberBytes(member);
    if (member.parked?.kind === "join") this.#joining += sign;
    for (const name of new Set(member.protocols.map((protocol) => protocol.name))) {
      this.#supporters.add(name, sign);
    }
  }
}

/**
 * The approximate memory for a member. The instance and client ids count twice, because the member id begins with one
 * of them.
 */
export function memberBytes({
  instanceId,
  clientId,
  protocols,
}: Pick<Member, "instanceId" | "clientId" | "protocols">): number {
  let bytes = MEMBER_BYTES + 2 * (instanceId?.length ?? 0) + 2 * clientId.length;
  for (const { name, metadata } of protocols) bytes += name.length + metadata.length;
  return bytes;
}
