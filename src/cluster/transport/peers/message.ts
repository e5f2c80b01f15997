import type { Addressed, Entry, PeerMessage as LogMessage } from "#cluster/raft";

/**
 * An RPC request from one server to another, outside the Raft protocol. Servers use it, for example, to bootstrap a
 * cluster, add a server, or forward an append to the leader. The transport does not interpret the payload.
 */
export interface Call extends Addressed {
  readonly kind: "call";
  /** The call id, which the reply echoes. */
  readonly call: number;
  /** A number from `PEER_METHODS`, encoded as u16. */
  readonly method: number;
  readonly payload: Uint8Array;
}

export interface Reply extends Addressed {
  readonly kind: "reply";
  readonly call: number;
  /** u16; 0 means success. */
  readonly status: number;
  readonly payload: Uint8Array;
}

/** All messages between replicas after the handshake. */
export type PeerMessage = LogMessage | Call | Reply;

/** The wire format of entries and of prefix markers (snapshot data). It is the same as in the log's files. */
export interface LogWire {
  /** The size of the header before a payload. */
  readonly headerBytes: number;
  /** Writes the header of `entry` at `at`. The payload follows unchanged. */
  writeHeader(into: Uint8Array, at: number, entry: Entry): void;
  /** The CRC-32 of the payload alone, computed from the header at `at`. */
  payloadChecksum(bytes: Uint8Array, at: number): number;
  /** Reads and verifies the entry at `at`, and returns its end. Throws `ProglogError`. */
  read(bytes: Uint8Array, at: number): { readonly entry: Entry; readonly end: number };
  /** Encodes the data of a snapshot. */
  encodeMarker(data: unknown): Uint8Array;
  /** Decodes the data of a snapshot. Throws `ProglogError` if the bytes are invalid. */
  decodeMarker(bytes: Uint8Array): unknown;
}

/** A peer has a connection for each channel and direction, so that heartbeats never wait behind large messages. */
export type Channel = "control" | "data";

const DATA: ReadonlySet<string> = new Set([
  "appendEntries",
  "appendEntriesResponse",
  "installSnapshot",
  "propose",
]);

/** `control`: heartbeats, votes and reads. `data`: appends, catch-up, repair and calls. */
export function channelOf(message: PeerMessage): Channel {
  if (message.kind !== "raft") return "data";
  return DATA.has(message.message.kind) ? "data" : "control";
}
