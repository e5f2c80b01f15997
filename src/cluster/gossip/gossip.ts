import { below, chance, ProglogError } from "#base";
import { GossipContext } from "./context.ts";
import * as limits from "./limits.ts";
import { isMemberName } from "./member.ts";
import type {
  Address,
  KeyResponse,
  Member,
  PacketMessage,
  StreamMessage,
  Tags,
} from "./message.ts";
import type { Clocks, GossipOptions, JoinOptions, QueryOptions } from "./options.ts";
import { ackOf, Prober } from "./probe.ts";
import { PushPuller } from "./push-pull.ts";
import type { IncomingQuery, Input, Ready } from "./ready.ts";
import { Sender } from "./sender.ts";
import { Serf } from "./serf.ts";
import { MemberStates } from "./states.ts";
import { Streams } from "./streams.ts";

/** The state of the gossip core, for metrics and `serf info`. */
export interface GossipStatus {
  readonly membersByStatus: Readonly<Record<Member["status"], number>>;
  /** 0 is healthy; see `Awareness`. */
  readonly healthScore: number;
  readonly incarnation: number;
  readonly suspicionsCount: number;
  readonly memberQueueLength: number;
  readonly intentQueueLength: number;
  readonly eventQueueLength: number;
  readonly queryQueueLength: number;
  readonly clocks: Clocks;
  readonly phase: "alive" | "leaving" | "left";
}

/**
 * The membership state machine, which has no clock or I/O. After each call, the driver fetches the resulting work from
 * `ready()` and performs it.
 */
export class Gossip {
  readonly #context: GossipContext;
  readonly #sender: Sender;
  readonly #states: MemberStates;
  readonly #serf: Serf;
  readonly #prober: Prober;
  readonly #streams: Streams;
  readonly #pushPuller: PushPuller;
  #tags: Tags;

  /** Throws `INVALID_ARGUMENT` if the name or the tags are too long. */
  constructor(options: GossipOptions) {
    checkName(options.name);
    const context = new GossipContext(options);
    this.#context = context;
    this.#tags = options.tags;
    this.#sender = new Sender(context, options.packetOverheadBytes ?? 0);
    const times = options.clocks ?? { time: 1, eventTime: 1, queryTime: 1 };
    this.#serf = new Serf(context, this.#sender, times, {
      tags: () => this.#tags,
      call: (to, name, ms, onAck) => this.#prober.call(to, name, ms, onAck),
    });
    const meta = this.#encodeTags(options.tags);
    this.#states = new MemberStates(context, this.#sender, this.#serf, meta);
    this.#streams = new Streams(context);
    this.#prober = new Prober(context, this.#sender, this.#states, this.#streams);
    this.#pushPuller = new PushPuller(context, this.#states, this.#streams, this.#serf);
    this.#start();
  }

  /** Handles an input. Never throws, whatever a peer has sent. */
  step(input: Input): void {
    switch (input.kind) {
      case "packet":
        for (const message of input.messages) this.#packet(message, input.from);
        return;
      case "stream":
        this.#context.outbox.reply({ stream: input.stream, message: this.#replyTo(input.message) });
        return;
      case "stream-reply":
        this.#streams.take(input.stream)?.replied(input.message);
        return;
      case "stream-failed":
        this.#streams.take(input.stream)?.failed(input.text);
        return;
    }
  }

  /**
   * Advances the time by `ticks * tickMs`. If the process was paused, the driver reads its sockets before calling this,
   * and skips the missed ticks. Otherwise probes would time out only because this member could not read their acks.
   */
  tick(ticks = 1): void {
    this.#context.schedule.advance(ticks);
  }

  /** The number of ticks until the next scheduled task; at least 1. Until then, only inputs can change the state. */
  get ticksUntilDue(): number {
    return this.#context.schedule.ticksUntilDue;
  }

  /** Returns the work that has accumulated since the last call. */
  ready(): Ready {
    return this.#context.outbox.take();
  }

  /** All known members, including this one, sorted by name. */
  members(): readonly Member[] {
    const { roster } = this.#serf;
    return [...roster.values()]
      .map((entry) => roster.view(entry))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  member(name: string): Member | undefined {
    const entry = this.#serf.roster.get(name);
    return entry === undefined ? undefined : this.#serf.roster.view(entry);
  }

  status(): GossipStatus {
    const membersByStatus = { alive: 0, leaving: 0, left: 0, failed: 0 };
    for (const { status } of this.#serf.roster.values()) membersByStatus[status] += 1;
    const { members, events, queries } = this.#sender.queues;
    return {
      membersByStatus,
      healthScore: this.#context.awareness.score,
      incarnation: this.#states.self.incarnation,
      suspicionsCount: this.#context.members.values().filter(({ state }) => state === "suspect")
        .length,
      memberQueueLength: members.length,
      intentQueueLength: this.#sender.queues.intents.length,
      eventQueueLength: events.length,
      queryQueueLength: queries.length,
      clocks: this.#serf.times,
      phase: this.#serf.phase,
    };
  }

  /** Exchanges states with the member at `to`. Returns an id that the `joined` or `join-failed` event carries. */
  join(to: Address, options: JoinOptions = {}): number {
    const { outbox } = this.#context;
    const join: number = this.#pushPuller.join(to, options.ignoreOld ?? false, {
      done: (membersCount) => {
        this.#serf.announceJoin();
        outbox.event({ kind: "joined", join, membersCount });
      },
      failed: (text) => outbox.event({ kind: "join-failed", join, text }),
    });
    return join;
  }

  /** Starts a graceful leave, which ends with the event `left`. The object cannot join again. */
  leave(): void {
    this.#serf.leave(this.#states);
  }

  /** Throws `INVALID_ARGUMENT` if the encoded tags are too long. */
  setTags(tags: Tags): void {
    const meta = this.#encodeTags(tags);
    this.#tags = tags;
    this.#states.setMeta(meta);
  }

  /** Throws `INVALID_ARGUMENT` if name and payload are too long. */
  userEvent(name: string, payload: Uint8Array, coalesce = false): void {
    this.#serf.userEvent(name, payload, coalesce);
  }

  /** Returns the id that the query's events carry. Throws `INVALID_ARGUMENT` or `RESOURCE_EXHAUSTED`. */
  query(options: QueryOptions): number {
    return this.#serf.query(options);
  }

  /** Responds to another member's query, at most once. Throws `DEADLINE_EXCEEDED` or `INVALID_ARGUMENT`. */
  respond(query: IncomingQuery, payload: Uint8Array): void {
    this.#serf.queries.respond(query, payload);
  }

  respondKey(query: IncomingQuery, response: KeyResponse): void {
    this.respond(query, this.#context.codec.encodeSerf(response));
  }

  /** Broadcasts a leave intent on behalf of a failed member. Returns false if no member has this name. */
  forceLeave(name: string, prune = false): boolean {
    return this.#serf.forceLeave(name, prune);
  }

  #start(): void {
    const context = this.#context;
    this.#states.start();
    this.#prober.start();
    this.#pushPuller.start();
    const gossipMs = (): number => context.profile.gossipIntervalMs;
    context.repeat(
      gossipMs,
      () => this.#sender.gossip(),
      () => this.#sender.isIdle,
    );
    const reapTicks = (): number => context.ticks(limits.gossipReapIntervalMs);
    context.schedule.every(reapTicks(), reapTicks, () => {
      this.#serf.roster.sweep();
      this.#states.tombstones.sweep();
    });
    const reconnectMs = (): number => limits.gossipReconnectIntervalMs;
    context.repeat(reconnectMs, () => this.#reconnect());
  }

  /**
   * Tries to rejoin a random failed member. After a network partition, each side considers the other failed and stops
   * sending to it, so the two sides would otherwise never reconnect.
   */
  #reconnect(): void {
    if (this.#states.self.leaving) return;
    const { random } = this.#context;
    const failed = this.#serf.roster.with("failed");
    const target = failed[below(random, failed.length)];
    if (target === undefined) return;
    // With this probability, the cluster as a whole contacts each failed member about once per interval.
    const alive = Math.max(1, this.#serf.roster.with("alive", "leaving").length);
    if (!chance(random, failed.length / alive)) return;
    const ignore = (): void => undefined;
    this.#pushPuller.join(target.address, false, { done: ignore, failed: ignore });
  }

  #packet(message: PacketMessage, from: Address): void {
    switch (message.kind) {
      case "ping":
        this.#prober.ping(message, from);
        return;
      case "indirect-ping":
        this.#prober.indirectPing(message, from);
        return;
      case "ack":
        this.#prober.ack(message);
        return;
      case "nack":
        this.#prober.nack(message);
        return;
      case "alive":
        this.#states.alive(message);
        return;
      case "suspect":
        this.#states.suspect(message);
        return;
      case "dead":
        this.#states.dead(message);
        return;
      case "user":
        this.#serf.take(message.message);
        return;
    }
  }

  /** Handles a message on an incoming TCP stream. Returns the reply to send, if there is one. */
  #replyTo(message: StreamMessage): StreamMessage | undefined {
    switch (message.kind) {
      case "push-pull":
        return this.#pushPuller.respond(message);
      case "ping": {
        const { name, sequence } = message;
        if (name !== "" && name !== this.#context.name) return undefined;
        return ackOf(sequence);
      }
      case "user":
        this.#serf.take(message.message);
        return undefined;
      case "ack":
      case "error":
        this.#context.outbox.count("stream_refused");
        return undefined;
    }
  }

  #encodeTags(tags: Tags): Uint8Array {
    const meta = this.#context.codec.encodeTags(tags);
    if (meta.length > limits.gossipMetaBytesMax) {
      const sentence =
        `the encoded tags are ${meta.length} bytes; the limit is ${limits.gossipMetaBytesMax}. ` +
        "They include all advertised addresses and the rack: use shorter names, or fewer tags";
      throw new ProglogError("INVALID_ARGUMENT", sentence);
    }
    return meta;
  }
}

function checkName(name: string): void {
  if (isMemberName(name)) return;
  const sentence = `a member name must be 1 to ${limits.gossipNameCharsMax} characters long, not ${name.length}`;
  throw new ProglogError("INVALID_ARGUMENT", sentence);
}
