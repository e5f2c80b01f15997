import type { TopicSettings } from "#base";
import type { GroupReply } from "../action.ts";
import type { KnownTopic, KnownTopics } from "../assigned-topics.ts";
import type { GroupRequest, JoinEvent, SyncEvent } from "../event.ts";
import { Groups, type GroupsAction } from "../groups.ts";
import type { GroupProtocol } from "../stored.ts";
import { GroupTable } from "../table.ts";

type Body<K extends GroupReply["kind"]> = Extract<GroupReply, { readonly kind: K }>;
/** The request fields that a test can override, and the id of the group to send the request to. */
type Asked<K extends GroupRequest["kind"]> = Partial<
  Omit<Extract<GroupRequest, { readonly kind: K }>, "kind" | "request">
> & { readonly group?: string };

type Unnumbered<R extends GroupRequest = GroupRequest> = R extends GroupRequest
  ? Omit<R, "request">
  : never;

/** Encodes a Kafka consumer subscription. */
export function subscription(...topics: string[]): Uint8Array {
  const names = topics.flatMap((name) => [0, name.length, ...Buffer.from(name)]);
  return Uint8Array.from([0, 0, 0, 0, 0, topics.length, ...names]);
}

/** Encodes a Kafka consumer assignment of the first partition of each topic. */
export function assignment(...topics: string[]): Uint8Array {
  const partitions = [0, 0, 0, 1, 0, 0, 0, 0];
  const names = topics.flatMap((name) => [0, name.length, ...Buffer.from(name), ...partitions]);
  return Uint8Array.from([0, 0, 0, 0, 0, topics.length, ...names]);
}

export function protocols(...names: string[]): GroupProtocol[] {
  return names.map((name) => ({ name, metadata: subscription("orders") }));
}

/** A single leader whose log commits each entry immediately or, with `isSlow`, when `decide` is called. */
export class Lab {
  groups: Groups;
  readonly topics = new Map<
    string,
    { id: number; partitionCount: number; settings?: TopicSettings }
  >();
  readonly known: KnownTopics = {
    named: (name) => this.#named(name),
    withId: (id) => this.#named([...this.topics].find(([, topic]) => topic.id === id)?.[0] ?? ""),
  };
  readonly table = new GroupTable(this.known);
  nowMs = 0;
  /** The principal on whose behalf subsequent requests are sent. */
  subject = "";
  /** If true, entries stay uncommitted until `decide` is called. */
  isSlow = false;
  readonly entries: { readonly token: number; readonly payload: Uint8Array }[] = [];
  readonly replies = new Map<number, GroupReply>();
  #requests = 0;

  constructor(initialDelayMs = 0) {
    this.groups = new Groups({ initialDelayMs, topicNamed: (name) => this.topics.get(name) });
    this.groups.elected(this.table, 0);
  }

  #named(name: string): KnownTopic | undefined {
    const topic = this.topics.get(name);
    return topic && { name, settings: {}, ...topic };
  }

  /** The number of the last request. */
  get last(): number {
    return this.#requests;
  }

  /** Returns the reply to `request`, which defaults to the most recent request. */
  reply<K extends GroupReply["kind"]>(kind: K, request = this.last): Body<K> {
    const reply = this.replies.get(request);
    if (reply?.kind !== kind) throw new Error(`request ${request} has no reply of kind ${kind}`);
    return reply as Body<K>;
  }

  isWaiting(request = this.last): boolean {
    return !this.replies.has(request);
  }

  join(asked: Asked<"join"> = {}): number {
    const event: Omit<JoinEvent, "request"> = {
      kind: "join",
      version: 6,
      memberId: "",
      instanceId: null,
      uuid: `uuid${this.#requests + 1}`,
      clientId: "raw",
      clientHost: "/127.0.0.1",
      sessionTimeoutMs: 10_000,
      rebalanceTimeoutMs: 5_000,
      protocolType: "consumer",
      protocols: protocols("range"),
      ...asked,
    };
    return this.send(event, asked.group);
  }

  /**
   * Sends one JoinGroup to obtain a member id, and a second to join. Returns the member id and the second request's id.
   */
  enter(asked: Asked<"join"> = {}): { readonly id: string; readonly request: number } {
    this.join(asked);
    const id = this.reply("join").memberId;
    return { id, request: this.join({ ...asked, memberId: id }) };
  }

  sync(memberId: string, generationId: number, asked: Asked<"sync"> = {}): number {
    const event: Omit<SyncEvent, "request"> = {
      kind: "sync",
      memberId,
      generationId,
      instanceId: null,
      protocolType: null,
      protocolName: null,
      assignments: [],
      ...asked,
    };
    return this.send(event, asked.group);
  }

  heartbeat(memberId: string, generationId: number, asked: Asked<"heartbeat"> = {}): number {
    const event = {
      kind: "heartbeat",
      memberId,
      generationId,
      instanceId: null,
      ...asked,
    } as const;
    this.send(event, asked.group);
    return this.reply("heartbeat").errorCode;
  }

  leave(members: readonly (readonly [string, (string | null)?])[], version = 4): number {
    const senders = members.map(([memberId, instanceId = null]) => ({ memberId, instanceId }));
    return this.send({ kind: "leave", version, members: senders });
  }

  /** Sends an OffsetCommit, by default for offset 5 of partition 0. `asked` overrides fields of the request. */
  commit(memberId: string, generationId: number, asked: Asked<"commit"> = {}): number {
    const offset = { topicId: 7, partition: 0, offset: 5, leaderEpoch: -1, metadata: "m" };
    const event = {
      ...({ kind: "commit", version: 8, memberId, generationId, instanceId: null } as const),
      offsets: [offset],
      ...asked,
    };
    return this.send(event, asked.group);
  }

  /** The error code of the only partition of a commit. */
  committed(request = this.last): number | undefined {
    return this.reply("commit", request).errorCodes[0];
  }

  send(request: Unnumbered, group = "g"): number {
    this.#requests += 1;
    const event = { ...request, request: this.#requests } as GroupRequest;
    this.act(this.groups.handle(group, event, this.nowMs, this.subject));
    return this.#requests;
  }

  /** Commits all in-flight entries, or fails them if `isCommitted` is false. */
  decide(isCommitted = true): void {
    for (const { token, payload } of this.entries.splice(0)) {
      if (isCommitted) this.table.apply({ payload, appendedAt: this.nowMs });
      this.act(this.groups.appended(token, isCommitted, this.nowMs));
    }
  }

  /** Advances the clock, and fires each deadline at its scheduled time. */
  pass(ms: number): void {
    const untilMs = this.nowMs + ms;
    while (this.groups.nextAtMs <= untilMs) {
      this.nowMs = Math.max(this.nowMs, this.groups.nextAtMs);
      this.act(this.groups.tick(this.nowMs));
    }
    this.nowMs = untilMs;
  }

  /**
   * Simulates a leader change: discards the uncommitted entries, and starts a new `Groups` from the committed table.
   */
  changeLeader(): void {
    this.act(this.groups.deposed(this.nowMs));
    this.entries.length = 0;
    this.groups = new Groups({ initialDelayMs: 0, topicNamed: (name) => this.topics.get(name) });
    this.groups.elected(this.table, this.nowMs);
  }

  act(actions: readonly GroupsAction[]): void {
    for (const action of actions) {
      if (action.kind === "append") {
        this.entries.push(action);
      } else {
        if (this.replies.has(action.request)) throw new Error("a request has two replies");
        this.replies.set(action.request, action.body);
      }
    }
    if (!this.isSlow && this.entries.length > 0) this.decide();
  }
}
