/**
 * All messages of memberlist and Serf as plain objects. The fields match the wire format under
 * different names; the codec encodes them (`transport/gossip/message.ts`).
 *
 * Addresses (4 or 16 bytes) and `meta` (the encoded tags) are kept exactly as received, because
 * peers compare them byte by byte.
 */

/** The address of a member: IPv4 (4 bytes, or 16 if mapped) or IPv6 (16 bytes), and a port. */
export interface Address {
  readonly ip: Uint8Array;
  readonly port: number;
}

/**
 * A member's state in the SWIM layer, as in memberlist. `dead` means that other members detected its failure. `left`
 * means that the member announced its own departure.
 */
export type MemberState = "alive" | "suspect" | "dead" | "left";

/** A member's status in the Serf layer, as opposed to its `MemberState` in the SWIM layer. */
export type MemberStatus = "alive" | "leaving" | "left" | "failed";

/**
 * Six bytes: the minimum, maximum and current protocol version of memberlist (pmin, pmax, pcur), and then those of Serf
 * (dmin, dmax, dcur). Other lengths are rejected.
 */
export type Versions = Uint8Array;

export type Tags = Readonly<Record<string, string>>;

/** The sender as stated in the message. If absent, the response goes to the packet's source address. */
export interface Source extends Address {
  readonly name: string;
}

export interface Ping {
  readonly kind: "ping";
  readonly sequence: number;
  /** The intended receiver; if empty, any member at this address. */
  readonly name: string;
  readonly source?: Source;
}

export interface IndirectPing {
  readonly kind: "indirect-ping";
  readonly sequence: number;
  readonly target: Address;
  readonly name: string;
  /** Whether the requester supports nacks. */
  readonly nack: boolean;
  readonly source?: Source;
}

export interface Ack {
  readonly kind: "ack";
  readonly sequence: number;
  /** Serf's network coordinates. Null is valid, and what proglog sends. */
  readonly payload: Uint8Array | null;
}

export interface Nack {
  readonly kind: "nack";
  readonly sequence: number;
}

export interface Suspect {
  readonly kind: "suspect";
  readonly incarnation: number;
  readonly name: string;
  readonly from: string;
}

export interface Alive {
  readonly kind: "alive";
  readonly incarnation: number;
  readonly name: string;
  readonly address: Address;
  readonly meta: Uint8Array;
  readonly versions: Versions;
}

export interface Dead {
  readonly kind: "dead";
  readonly incarnation: number;
  readonly name: string;
  /** The member that reports the failure; the member itself if it leaves. */
  readonly from: string;
}

/** The envelope of Serf's messages. */
export interface User {
  readonly kind: "user";
  readonly message: SerfMessage;
}

/** The messages that UDP packets carry. The codec unpacks a compound message into these, preserving their order. */
export type PacketMessage = Ping | IndirectPing | Ack | Nack | Suspect | Alive | Dead | User;

/** A member in a push/pull. */
export interface MemberRow {
  readonly name: string;
  readonly address: Address;
  readonly meta: Uint8Array;
  readonly incarnation: number;
  readonly state: MemberState;
  readonly versions: Versions;
}

export interface PushPull {
  readonly kind: "push-pull";
  readonly join: boolean;
  readonly members: readonly MemberRow[];
  /** Absent from a plain memberlist peer, or if it could not be decoded. */
  readonly serf?: SerfState;
}

/** The reason why the peer rejected the request. */
export interface StreamError {
  readonly kind: "error";
  readonly text: string;
}

/** Messages on TCP streams, in both directions. */
export type StreamMessage = PushPull | Ping | Ack | User | StreamError;

export interface LeaveIntent {
  readonly kind: "leave-intent";
  readonly time: number;
  readonly name: string;
  /** Whether to remove the member immediately. */
  readonly prune: boolean;
}

export interface JoinIntent {
  readonly kind: "join-intent";
  readonly time: number;
  readonly name: string;
}

/** Serf's part of a push/pull. All times are Lamport times. */
export interface SerfState {
  readonly kind: "serf-state";
  readonly time: number;
  readonly statusTimes: ReadonlyMap<string, number>;
  readonly leftNames: readonly string[];
  readonly eventTime: number;
  /** Recent user events. Empty slots are omitted. */
  readonly events: readonly EventSlot[];
  readonly queryTime: number;
}

/** User events with the same Lamport time. */
export interface EventSlot {
  readonly time: number;
  readonly events: readonly { readonly name: string; readonly payload: Uint8Array }[];
}

export interface UserEvent {
  readonly kind: "user-event";
  readonly time: number;
  readonly name: string;
  readonly payload: Uint8Array;
  /** If true, a receiver may drop this event in favor of a newer event with the same name. */
  readonly coalesce: boolean;
}

/** Selects the receivers of a query. All filters must match. */
export type QueryFilter =
  | { readonly kind: "names"; readonly names: readonly string[] }
  | { readonly kind: "tag"; readonly tag: string; readonly expression: string };

export interface Query {
  readonly kind: "query";
  readonly time: number;
  readonly id: number;
  /** The address to which responses are sent. */
  readonly source: Source;
  readonly filters: readonly QueryFilter[];
  /** Whether every receiver must send an acknowledgement. Encoded as the flag with value 1. */
  readonly ack: boolean;
  /** Whether receivers must not forward the query. Encoded as the flag with value 2. */
  readonly noBroadcast: boolean;
  /** The number of other members that relay a copy of each response. */
  readonly relayFactor: number;
  /** The codec converts this value to nanoseconds on the wire. */
  readonly timeoutMs: number;
  readonly name: string;
  readonly payload: Uint8Array;
}

export interface QueryResponse {
  readonly kind: "query-response";
  readonly time: number;
  readonly id: number;
  readonly from: string;
  /** Whether this is only an acknowledgement, which has no payload. Encoded as the flag with value 1. */
  readonly ack: boolean;
  readonly payload: Uint8Array;
}

/** Asks the receiver to forward a message. */
export interface Relay {
  readonly kind: "relay";
  readonly destination: Source;
  readonly message: Exclude<SerfMessage, Relay>;
}

/** The public view of a member. */
export interface Member {
  readonly name: string;
  readonly address: Address;
  readonly tags: Tags;
  readonly status: MemberStatus;
  readonly versions: Versions;
}

/** The payload of a response to `_serf_conflict`. */
export interface ConflictResponse {
  readonly kind: "conflict-response";
  /** Null if the member is unknown. */
  readonly member: Member | null;
}

/**
 * The payload of `_serf_install-key`, `_serf_use-key` and `_serf_remove-key`; `_serf_list-keys` has
 * none.
 */
export interface KeyRequest {
  readonly kind: "key-request";
  readonly key: Uint8Array;
}

/** The payload of a response to a key query. */
export interface KeyResponse {
  readonly kind: "key-response";
  readonly ok: boolean;
  readonly text: string;
  /** Encoded in base64. */
  readonly keys: readonly string[];
  readonly primaryKey: string;
}

export type SerfMessage =
  | LeaveIntent
  | JoinIntent
  | UserEvent
  | Query
  | QueryResponse
  | Relay
  | ConflictResponse
  | KeyRequest
  | KeyResponse;

/** All messages that the codec encodes. */
export type Message = PacketMessage | SerfMessage;
