/**
 * The format of messages between replicas, little-endian, as described in `docs/internals/format.md`:
 *
 *     0 code u8   1 flags u8   2 small u16   4 count u32 (of entries)   8 term u64   16 free bytes u64
 *     24 the u64 fields of this message kind, then entries, snapshot data, or a payload up to the end
 *
 * Each field is preceded above by its byte offset. `small` holds a call's method or a reply's status.
 *
 * Sender, receiver and log are not part of a message. They are known from the handshake, so a
 * message cannot claim another sender.
 */
import {
  assert,
  decodeConfiguration,
  ElementBudget,
  encodeConfiguration,
  getU32,
  getU64,
  ProglogError,
  putU32,
  putU64,
  withFields,
} from "#base";
import type { ElementLimit } from "#base";
import type { Entry, Message, RaftEnvelope, ReplicaId, Snapshot } from "#cluster/raft";
import * as baseLimits from "../../../base/limits.ts";
import * as raftLimits from "../../raft/limits.ts";
import * as limits from "../limits.ts";
import { FRAME_HEAD_BYTES, sealFrame } from "./frame.ts";
import type { Frame } from "./frame.ts";
import type { LogWire, PeerMessage } from "./message.ts";
import { OTHER_CODES, SPARSE_SNAPSHOT_CODE, RAFT_KINDS, RAFT_LAYOUTS } from "./raft-layout.ts";
import type { Layout } from "./raft-layout.ts";

const BODY_HEAD_BYTES = 24;
const AT = { code: 0, flags: 1, small: 2, count: 4, term: 8, freeBytes: 16 } as const;
const SMALL_MAX = 0xffff;
/** The space for entries in a frame, after reserving some for the header and the numeric fields. */
const ENTRIES_BYTES_MAX = baseLimits.peerEntriesBytesMax - 1024;
/**
 * Limits the number of entries decoded from one frame. Even a maximum-size frame of empty entries stays below half of
 * this limit, so valid frames are never rejected.
 */
const ENTRIES: ElementLimit = {
  max: baseLimits.requestElementsMax,
  error: () => corrupt("it has too many entries"),
};

/** Sender, receiver and log of all messages on a connection, from its handshake. */
export interface Ends {
  readonly log: string;
  readonly from: ReplicaId;
  readonly to: ReplicaId;
}

interface Head {
  readonly code: number;
  readonly flag?: boolean;
  readonly small?: number;
  readonly term?: number;
  readonly freeBytes?: number;
  readonly numbers: readonly number[];
}

export class RaftCodec {
  readonly #wire: LogWire;

  constructor(wire: LogWire) {
    this.#wire = wire;
  }

  /**
   * Encodes a message as a frame. The frame references large payloads instead of copying them, so the caller must not
   * modify a payload until the frame has been written.
   */
  encode(message: PeerMessage): Frame {
    switch (message.kind) {
      case "raft":
        return this.#encodeRaft(message);
      case "fetchEntries": {
        const numbers = [message.request, message.fromIndex, message.toIndex];
        return sealFrame([headOf({ code: OTHER_CODES.fetchEntries, numbers })]);
      }
      case "fetchedEntries": {
        const flag = message.isDeleted === true;
        const head = { code: OTHER_CODES.fetchedEntries, flag, numbers: [message.request] };
        return this.#withEntries(head, message.entries);
      }
      case "call": {
        const { call, method: small, payload } = message;
        return sealFrame([headOf({ code: OTHER_CODES.call, small, numbers: [call] }), payload]);
      }
      case "reply": {
        const { call, status: small, payload } = message;
        return sealFrame([headOf({ code: OTHER_CODES.reply, small, numbers: [call] }), payload]);
      }
    }
  }

  /**
   * Decodes the body of a frame; entries are views of it. Throws `UNSUPPORTED_FORMAT` for an
   * unknown kind or entry type, and `UNAVAILABLE` for invalid bytes.
   */
  decode(body: Uint8Array, ends: Ends): PeerMessage {
    const reader = new FrameBodyReader(body);
    const { code, small } = reader;
    const kind = RAFT_KINDS.get(code);
    if (kind !== undefined) return this.#decodeRaft(reader, kind, ends);
    const { log, from, to } = ends;
    switch (code) {
      case OTHER_CODES.fetchEntries: {
        const request = reader.number();
        const fromIndex = reader.number();
        const toIndex = reader.number();
        reader.end();
        return { kind: "fetchEntries", log, from, to, request, fromIndex, toIndex };
      }
      case OTHER_CODES.fetchedEntries: {
        const request = reader.number();
        const entries = this.#entries(reader);
        const deleted = reader.flag && { isDeleted: reader.flag };
        return { kind: "fetchedEntries", log, from, to, request, entries, ...deleted };
      }
      case OTHER_CODES.call: {
        const call = reader.number();
        return { kind: "call", log, from, to, call, method: small, payload: reader.rest() };
      }
      case OTHER_CODES.reply: {
        const call = reader.number();
        return { kind: "reply", log, from, to, call, status: small, payload: reader.rest() };
      }
      default:
        throw new ProglogError(
          "UNSUPPORTED_FORMAT",
          `message kind ${code} is not supported; the sender may be running a newer version`,
        );
    }
  }

  #encodeRaft({ message, freeBytes }: RaftEnvelope): Frame {
    const layout = RAFT_LAYOUTS[message.kind];
    const fields = message as unknown as Readonly<Record<string, number | boolean>>;
    const head: Head = {
      code: layout.code,
      flag: layout.flag !== undefined && fields[layout.flag] === true,
      term: message.term,
      freeBytes: Math.max(0, Math.min(Math.floor(freeBytes), Number.MAX_SAFE_INTEGER)),
      numbers: layout.numbers.map((name) => fields[name] as number),
    };
    if (message.kind === "installSnapshot") return this.#withSnapshot(head, message.snapshot);
    return this.#withEntries(head, "entries" in message ? message.entries : []);
  }

  #decodeRaft(reader: FrameBodyReader, kind: Message["kind"], ends: Ends): RaftEnvelope {
    const layout: Layout = RAFT_LAYOUTS[kind];
    const { log, from, to } = ends;
    const fields: Record<string, unknown> = { kind, from, to, term: reader.term };
    for (const name of layout.numbers) fields[name] = reader.number();
    if (layout.flag !== undefined) fields[layout.flag] = reader.flag;
    if (layout.tail === "snapshot") fields["snapshot"] = this.#snapshot(reader);
    else if (layout.tail === "entries") fields["entries"] = this.#entries(reader);
    else reader.end();
    // The cast is safe because `layout` lists exactly the fields of this message kind. Tests check every kind.
    const message = fields as unknown as Message;
    return { kind: "raft", log, from, to, message, freeBytes: reader.freeBytes };
  }

  /**
   * Encodes a message that carries log entries. Small payloads are copied into the same buffer as the entry headers.
   * Large payloads are added to the frame by reference.
   */
  #withEntries(head: Head, all: readonly Entry[]): Frame {
    const { headerBytes } = this.#wire;
    const entries = this.#fitting(all);
    let bytes = 0;
    for (const { payload } of entries) {
      bytes += headerBytes + (isSmall(payload) ? payload.length : 0);
    }
    const copied = headOf(head, bytes, entries.length);
    const parts: [Uint8Array, ...Uint8Array[]] = [copied];
    let checksums: Map<Uint8Array, number> | undefined;
    let from = 0;
    let at = copied.length - bytes;
    for (const entry of entries) {
      const { payload } = entry;
      this.#wire.writeHeader(copied, at, entry);
      at += headerBytes;
      if (isSmall(payload)) {
        copied.set(payload, at);
        at += payload.length;
        continue;
      }
      if (from === 0) parts[0] = copied.subarray(0, at);
      else parts.push(copied.subarray(from, at));
      parts.push(payload);
      (checksums ??= new Map()).set(payload, this.#wire.payloadChecksum(copied, at - headerBytes));
      from = at;
    }
    if (from > 0 && at > from) parts.push(copied.subarray(from, at));
    return sealFrame(parts, checksums);
  }

  /**
   * Returns the longest prefix of `entries` that fits into a frame, but at least one entry. The Raft core ignores entry
   * headers when it sizes a message, so many small entries can exceed the frame limit. Sending only a prefix is safe,
   * because the leader sends the remaining entries later.
   */
  #fitting(entries: readonly Entry[]): readonly Entry[] {
    let bytesLeft = ENTRIES_BYTES_MAX;
    for (const [at, { payload }] of entries.entries()) {
      bytesLeft -= this.#wire.headerBytes + payload.length;
      if (bytesLeft < 0) return entries.slice(0, Math.max(at, 1));
    }
    return entries;
  }

  #entries(reader: FrameBodyReader): readonly Entry[] {
    const { body, count } = reader;
    if (count * this.#wire.headerBytes > body.length - reader.at) {
      throw corrupt("its entry count does not match its length");
    }
    new ElementBudget(ENTRIES).spend(count);
    const entries: Entry[] = [];
    for (let read = 0; read < count; read++) {
      const { entry, end } = this.#wire.read(body, reader.at);
      entries.push(entry);
      reader.at = end;
    }
    reader.end();
    return entries;
  }

  /**
   * Encodes a snapshot message: index u64 · term u64 · configuration length u64 · configuration · snapshot data (the
   * log's prefix marker), up to the end of the frame. In a sparse snapshot, the configuration length is followed by the
   * index and term of the preceding entry.
   */
  #withSnapshot(head: Head, snapshot: Snapshot): Frame {
    const { index, term, configuration, data, pieceAfter: snapshotAfter } = snapshot;
    const members = encodeConfiguration(configuration);
    const numbers = [index, term, members.length];
    if (snapshotAfter !== undefined) numbers.push(snapshotAfter.index, snapshotAfter.term);
    const code = snapshotAfter === undefined ? head.code : SPARSE_SNAPSHOT_CODE;
    return sealFrame([
      headOf(withFields(head, { code, numbers })),
      members,
      this.#wire.encodeMarker(data),
    ]);
  }

  #snapshot(reader: FrameBodyReader): Snapshot {
    const index = reader.number();
    const term = reader.number();
    const membersBytes = reader.number();
    const sparseFields = reader.code === SPARSE_SNAPSHOT_CODE && {
      pieceAfter: { index: reader.number(), term: reader.number() },
    };
    const configuration = decodeConfiguration(reader.take(membersBytes));
    const { voters, votersOutgoing, learners, learnersNext } = configuration;
    for (const group of [voters, votersOutgoing, learners, learnersNext]) {
      if (group.length > raftLimits.raftMembersMax) {
        throw corrupt("its configuration has too many members");
      }
    }
    return {
      index,
      term,
      configuration,
      data: this.#wire.decodeMarker(reader.rest()),
      ...sparseFields,
    };
  }
}

/** A keepalive frame. */
export function pingFrame(code: "ping" | "pong"): Frame {
  return sealFrame([headOf({ code: OTHER_CODES[code], numbers: [] })]);
}

/** Whether the body is a keepalive frame of the given kind. */
export function isPing(body: Uint8Array, code: "ping" | "pong"): boolean {
  return body.length === BODY_HEAD_BYTES && body[AT.code] === OTHER_CODES[code];
}

function isSmall(payload: Uint8Array): boolean {
  return payload.length <= limits.peerCopyBytesMax;
}

/**
 * Allocates the first buffer of a frame, and writes the message header and the u64 fields into it. Leaves room at the
 * start for the frame's length and checksum, and `entriesBytes` at the end for entries.
 */
function headOf(head: Head, entriesBytes = 0, count = 0): Uint8Array {
  const { code, flag = false, small = 0, term = 0, freeBytes = 0, numbers } = head;
  assert(small >= 0 && small <= SMALL_MAX, "a method or status has 16 bits");
  const start = FRAME_HEAD_BYTES;
  // Every byte is written later. A socket would have to convert a plain array, and a pooled buffer needs no allocation.
  const bytes = Buffer.allocUnsafe(start + BODY_HEAD_BYTES + 8 * numbers.length + entriesBytes);
  bytes[start + AT.code] = code;
  bytes[start + AT.flags] = flag ? 1 : 0;
  bytes[start + AT.small] = small;
  bytes[start + AT.small + 1] = small >>> 8;
  putU32(bytes, start + AT.count, count);
  putNumber(bytes, start + AT.term, term);
  putNumber(bytes, start + AT.freeBytes, freeBytes);
  let at = start + BODY_HEAD_BYTES;
  for (const number of numbers) {
    putNumber(bytes, at, number);
    at += 8;
  }
  return bytes;
}

function putNumber(bytes: Uint8Array, at: number, number: number): void {
  assert(Number.isSafeInteger(number) && number >= 0, "a number on the wire is a safe integer");
  putU64(bytes, at, number);
}

class FrameBodyReader {
  readonly body: Uint8Array;
  readonly code: number;
  readonly flag: boolean;
  readonly small: number;
  readonly count: number;
  readonly term: number;
  readonly freeBytes: number;
  at = BODY_HEAD_BYTES;

  constructor(body: Uint8Array) {
    if (body.length < BODY_HEAD_BYTES) throw corrupt("its header is truncated");
    this.body = body;
    this.code = body[AT.code] as number;
    const flags = body[AT.flags] as number;
    if (flags > 1) {
      throw new ProglogError(
        "UNSUPPORTED_FORMAT",
        `message flags ${flags} are not supported; the sender may be running a newer version`,
      );
    }
    this.flag = flags === 1;
    this.small = (body[AT.small] as number) | ((body[AT.small + 1] as number) << 8);
    this.count = getU32(body, AT.count);
    this.term = safe(getU64(body, AT.term));
    this.freeBytes = safe(getU64(body, AT.freeBytes));
  }

  number(): number {
    if (this.body.length - this.at < 8) throw corrupt("its length does not match its contents");
    this.at += 8;
    return safe(getU64(this.body, this.at - 8));
  }

  take(length: number): Uint8Array {
    if (length > this.body.length - this.at) {
      throw corrupt("its length does not match its contents");
    }
    this.at += length;
    return this.body.subarray(this.at - length, this.at);
  }

  rest(): Uint8Array {
    return this.take(this.body.length - this.at);
  }

  end(): void {
    if (this.at !== this.body.length) throw corrupt("its length does not match its contents");
  }
}

function safe(number: number): number {
  if (!Number.isSafeInteger(number)) throw corrupt("a number is out of range");
  return number;
}

function corrupt(what: string): ProglogError {
  return new ProglogError("UNAVAILABLE", `a message between replicas is malformed: ${what}`);
}
