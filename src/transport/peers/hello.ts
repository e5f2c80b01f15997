/**
 * The handshake on a connection between replicas. Its format is the same in all versions, because
 * it negotiates the protocol version. New fields can only be added at the end.
 */
import { getU32, getU64, ProglogError, putU32, putU64 } from "../../base/index.ts";
import type { ReplicaId } from "../../raft/index.ts";
import * as limits from "../limits.ts";
import { FRAME_HEAD_BYTES, RAFT_MAGIC, sealFrame } from "./frame.ts";
import type { Frame } from "./frame.ts";
import type { Lane } from "./message.ts";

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
  /** The highest feature level that its version supports. */
  readonly featureLevelMax: number;
  /** The server may have lost acknowledged data. */
  readonly damaged: boolean;
  /** The last entry that it knows to be committed. Every leader has this entry. */
  readonly committedIndex: number;
}

export interface Hello {
  readonly protocolMin: number;
  readonly protocolMax: number;
  readonly lane: Lane;
  readonly from: PeerIdentity;
  /** The server to connect to. The id is 0 if it is not known yet. */
  readonly to: { readonly name: string; readonly replicaId: ReplicaId };
  readonly log: string;
}

/** Reasons to refuse a hello, in the order of their numbers on the wire, from 1. */
export const REFUSALS = [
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
export type Refusal = (typeof REFUSALS)[number];

export type HelloAnswer =
  | { readonly kind: "welcome"; readonly protocol: number; readonly from: PeerIdentity }
  | {
      readonly kind: "refused";
      /** `other`: a reason that only newer versions know. */
      readonly refusal: Refusal | "other";
      readonly text: string;
    };

export function encodeHello(hello: Hello): Frame {
  const { from, to } = hello;
  const writer = new Writer();
  writer.u16(hello.protocolMin);
  writer.u16(hello.protocolMax);
  writer.u8(hello.lane === "control" ? 0 : 1);
  writer.identity(from);
  writer.u64(to.replicaId);
  writer.text(to.name);
  writer.text(hello.log);
  return writer.frame();
}

/** Throws `UNAVAILABLE` if the body is not a valid hello. */
export function decodeHello(body: Uint8Array): Hello {
  const reader = new Reader(body);
  const [protocolMin, protocolMax, lane] = [reader.u16(), reader.u16(), reader.u8()];
  if (protocolMin > protocolMax || lane > 1) throw malformed();
  const from = reader.identity();
  const to = { replicaId: reader.u64(), name: reader.text() };
  const log = reader.text();
  return { protocolMin, protocolMax, lane: lane === 0 ? "control" : "data", from, to, log };
}

export function encodeAnswer(answer: HelloAnswer): Frame {
  const writer = new Writer();
  if (answer.kind === "welcome") {
    writer.u16(0);
    writer.u16(answer.protocol);
    writer.identity(answer.from);
  } else {
    writer.u16(REFUSALS.findIndex((refusal) => refusal === answer.refusal) + 1);
    writer.text(answer.text);
  }
  return writer.frame();
}

/** Throws `UNAVAILABLE` if the body is not a valid answer. */
export function decodeAnswer(body: Uint8Array): HelloAnswer {
  const reader = new Reader(body);
  const code = reader.u16();
  if (code !== 0) {
    return { kind: "refused", refusal: REFUSALS[code - 1] ?? "other", text: reader.text() };
  }
  return { kind: "welcome", protocol: reader.u16(), from: reader.identity() };
}

class Writer {
  readonly #bytes: Uint8Array = new Uint8Array(FRAME_HEAD_BYTES + limits.peerHelloBytesMax);
  #at = FRAME_HEAD_BYTES;

  u8(value: number): void {
    this.#bytes[this.#at++] = value;
  }

  u16(value: number): void {
    this.u8(value);
    this.u8(value >>> 8);
  }

  u64(value: number): void {
    putU64(this.#bytes, this.#at, value);
    this.#at += 8;
  }

  /** Writes the length as u16 and the text in UTF-8; text beyond the limit is truncated. */
  text(text: string): void {
    const bytes = new TextEncoder().encode(text).subarray(0, limits.peerNameBytesMax);
    this.u16(bytes.length);
    this.#bytes.set(bytes, this.#at);
    this.#at += bytes.length;
  }

  identity(identity: PeerIdentity): void {
    this.u64(identity.replicaId);
    putU32(this.#bytes, this.#at, identity.featureLevelMax);
    this.#at += 4;
    this.u8(identity.damaged ? 1 : 0);
    this.u64(identity.committedIndex);
    this.text(identity.name);
    this.text(identity.clusterName);
    this.text(identity.clusterId);
  }

  frame(): Frame {
    const { parts, bytes } = sealFrame([this.#bytes.subarray(0, this.#at)]);
    return { parts: [RAFT_MAGIC, ...parts], bytes: RAFT_MAGIC.length + bytes };
  }
}

class Reader {
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  u8(): number {
    return this.#take(1)[0] as number;
  }

  u16(): number {
    return this.u8() | (this.u8() << 8);
  }

  u64(): number {
    const value = getU64(this.#take(8), 0);
    if (!Number.isSafeInteger(value)) throw malformed();
    return value;
  }

  text(): string {
    const length = this.u16();
    if (length > limits.peerNameBytesMax) throw malformed();
    return Buffer.from(this.#take(length)).toString("utf8");
  }

  identity(): PeerIdentity {
    const replicaId = this.u64();
    const featureLevelMax = getU32(this.#take(4), 0);
    const damaged = this.u8() === 1;
    const committedIndex = this.u64();
    const [name, clusterName, clusterId] = [this.text(), this.text(), this.text()];
    const build = { featureLevelMax, damaged, committedIndex };
    return { replicaId, ...build, name, clusterName, clusterId };
  }

  #take(length: number): Uint8Array {
    if (length > this.#bytes.length - this.#at) throw malformed();
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }
}

function malformed(): ProglogError {
  return new ProglogError("UNAVAILABLE", "the handshake of a replica is malformed");
}
