/**
 * The output of the gossip state machine: messages to send and events to report. The driver may handle them in any
 * order.
 */
import type {
  Address,
  Member,
  PacketMessage,
  Source,
  StreamMessage,
  UserEvent,
  Versions,
} from "./message.ts";

export interface OutgoingPacket {
  readonly to: Address;
  /** The name of the receiver, if known. */
  readonly name: string;
  /**
   * The receiver's protocol versions; undefined if it is not a known member. The packet gets a CRC only if the
   * receiver's maximum memberlist version supports it.
   */
  readonly versions: Versions | undefined;
  /** Encoded messages that fit into one packet. Several are sent as a compound message. */
  readonly parts: readonly Uint8Array[];
}

/**
 * A request to open a TCP stream and send one message. The driver passes the reply or the failure
 * to `step`, exactly once.
 */
export interface OutgoingStream {
  /** The stream id. The gossip core assigns the ids of outgoing streams. */
  readonly stream: number;
  readonly to: Address;
  readonly message: StreamMessage;
  /** The timeout of the whole exchange, from connecting to the last byte of the reply. */
  readonly timeoutMs: number;
}

/** The reply on a stream that a peer opened. The stream is closed afterwards. */
export interface StreamReply {
  /** The stream id. The driver assigns the ids of incoming streams. */
  readonly stream: number;
  /** Undefined if no reply is sent. */
  readonly message: StreamMessage | undefined;
}

export type KeyOperation = "install" | "use" | "remove" | "list";

/** A query received from another member. To reply, pass this object and the response payload to `respond`. */
export interface IncomingQuery {
  readonly time: number;
  readonly id: number;
  readonly name: string;
  readonly payload: Uint8Array;
  readonly from: string;
  readonly source: Source;
  readonly relayFactor: number;
  /** After this tick, a response is rejected. */
  readonly deadlineTick: number;
}

/** `leave`: the member left gracefully. `failed`: it vanished without notice. `reap`: it was removed from the list. */
export type MemberEventKind = "join" | "update" | "leave" | "failed" | "reap";

export type GossipEvent =
  | { readonly kind: MemberEventKind; readonly member: Member }
  | { readonly kind: "user"; readonly event: UserEvent }
  | { readonly kind: "query"; readonly query: IncomingQuery }
  /** A request to change or list the encryption keys. The driver applies it to its keyring and calls `respondKey`. */
  | {
      readonly kind: "key-request";
      readonly query: IncomingQuery;
      readonly operation: KeyOperation;
      /** Empty for `list`. */
      readonly key: Uint8Array;
    }
  /** Responses to a local query; `query` is the number returned by `query()`. */
  | { readonly kind: "query-ack"; readonly query: number; readonly from: string }
  | {
      readonly kind: "query-response";
      readonly query: number;
      readonly from: string;
      readonly payload: Uint8Array;
    }
  | { readonly kind: "query-done"; readonly query: number }
  /**
   * The result of `join()`: the peer replied, and its members were merged. The peer may not have
   * merged ours.
   */
  | { readonly kind: "joined"; readonly join: number; readonly membersCount: number }
  | { readonly kind: "join-failed"; readonly join: number; readonly text: string }
  /** This member's graceful leave is complete, so it need not respond to probes. The driver may close the sockets. */
  | { readonly kind: "left" }
  /**
   * Another address claims the name of a member that is considered alive. Reported at most once a
   * second.
   */
  | { readonly kind: "conflict"; readonly name: string; readonly claimed: Address }
  /**
   * According to the majority, this member's name belongs to another member, which is reachable. This process must
   * stop.
   */
  | { readonly kind: "conflict-lost"; readonly membersFor: number; readonly membersAsked: number }
  /** A probe was acknowledged over UDP, directly or through another member. */
  | { readonly kind: "probed"; readonly name: string; readonly latencyTicks: number }
  /** A member is suspected, by this member or by others. */
  | { readonly kind: "suspected"; readonly name: string; readonly from: string }
  /** A member responded only over TCP. UDP is blocked or broken on one side. */
  | { readonly kind: "tcp-only"; readonly name: string };

/** Counters of the core's actions and rejected input. */
export type CountName =
  | "probe_failed"
  | "refuted"
  | "member_name_invalid"
  | "member_limit"
  | "address_refused"
  | "versions_refused"
  | "address_conflict"
  | "name_conflict"
  | "incarnation_refused"
  | "time_refused"
  | "meta_refused"
  | "event_too_old"
  | "event_limit"
  | "query_too_old"
  | "query_limit"
  | "query_filter_refused"
  | "response_unknown"
  | "relay_limit"
  | "intent_limit"
  | "queue_limit"
  | "push_pull_refused"
  | "stream_refused";

export interface Ready {
  readonly packets: OutgoingPacket[];
  readonly streams: OutgoingStream[];
  readonly replies: StreamReply[];
  readonly events: GossipEvent[];
  readonly counts: Partial<Record<CountName, number>>;
}

function emptyReady(): Ready {
  return { packets: [], streams: [], replies: [], events: [], counts: {} };
}

/** Input from the driver. */
export type Input =
  /** A decoded UDP packet; compound messages are split. */
  | {
      readonly kind: "packet";
      readonly from: Address;
      readonly messages: readonly PacketMessage[];
    }
  /** The only message of a TCP stream that a peer opened. The next `Ready` contains exactly one reply to it. */
  | {
      readonly kind: "stream";
      readonly stream: number;
      readonly from: Address;
      readonly message: StreamMessage;
    }
  /** The reply on a stream that the core requested. */
  | { readonly kind: "stream-reply"; readonly stream: number; readonly message: StreamMessage }
  | { readonly kind: "stream-failed"; readonly stream: number; readonly text: string };

/** Collects the content of the next `Ready`. */
export class ReadyBuilder {
  #ready = emptyReady();

  packet(packet: OutgoingPacket): void {
    this.#ready.packets.push(packet);
  }

  stream(stream: OutgoingStream): void {
    this.#ready.streams.push(stream);
  }

  reply(reply: StreamReply): void {
    this.#ready.replies.push(reply);
  }

  event(event: GossipEvent): void {
    this.#ready.events.push(event);
  }

  count(name: CountName): void {
    this.#ready.counts[name] = (this.#ready.counts[name] ?? 0) + 1;
  }

  take(): Ready {
    const ready = this.#ready;
    this.#ready = emptyReady();
    return ready;
  }
}

/** The events that `membership` delivers to its subscribers and to tools. */
export type MembershipEvent =
  | { readonly kind: MemberEventKind; readonly member: Member }
  | {
      readonly kind: "user";
      readonly name: string;
      readonly payload: Uint8Array;
      /** Lamport time of the event. */
      readonly time: number;
      readonly coalesce: boolean;
    }
  /** A query from another member. Respond to it with `membership.respond(query, payload)`. */
  | { readonly kind: "query"; readonly query: IncomingQuery }
  /** `count` events were dropped because the reader was slow. `members()` has the current state. */
  | { readonly kind: "lost"; readonly count: number };

export type QueryReply =
  | { readonly kind: "ack"; readonly from: string }
  | { readonly kind: "response"; readonly from: string; readonly payload: Uint8Array };

/** The result of a key operation on all members. */
export interface KeyReport {
  /** How many members were asked, and how many responded. A reported failure counts as a response. */
  readonly asked: number;
  readonly answered: number;
  readonly failed: number;
  /** The messages that members returned, mostly errors, by member name. */
  readonly messages: ReadonlyMap<string, string>;
  /** For each key in base64: how many members have it installed, and how many use it as their primary key. */
  readonly keys: ReadonlyMap<string, number>;
  readonly primaryKeys: ReadonlyMap<string, number>;
}
