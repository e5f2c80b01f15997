/**
 * Tracks facts about group members that their requests reveal and the coordinator does not keep. All times are
 * monotonic.
 */
import { systemClock } from "#base";
import type { KafkaCall } from "#protocols/kafka";
import * as limits from "../limits.ts";
import type { Expected } from "../patience.ts";
import { remember } from "./recent.ts";
import type { Requester } from "./topic-lookups.ts";

/** The fields that identify groups and members in Kafka's group requests. Each request type has only some of them. */
export interface GroupRequest {
  readonly groupId?: string;
  readonly groupIds?: readonly string[];
  readonly groupsNames?: readonly string[];
  readonly groups?: readonly (string | { readonly groupId: string })[];
  readonly memberId?: string;
  readonly memberEpoch?: number;
  readonly members?: readonly { readonly memberId: string }[];
  readonly protocolType?: string | null;
  readonly protocols?: readonly { readonly name: string; readonly metadata: Uint8Array }[];
  readonly subscribedTopicNames?: readonly string[] | null;
  readonly keyType?: number;
  readonly key?: string;
  readonly coordinatorKeys?: readonly string[];
}

export interface GroupResponse {
  readonly errorCode?: number;
  readonly memberId?: string | null;
  readonly assignment?: unknown;
}

export interface Member {
  /** Whether the member fetches while its handlers run. Of the known clients, only kafkajs does not. */
  readonly prefetches: boolean;
  readonly joinedAtMs: number;
  /** When the member received its partitions; Infinity between JoinGroup and SyncGroup. */
  readonly assignedAtMs: number;
}

/** The defaults for a member that joined before a restart with the same `dataDir`. */
const UNKNOWN: Member = { prefetches: true, joinedAtMs: 0, assignedAtMs: 0 };
const GROUP_KEY = 0;
const MEMBER_ID_REQUIRED = 79;
/**
 * Partition assignors that kafkajs does not offer. A member is assumed to be kafkajs if it offers none of them and
 * sends no client software name. The missing name alone is not enough, because some other clients omit it too.
 */
const STANDARD_ASSIGNORS = new Set(["range", "roundrobin", "sticky", "cooperative-sticky"]);

export class Members {
  readonly #byId = new Map<string, Member>();
  /**
   * For each group, the client that has looked up the coordinator and is expected to join. These are tracked because
   * some clients join in the background, after the application has finished starting.
   */
  readonly #joining = new Map<string, Expected & Requester>();
  readonly #committedAtMs = new Map<string, number>();
  /** The connections on which members talk to their coordinator. */
  readonly #established = new WeakSet<object>();

  of(memberId: string): Member {
    return this.#byId.get(memberId) ?? UNKNOWN;
  }

  committedAtMs(group: string): number {
    return this.#committedAtMs.get(group) ?? 0;
  }

  /** Maps each group to the client that has looked up the group's coordinator but has not joined yet. */
  get unjoined(): ReadonlyMap<string, Requester> {
    return this.#joining;
  }

  *joining(): Generator<Expected, void> {
    for (const [group, lookup] of this.#joining) {
      if (lookup.untilMs > systemClock.monotonic()) yield lookup;
      else if (!lookup.client.isConnected) this.#joining.delete(group);
    }
  }

  note(call: KafkaCall, request: GroupRequest, response: GroupResponse = {}): void {
    if (!this.#established.has(call.connection)) this.#noteNewcomer(call, request, response);
    if (call.api === "OffsetCommit" || call.api === "TxnOffsetCommit") {
      remember(this.#committedAtMs, request.groupId ?? "", systemClock.monotonic());
    }
    const memberId = response.memberId ?? request.memberId;
    if (!memberId || response.errorCode !== 0) return;
    this.#established.add(call.connection);
    const nowMs = systemClock.monotonic();
    const known = this.#byId.get(memberId) ?? { ...UNKNOWN, joinedAtMs: nowMs };
    if (call.api === "JoinGroup") {
      const isStandard = request.protocols?.some(({ name }) => STANDARD_ASSIGNORS.has(name));
      const prefetches = Boolean(call.connection.software) || isStandard === true;
      remember(this.#byId, memberId, { ...known, prefetches, assignedAtMs: Infinity });
    } else if ((response.assignment ?? null) !== null) {
      remember(this.#byId, memberId, { ...known, assignedAtMs: nowMs });
    }
  }

  /**
   * Tracks clients that are about to join a group. A FindCoordinator request or a MEMBER_ID_REQUIRED response adds the
   * group to `#joining`. Any other request for the group removes it, because the client has either joined or is an
   * admin client that never will.
   */
  #noteNewcomer(
    { api, clientId, connection }: KafkaCall,
    request: GroupRequest,
    { errorCode }: GroupResponse,
  ): void {
    const isLookup = api === "FindCoordinator";
    if (isLookup && request.keyType !== GROUP_KEY) return;
    const untilMs = systemClock.monotonic() + limits.joinWaitMs;
    const lookup = { untilMs, clientId, client: connection.client };
    for (const group of groupsIn(request)) {
      if (isLookup || errorCode === MEMBER_ID_REQUIRED) remember(this.#joining, group, lookup);
      else this.#joining.delete(group);
    }
  }
}

function groupsIn({
  key,
  coordinatorKeys,
  groupId,
  groupIds,
  groupsNames,
  groups,
}: GroupRequest): string[] {
  return [key, coordinatorKeys, groupId, groupIds, groupsNames, groups]
    .flat()
    .flatMap((each) => (typeof each === "object" ? each.groupId : each) || []);
}
