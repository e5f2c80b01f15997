import { ProglogError } from "#base";
import type { GossipContext } from "./context.ts";
import { LamportClock } from "./lamport.ts";
import { Leave } from "./leave.ts";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "./limits.ts";
import type { SwimMember } from "./member.ts";
import type { Alive, SerfMessage, SerfState, Tags, UserEvent } from "./message.ts";
import { CONFLICT_QUERY, NameVote } from "./name-vote.ts";
import type { Call } from "./name-vote.ts";
import type { Clocks, QueryOptions } from "./options.ts";
import { INTERNAL_PREFIX, Queries } from "./queries.ts";
import type { IncomingQuery, KeyOperation } from "./ready.ts";
import { Roster } from "./roster.ts";
import { EventLog } from "./seen-events.ts";
import type { QueueName, Sender } from "./sender.ts";
import type { MemberStates, StatesListener } from "./states.ts";

const KEY_OPERATIONS: readonly KeyOperation[] = ["install", "use", "remove", "list"];

/** The name of the internal query for an operation, such as `_serf_install-key`. */
export function keyQueryName(operation: KeyOperation): string {
  return `${INTERNAL_PREFIX}${operation}-${operation === "list" ? "keys" : "key"}`;
}

/**
 * The Serf protocol, which runs on top of SWIM. It handles Serf's messages, which travel inside SWIM `user` messages,
 * and derives each member's Serf status from its SWIM state.
 */
export class Serf implements StatesListener {
  readonly roster: Roster;
  readonly queries: Queries;
  readonly clocks: Readonly<Record<"members" | "events" | "queries", LamportClock>>;
  readonly #context: GossipContext;
  readonly #sender: Sender;
  readonly #events: EventLog;
  readonly #vote: NameVote;
  #leave: Leave | undefined;
  #conflictToldTick = 0;

  constructor(
    context: GossipContext,
    sender: Sender,
    times: Clocks,
    { tags, call }: { readonly tags: () => Tags; readonly call: Call },
  ) {
    this.#context = context;
    this.#sender = sender;
    const members = new LamportClock(times.time);
    this.roster = new Roster(context, members, () => this.announceJoin());
    this.#events = new EventLog(context, times.eventTime);
    this.queries = new Queries(context, sender, this.roster, times.queryTime, tags, (query) =>
      this.#asked(query),
    );
    this.clocks = { members, events: this.#events.clock, queries: this.queries.clock };
    this.#vote = new NameVote(context, this.queries, this.roster, call);
  }

  get times(): Clocks {
    const { members, events, queries } = this.clocks;
    return { time: members.time, eventTime: events.time, queryTime: queries.time };
  }

  get phase(): Leave["phase"] {
    return this.#leave?.phase ?? "alive";
  }

  conflict({ name }: SwimMember, { address }: Alive): void {
    const { outbox, now } = this.#context;
    if (name === this.#context.name) this.#vote.begin(address);
    if (now < this.#conflictToldTick) return;
    this.#conflictToldTick = now + this.#context.ticks(limits.gossipComplaintIntervalMs);
    outbox.event({ kind: "conflict", name, claimed: address });
  }

  /** Serf's part of a push/pull: the status of all members, and recent events. */
  local(): SerfState {
    const entries = [...this.roster.values()];
    return {
      kind: "serf-state",
      ...this.times,
      statusTimes: new Map(entries.map(({ name, statusTime }) => [name, statusTime])),
      leftNames: this.roster.with("left").map(({ name }) => name),
      events: this.#events.slots(),
    };
  }

  merge(state: SerfState, join: boolean, ignoreOld: boolean): void {
    const { members, events, queries } = this.clocks;
    const believed = [
      members.admits(state.time),
      events.admits(state.eventTime),
      queries.admits(state.queryTime),
    ];
    if (!believed.every(Boolean)) {
      this.#context.outbox.count("time_refused");
      return;
    }
    const { name } = this.#context;
    const before = this.roster.get(name)?.statusTime ?? 0;
    this.#mergeAdmitted(state, join && ignoreOld);
    // If the peer has a newer status for this member than we do, that status dates from before a restart and may be a
    // leave. Broadcast a new join intent to override it.
    if ((state.statusTimes.get(name) ?? 0) > before && this.phase === "alive") this.announceJoin();
  }

  /**
   * Merges a peer's Serf state by replaying it as individual leave intents, join intents and user events. Leave intents
   * come first, because a leave intent would be ignored as stale after a join intent with the same Lamport time.
   */
  #mergeAdmitted(state: SerfState, ignoreOld: boolean): void {
    const { clocks, roster } = this;
    // A clock holds the next time to use, so the latest time that the peer has seen is one less.
    clocks.members.witness(state.time - 1);
    clocks.events.witness(state.eventTime - 1);
    clocks.queries.witness(state.queryTime - 1);
    const left = new Set(state.leftNames);
    for (const name of left) {
      const time = state.statusTimes.get(name);
      if (time === undefined || !clocks.members.admits(time)) continue;
      roster.leaveIntent({ kind: "leave-intent", time, name, prune: false });
    }
    for (const [name, time] of state.statusTimes) {
      if (left.has(name) || !clocks.members.admits(time)) continue;
      roster.joinIntent({ kind: "join-intent", time, name });
    }
    if (ignoreOld) this.#events.ignoreBefore(state.eventTime);
    for (const { time, events: slot } of state.events) {
      if (!clocks.events.admits(time)) continue;
      for (const { name, payload } of slot) {
        this.#events.take({ kind: "user-event", time, name, payload, coalesce: false });
      }
    }
  }

  /** Handles a Serf message from a packet. */
  take(message: SerfMessage): void {
    switch (message.kind) {
      case "leave-intent":
      case "join-intent":
        if (!this.#admits(this.clocks.members, message.time)) return;
        if (message.name.length > limits.gossipNameCharsMax) {
          this.#context.outbox.count("member_name_invalid");
          return;
        }
        this.#pass("intents", message, this.#intent(message));
        return;
      case "user-event":
        if (!this.#admits(this.clocks.events, message.time)) return;
        this.#pass("events", message, this.#events.take(message));
        return;
      case "query":
        if (!this.#admits(this.clocks.queries, message.time)) return;
        this.#pass("queries", message, this.queries.take(message));
        return;
      case "query-response":
        this.queries.response(message);
        return;
      case "relay": {
        const { destination: to } = message;
        this.#sender.sendOnly(to, to.name, { kind: "user", message: message.message });
        return;
      }
      case "conflict-response":
      case "key-request":
      case "key-response":
        // These kinds are valid only as the payload of a query or query response, so ignore them here.
        return;
    }
  }

  /** Broadcasts a join intent for this member, after a join or to refute a false leave intent. */
  announceJoin(): void {
    const { time } = this.clocks.members;
    const intent = { kind: "join-intent", time, name: this.#context.name } as const;
    this.roster.joinIntent(intent);
    this.#sender.broadcastSerf("intents", intent);
  }

  leave(states: MemberStates): void {
    this.#leave ??= new Leave(this.#context, this.#sender, states, this.roster);
    this.#leave.begin();
  }

  forceLeave(name: string, prune: boolean): boolean {
    if (this.roster.get(name) === undefined) return false;
    const time = this.clocks.members.increment();
    const intent = { kind: "leave-intent", time, name, prune } as const;
    this.roster.leaveIntent(intent);
    this.#sender.broadcastSerf("intents", intent);
    return true;
  }

  userEvent(name: string, payload: Uint8Array, coalesce: boolean): void {
    const bytes = new TextEncoder().encode(name).length + payload.length;
    if (bytes > baseLimits.gossipEventBytesMax) {
      const sentence = `the event's name and payload total ${bytes} bytes; at most ${baseLimits.gossipEventBytesMax} are allowed`;
      throw new ProglogError("INVALID_ARGUMENT", sentence);
    }
    const time = this.clocks.events.increment();
    const event: UserEvent = { kind: "user-event", time, name, payload, coalesce };
    this.#events.take(event);
    this.#sender.broadcastSerf("events", event);
  }

  /** Sends a query from this member and returns its id. The responses are reported as events in `Ready`. */
  query(options: QueryOptions): number {
    const { outbox } = this.#context;
    // The query's id is the current Lamport time. `ask` returns it too late for the callbacks, because it already calls
    // `acked` for this member's own acknowledgement.
    const query = this.queries.clock.time;
    this.queries.ask(options, {
      acked: (from) => outbox.event({ kind: "query-ack", query, from }),
      responded: (from, payload) => outbox.event({ kind: "query-response", query, from, payload }),
      done: () => outbox.event({ kind: "query-done", query }),
    });
    return query;
  }

  #intent(message: SerfMessage & { kind: "leave-intent" | "join-intent" }): boolean {
    if (message.kind === "join-intent") return this.roster.joinIntent(message);
    return this.roster.leaveIntent(message);
  }

  /** Rebroadcasts a received message unchanged, if this member has not seen it before (`isNews`). */
  #pass(queue: Exclude<QueueName, "members">, message: SerfMessage, isNews: boolean): void {
    if (isNews && !this.#sender.broadcastSerf(queue, message)) {
      this.#context.outbox.count("event_limit");
    }
  }

  #admits(clock: LamportClock, time: number): boolean {
    const isAdmitted = clock.admits(time);
    if (!isAdmitted) this.#context.outbox.count("time_refused");
    return isAdmitted;
  }

  #asked(query: IncomingQuery): void {
    const { outbox, codec } = this.#context;
    if (!query.name.startsWith(INTERNAL_PREFIX)) {
      outbox.event({ kind: "query", query });
      return;
    }
    if (query.name === CONFLICT_QUERY) {
      this.#vote.respond(query);
      return;
    }
    const operation = KEY_OPERATIONS.find((each) => keyQueryName(each) === query.name);
    // This is `_serf_ping` or an unknown internal query. Neither gets a response beyond the acknowledgement.
    if (operation === undefined) return;
    const request = codec.decodeSerf(query.payload);
    if (operation !== "list" && request?.kind !== "key-request") return;
    const key = request?.kind === "key-request" ? request.key : new Uint8Array();
    outbox.event({ kind: "key-request", query, operation, key });
  }
}
