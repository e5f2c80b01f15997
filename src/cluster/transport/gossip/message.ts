/**
 * Encodes memberlist's messages: a type byte and a msgpack map. Serf's messages are in
 * `serf.ts`.
 */
import { concatBytes } from "#base";
import type { Codec, PacketMessage, Source, StreamError } from "#cluster/gossip";
import { decodeValue, StructFields, struct } from "./msgpack.ts";
import type { Encodable } from "./msgpack.ts";
import { decodeSerf, decodeTags, encodeSerf, encodeTags } from "./serf.ts";

/** The type bytes (memberlist, net.go). */
export const TYPE = {
  ping: 0,
  indirectPing: 1,
  ack: 2,
  suspect: 3,
  alive: 4,
  dead: 5,
  pushPull: 6,
  compound: 7,
  user: 8,
  compress: 9,
  encrypt: 10,
  nack: 11,
  crc: 12,
  error: 13,
  /** memberlist's label header, which separates several clusters on one port. Serf has no setting for it. */
  label: 244,
} as const;

/** Encodes a message for a packet or a part of a compound message. The fields are in Go's order. */
export function encodeMessage(message: PacketMessage | StreamError): Uint8Array {
  switch (message.kind) {
    case "ping": {
      const { name, sequence, source } = message;
      return struct(TYPE.ping, { Node: name, SeqNo: sequence, ...sourceFields(source) });
    }
    case "indirect-ping": {
      const { nack, name, target, sequence, source } = message;
      const asked = { Nack: nack, Node: name, Port: target.port, SeqNo: sequence };
      const from = sourceFields(source);
      return struct(TYPE.indirectPing, { ...asked, ...from, Target: target.ip });
    }
    case "ack":
      return struct(TYPE.ack, { Payload: message.payload, SeqNo: message.sequence });
    case "nack":
      return struct(TYPE.nack, { SeqNo: message.sequence });
    case "suspect":
    case "dead": {
      const { from, incarnation, name } = message;
      return struct(TYPE[message.kind], { From: from, Incarnation: incarnation, Node: name });
    }
    case "alive": {
      const { address, incarnation, meta, name, versions } = message;
      const where = { Addr: address.ip, Incarnation: incarnation, Meta: meta };
      return struct(TYPE.alive, { ...where, Node: name, Port: address.port, Vsn: versions });
    }
    case "user":
      return concatBytes([Uint8Array.of(TYPE.user), encodeSerf(message.message)]);
    case "error":
      return struct(TYPE.error, { Error: message.text });
  }
}

function sourceFields(source: Source | undefined): Readonly<Record<string, Encodable>> {
  if (source === undefined) return {};
  return { SourceAddr: source.ip, SourceNode: source.name, SourcePort: source.port };
}

/** Returns undefined if the bytes are invalid, or if the type is only used in streams. */
export function decodeMessage(bytes: Uint8Array): PacketMessage | undefined {
  const type = bytes[0];
  if (type === TYPE.user) {
    const message = decodeSerf(bytes.subarray(1));
    return message === undefined ? undefined : { kind: "user", message };
  }
  const fields = new StructFields(decodeValue(bytes, 1));
  const message = fields.isValid() ? decodeFields(type ?? -1, fields) : undefined;
  return fields.isValid() ? message : undefined;
}

export function decodeFields(type: number, fields: StructFields): PacketMessage | undefined {
  switch (type) {
    case TYPE.ping: {
      const asked = { sequence: fields.u32("SeqNo"), name: fields.text("Node") };
      return { kind: "ping", ...asked, ...sourceOf(fields) };
    }
    case TYPE.indirectPing: {
      const target = fields.address("Target", "Port");
      if (target === undefined) return undefined;
      const asked = { sequence: fields.u32("SeqNo"), name: fields.text("Node"), target };
      return { kind: "indirect-ping", ...asked, nack: fields.flag("Nack"), ...sourceOf(fields) };
    }
    case TYPE.ack: {
      const payload = fields.has("Payload") ? fields.bytes("Payload") : null;
      return { kind: "ack", sequence: fields.u32("SeqNo"), payload };
    }
    case TYPE.nack:
      return { kind: "nack", sequence: fields.u32("SeqNo") };
    case TYPE.suspect:
      return { kind: "suspect", ...accusationOf(fields) };
    case TYPE.dead:
      return { kind: "dead", ...accusationOf(fields) };
    case TYPE.alive: {
      const address = fields.address("Addr", "Port");
      if (address === undefined) return undefined;
      const who = { incarnation: fields.u32("Incarnation"), name: fields.text("Node") };
      const what = { meta: fields.ownBytes("Meta"), versions: fields.ownBytes("Vsn") };
      return { kind: "alive", ...who, address, ...what };
    }
    default:
      return undefined;
  }
}

function accusationOf(fields: StructFields): { incarnation: number; name: string; from: string } {
  const incarnation = fields.u32("Incarnation");
  return { incarnation, name: fields.text("Node"), from: fields.text("From") };
}

/**
 * Reads the sender's address and name from the message's fields. If the IP or port is missing, the result is empty, and
 * the UDP packet's source address is used instead.
 */
function sourceOf(fields: StructFields): { readonly source?: Source } {
  const address = fields.address("SourceAddr", "SourcePort");
  if (address === undefined || address.port === 0) return {};
  return { source: { ...address, name: fields.text("SourceNode") } };
}

const NAMES: ReadonlyMap<number, string> = new Map(
  Object.entries(TYPE).map(([name, type]) => [
    type,
    name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`),
  ]),
);

/** The name of a message type, for counters. */
export function nameOfType(type: number | undefined): string {
  return NAMES.get(type ?? -1) ?? "unknown";
}

/** The codec of memberlist and Serf for the gossip core. */
export const serfCodec: Codec = {
  encodePacket: encodeMessage,
  encodeSerf,
  decodeSerf,
  encodeTags,
  decodeTags,
};
