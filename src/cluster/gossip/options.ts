import type { Random } from "#base";
import type { Address, PacketMessage, SerfMessage, Tags, Versions } from "./message.ts";
import type { Profile } from "./timing-profile.ts";

export interface GossipOptions {
  readonly name: string;
  /** The address at which other members reach this one by UDP and TCP. It must not change while the process runs. */
  readonly address: Address;
  readonly tags: Tags;
  readonly profile: Profile;
  /** The duration of a `tick()`; 10 in production. */
  readonly tickMs: number;
  readonly random: Random;
  readonly codec: Codec;
  /**
   * Compiles the regular expression in a query's filter. The expression comes from another member, so the
   * implementation must limit the work that it can cause. Returns undefined if the expression is invalid, unsupported
   * or too large.
   */
  readonly compileExpression: (expression: string) => Matcher | undefined;
  /** The bytes that the codec adds to a packet for encryption and CRC. */
  readonly packetOverheadBytes?: number;
  /** The clock values from before a restart. They prevent old events from being delivered again. */
  readonly clocks?: Clocks;
}

/**
 * Tests `text` against a compiled regular expression. As with Go's `MatchString`, a match anywhere in the text counts,
 * unless the expression is anchored with `^` and `$`.
 */
export type Matcher = (text: string) => boolean;

/** The three Lamport clocks. */
export interface Clocks {
  readonly time: number;
  readonly eventTime: number;
  readonly queryTime: number;
}

/** The content of a query; see `Query`. */
export interface QueryOptions {
  readonly name: string;
  readonly payload: Uint8Array;
  /** The members to query. If empty or undefined, all members are queried. */
  readonly names?: readonly string[];
  /** Maps tags to regular expressions that must match a part of their values. */
  readonly tags?: Tags;
  readonly ack?: boolean;
  readonly relayFactor?: number;
  /** Default: 16 gossip intervals times ceil(log10(members + 1)). */
  readonly timeoutMs?: number;
}

export interface JoinOptions {
  /** Whether to suppress user events from before the join. */
  readonly ignoreOld?: boolean;
}

/**
 * The protocol versions that this member advertises. It supports memberlist versions 1 to 5 and uses 2. It supports
 * Serf versions 2 to 5 and uses 4.
 */
export const VERSIONS: Versions = Uint8Array.of(1, 5, 2, 2, 5, 4);

/**
 * Encodes messages. The core needs exact lengths to fill packets. All methods are pure functions.
 * The real codec is in `transport`; tests have their own.
 */
export interface Codec {
  /** Encodes type and body, for a packet or a part of a compound message. */
  encodePacket(message: PacketMessage): Uint8Array;
  /** Encodes a Serf message without an envelope, for the payload of a query or response. */
  encodeSerf(message: SerfMessage): Uint8Array;
  /** Returns undefined if the bytes are invalid. Never throws. */
  decodeSerf(bytes: Uint8Array): SerfMessage | undefined;
  /**
   * Encodes tags as a member's `meta`. The key order is undefined, so encoding the same tags again could produce
   * different bytes. The core therefore calls this only when the tags change.
   */
  encodeTags(tags: Tags): Uint8Array;
  /**
   * Never throws. If `meta` is not a map of strings, it becomes the tag `role`, as in Serf's first
   * version.
   */
  decodeTags(meta: Uint8Array): Tags;
}
