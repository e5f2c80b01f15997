/**
 * The handshake on a connection between replicas. Its format is the same in all versions, because
 * it negotiates the protocol version. New fields can only be added at the end.
 */
import { BASE_LEVEL, FieldReader, FieldWriter, ProglogError, withFields } from "#base";
import type { ReplicaId } from "#cluster/raft";
import * as baseLimits from "../../../base/limits.ts";
import { FRAME_HEAD_BYTES, RAFT_MAGIC, sealFrame } from "./frame.ts";
import type { Frame } from "./frame.ts";
import type { Channel } from "./message.ts";

/** The ALPN name of the protocol. */
export const RAFT_ALPN = "proglog-raft";
/** The supported versions of the message format. */
export const PEER_PROTOCOL = { min: 1, max: 1 } as const;

/** The identity and state of a server. */
export interface PeerIdentity {
  readonly clusterName: string;
  /** Empty if the server belongs to no cluster yet. */
  readonly clusterId: string;
  readonly name: string;
  readonly replicaId: ReplicaId;
  /** The highest feature level that the server's release supports. */
  readonly featureLevelMax: number;
  /** Optional on the wire, so that a server that is too old to send it can be told why it is rejected. */
  readonly program?: PeerProgram;
  /** True if the server may have lost data that it had acknowledged. */
  readonly damaged: boolean;
  /** The highest index that the server knows to be committed. Raft guarantees that every leader has that entry. */
  readonly committedIndex: number;
}

/** The version information at the end of a hello, and of the response that accepts it (the welcome). */
export interface PeerProgram {
  /** The highest feature level to which the operator allows the log to be raised. */
  readonly heldLevel: number;
  readonly version: string;
}

export interface Hello {
  readonly protocolMin: number;
  readonly protocolMax: number;
  readonly channel: Channel;
  readonly from: PeerIdentity;
  /** The server to connect to. The id is 0 if it is not known yet. */
  readonly to: { readonly name: string; readonly replicaId: ReplicaId };
  readonly log: string;
}

/** Reasons to reject a hello, in the order of their numbers on the wire, from 1. */
export const REJECTIONS = [
  "protocol",
  "clusterName",
  "clusterId",
  "recipient",
  "replica",
  "identity",
  "log",
  "removed",
  "busy",
  "featureLevel",
] as const;
export type Rejection = (typeof REJECTIONS)[number];

export type HelloResponse =
  | { readonly kind: "welcome"; readonly protocol: number; readonly from: PeerIdentity }
  | {
      readonly kind: "refused";
      /** Why the hello was rejected. `other` stands for a code from a newer release that this release cannot decode. */
      readonly rejection: Rejection | "other";
      readonly text: string;
    };

export function encodeHello(hello: Hello): Frame {
  const { from, to } = hello;
  const writer = beginFrame();
  writer.u16(hello.protocolMin);
  writer.u16(hello.protocolMax);
  writer.u8(hello.channel === "control" ? 0 : 1);
  writeIdentity(writer, from);
  writer.u64(to.replicaId);
  writeText(writer, to.name);
  writeText(writer, hello.log);
  writeProgram(writer, from);
  return finishFrame(writer);
}

/** Throws `UNAVAILABLE` if the body is not a valid hello. */
export function decodeHello(body: Uint8Array): Hello {
  const reader = new FieldReader(body, malformed);
  const protocolMin = reader.u16();
  const protocolMax = reader.u16();
  const channel = reader.u8();
  if (protocolMin > protocolMax || channel > 1) throw malformed();
  const identity = readIdentity(reader);
  const to = { replicaId: reader.u64(), name: readText(reader) };
  const log = readText(reader);
  const from = withProgram(identity, reader);
  return { protocolMin, protocolMax, channel: channel === 0 ? "control" : "data", from, to, log };
}

export function encodeHelloResponse(response: HelloResponse): Frame {
  const writer = beginFrame();
  if (response.kind === "welcome") {
    writer.u16(0);
    writer.u16(response.protocol);
    writeIdentity(writer, response.from);
    writeProgram(writer, response.from);
  } else {
    writer.u16(REJECTIONS.findIndex((rejection) => rejection === response.rejection) + 1);
    writeText(writer, response.text);
  }
  return finishFrame(writer);
}

/** Throws `UNAVAILABLE` if the body is not a valid response to a hello. */
export function decodeHelloResponse(body: Uint8Array): HelloResponse {
  const reader = new FieldReader(body, malformed);
  const code = reader.u16();
  if (code !== 0) {
    return { kind: "refused", rejection: REJECTIONS[code - 1] ?? "other", text: readText(reader) };
  }
  return {
    kind: "welcome",
    protocol: reader.u16(),
    from: withProgram(readIdentity(reader), reader),
  };
}

function beginFrame(): FieldWriter {
  const writer = new FieldWriter();
  writer.raw(new Uint8Array(FRAME_HEAD_BYTES));
  return writer;
}

function finishFrame(writer: FieldWriter): Frame {
  const { parts, bytes } = sealFrame([writer.finishAsView()]);
  return { parts: [RAFT_MAGIC, ...parts], bytes: RAFT_MAGIC.length + bytes };
}

function writeIdentity(writer: FieldWriter, identity: PeerIdentity): void {
  writer.u64(identity.replicaId);
  writer.u32(identity.featureLevelMax);
  writer.u8(identity.damaged ? 1 : 0);
  writer.u64(identity.committedIndex);
  writeText(writer, identity.name);
  writeText(writer, identity.clusterName);
  writeText(writer, identity.clusterId);
}

function readIdentity(reader: FieldReader): PeerIdentity {
  return {
    replicaId: reader.u64(),
    featureLevelMax: reader.u32(),
    damaged: reader.u8() === 1,
    committedIndex: reader.u64(),
    name: readText(reader),
    clusterName: readText(reader),
    clusterId: readText(reader),
  };
}

function writeProgram(writer: FieldWriter, { program }: PeerIdentity): void {
  if (program === undefined) return;
  writer.u32(program.heldLevel);
  writeText(writer, program.version);
  // Release 0.9.0 reads this as the level up to which its cluster needs no `finalize`. Without it, a 0.9.0 leader would
  // reject the first use of its own features during a rolling upgrade.
  writer.u32(BASE_LEVEL);
}

function withProgram(identity: PeerIdentity, reader: FieldReader): PeerIdentity {
  if (reader.isAtEnd) return identity;
  const program = { heldLevel: reader.u32(), version: readText(reader) };
  return withFields(identity, { program });
}

/** Writes a length-prefixed UTF-8 string, truncated to `peerNameBytesMax` bytes. */
function writeText(writer: FieldWriter, text: string): void {
  const bytes = new TextEncoder().encode(text).subarray(0, baseLimits.peerNameBytesMax);
  writer.u16(bytes.length);
  writer.raw(bytes);
}

function readText(reader: FieldReader): string {
  return reader.shortText(baseLimits.peerNameBytesMax);
}

function malformed(): ProglogError {
  return new ProglogError("UNAVAILABLE", "the peer's handshake is malformed");
}
