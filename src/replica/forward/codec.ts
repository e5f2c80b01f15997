/**
 * The wire format for appends that a follower forwards to the leader. All numbers are
 * little-endian.
 *
 * Request: term u64 · timeout u32 (ms) · count u32, then each append: kind u8 · flags u8 · subject
 * (length u16, UTF-8) · the optional fields given by the flags: expected offset u64 · stamp (id
 * u64, epoch u32, sequence u32) · stream (id u64, position u64) · trace (length u16, a W3C
 * `traceparent`) · target · body (length u32). The body is a batch, a producer name, or for an append
 * to several topics: for each batch a target · has expected offset u8 · expected offset u64 · batch
 * (length u32). A target is: topic (length u16) · partition u32 · create u8.
 *
 * Response, for each append in the same order: 0 u8 · base offset u64 · records u32 · term u64 ·
 * timestamp u64 · duplicate u8; or 1 u8 · producer id u64 · epoch u32; or 2 u8 · length u32 · error
 * as JSON; or 3 u8 · count u32 · for each batch: base offset u64 · topic epoch u64; or, for a topic,
 * 4 u8 · the fields of 0 · topic epoch u64.
 */
import {
  decodeError,
  encodeError,
  getU32,
  getU64,
  ProglogError,
  putU32,
  putU64,
} from "../../base/index.ts";
import type {
  AppendAnswer,
  AppendedBatch,
  AppendTarget,
  ProducerIdentity,
  ProducerStamp,
  TargetedBatch,
} from "../../base/index.ts";
import * as limits from "../limits.ts";

/** `record` is a batch of one record, which the leader may pack with others into one entry. */
export const FORWARD_KINDS = ["batch", "record", "producer", "batches"] as const;
export type ForwardKind = (typeof FORWARD_KINDS)[number];

export interface ForwardedAppend {
  readonly kind: ForwardKind;
  /** The subject of the client. The forwarding server has checked its permissions. */
  readonly subject: string;
  readonly expectedOffset: number | undefined;
  readonly stamp: ProducerStamp | undefined;
  /** The partition of a topic. Servers without topics refuse a request with this field. */
  readonly to?: AppendTarget | undefined;
  /** The client stream and the append's position in it, from 0. */
  readonly stream: { readonly id: number; readonly position: number } | undefined;
  /** W3C `traceparent` of the span on the forwarding server, if the call is sampled. */
  readonly trace?: string | undefined;
  readonly body: Uint8Array;
}

export interface ForwardRequest {
  /** The receiver must be the leader of this term; otherwise it refuses the request. */
  readonly term: number;
  /** The time that the sender waits for the response. */
  readonly timeoutMs: number;
  readonly appends: readonly ForwardedAppend[];
}

export type ForwardResult =
  | { readonly kind: "appended"; readonly answer: AppendAnswer }
  | { readonly kind: "producer"; readonly identity: ProducerIdentity }
  | { readonly kind: "appendedAll"; readonly batches: readonly AppendedBatch[] }
  | { readonly kind: "failed"; readonly error: ProglogError };

const HEAD_BYTES = 16;
/** The maximum size of the fields before a body, without the subject. */
const APPEND_HEAD_BYTES_MAX = 105;
const FLAG = { expectedOffset: 1, stamp: 2, stream: 4, trace: 8, to: 16 } as const;
/** A topic has a name of ASCII characters. */
const TARGET_BYTES_MAX = 7 + limits.topicNameCharsMax;
const APPENDED_BYTES = 38;
/** Larger errors are replaced by a short one. */
const ERROR_BYTES_MAX = 4_096;

/** The maximum size of an append in a request. */
export function forwardedBytes({ subject, to, body }: ForwardedAppend): number {
  const target = to === undefined ? 0 : TARGET_BYTES_MAX;
  return APPEND_HEAD_BYTES_MAX + target + 3 * subject.length + body.length;
}

export function encodeForwardRequest(request: ForwardRequest): Uint8Array {
  const { term, timeoutMs, appends } = request;
  const room = appends.reduce((sum, append) => sum + forwardedBytes(append), HEAD_BYTES);
  const writer = new Writer(room);
  writer.u64(term);
  writer.u32(Math.min(timeoutMs, 2 ** 32 - 1));
  writer.u32(appends.length);
  for (const append of appends) writeAppend(writer, append);
  return writer.bytes();
}

function writeAppend(writer: Writer, append: ForwardedAppend): void {
  const { kind, subject, expectedOffset, stamp, stream, trace, to, body } = append;
  writer.u8(FORWARD_KINDS.indexOf(kind));
  writer.u8(
    (expectedOffset === undefined ? 0 : FLAG.expectedOffset) |
      (stamp === undefined ? 0 : FLAG.stamp) |
      (stream === undefined ? 0 : FLAG.stream) |
      (trace === undefined ? 0 : FLAG.trace) |
      (to === undefined ? 0 : FLAG.to),
  );
  writer.text(subject);
  if (expectedOffset !== undefined) writer.u64(expectedOffset);
  if (stamp !== undefined) {
    writer.u64(stamp.id);
    writer.u32(stamp.epoch);
    writer.u32(stamp.sequence);
  }
  if (stream !== undefined) {
    writer.u64(stream.id);
    writer.u64(stream.position);
  }
  if (trace !== undefined) writer.text(trace);
  if (to !== undefined) writer.target(to);
  writer.block(body);
}

/** Throws `UNAVAILABLE` if the bytes are invalid. Bodies are views of `bytes`. */
export function decodeForwardRequest(bytes: Uint8Array): ForwardRequest {
  const reader = new Reader(bytes);
  const term = reader.u64();
  const timeoutMs = reader.u32();
  const count = reader.u32();
  const appends: ForwardedAppend[] = [];
  for (let read = 0; read < count; read++) appends.push(readAppend(reader));
  reader.end();
  return { term, timeoutMs, appends };
}

function readAppend(reader: Reader): ForwardedAppend {
  const kind = FORWARD_KINDS[reader.u8()];
  const flags = reader.u8();
  if (kind === undefined || flags >= 32) throw malformed();
  const subject = reader.text();
  const expectedOffset = (flags & FLAG.expectedOffset) === 0 ? undefined : reader.u64();
  const stamp =
    (flags & FLAG.stamp) === 0
      ? undefined
      : { id: reader.u64(), epoch: reader.u32(), sequence: reader.u32() };
  const stream =
    (flags & FLAG.stream) === 0 ? undefined : { id: reader.u64(), position: reader.u64() };
  const trace = (flags & FLAG.trace) === 0 ? undefined : reader.text();
  const to = (flags & FLAG.to) === 0 ? undefined : reader.target();
  return { kind, subject, expectedOffset, stamp, stream, trace, to, body: reader.block() };
}

/** The body of an append to several topics. */
export function encodeTargetedBatches(batches: readonly TargetedBatch[]): Uint8Array {
  const room = batches.reduce((sum, { batch }) => sum + TARGET_BYTES_MAX + 13 + batch.length, 0);
  const writer = new Writer(room);
  for (const { to, expectedOffset, batch } of batches) {
    writer.target(to);
    writer.u8(expectedOffset === undefined ? 0 : 1);
    writer.u64(expectedOffset ?? 0);
    writer.block(batch);
  }
  return writer.bytes();
}

/** Throws `UNAVAILABLE` if the bytes are invalid. Batches are copied, because the log changes them. */
export function decodeTargetedBatches(body: Uint8Array): TargetedBatch[] {
  const reader = new Reader(body);
  const batches: TargetedBatch[] = [];
  while (!reader.isAtEnd) {
    const to = reader.target();
    const hasExpected = reader.u8() === 1;
    const expected = reader.u64();
    const expectedOffset = hasExpected ? expected : undefined;
    batches.push({ to, expectedOffset, batch: reader.block().slice() });
  }
  return batches;
}

export function encodeForwardResults(results: readonly ForwardResult[]): Uint8Array {
  const errors = results.map((result) =>
    result.kind === "failed" ? errorBytes(result.error) : undefined,
  );
  let room = errors.reduce((sum, error) => sum + APPENDED_BYTES + (error?.length ?? 0), 0);
  for (const each of results) if (each.kind === "appendedAll") room += 16 * each.batches.length;
  const writer = new Writer(room);
  for (const [at, result] of results.entries()) {
    if (result.kind === "appended") {
      const { baseOffset, recordCount, term, timestampMs, duplicate, topicEpoch } = result.answer;
      writer.u8(topicEpoch === undefined ? 0 : 4);
      writer.u64(baseOffset);
      writer.u32(recordCount);
      writer.u64(term);
      writer.u64(timestampMs);
      writer.u8(duplicate ? 1 : 0);
      if (topicEpoch !== undefined) writer.u64(topicEpoch);
    } else if (result.kind === "producer") {
      writer.u8(1);
      writer.u64(result.identity.id);
      writer.u32(result.identity.epoch);
    } else if (result.kind === "appendedAll") {
      writer.u8(3);
      writer.u32(result.batches.length);
      for (const { baseOffset, topicEpoch } of result.batches) {
        writer.u64(baseOffset);
        writer.u64(topicEpoch);
      }
    } else {
      writer.u8(2);
      writer.block(errors[at] as Uint8Array);
    }
  }
  return writer.bytes();
}

/** Throws `UNAVAILABLE` unless the bytes contain exactly `count` results. */
export function decodeForwardResults(bytes: Uint8Array, count: number): ForwardResult[] {
  const reader = new Reader(bytes);
  const results: ForwardResult[] = [];
  for (let read = 0; read < count; read++) results.push(readResult(reader));
  reader.end();
  return results;
}

function readResult(reader: Reader): ForwardResult {
  switch (reader.u8()) {
    case 0:
      return { kind: "appended", answer: readAnswer(reader) };
    case 4:
      return { kind: "appended", answer: { ...readAnswer(reader), topicEpoch: reader.u64() } };
    case 1:
      return { kind: "producer", identity: { id: reader.u64(), epoch: reader.u32() } };
    case 2:
      return { kind: "failed", error: decodeError(reader.block()) };
    case 3: {
      const batches: AppendedBatch[] = [];
      for (let left = reader.u32(); left > 0; left--) {
        batches.push({ baseOffset: reader.u64(), topicEpoch: reader.u64() });
      }
      return { kind: "appendedAll", batches };
    }
    default:
      throw malformed();
  }
}

function readAnswer(reader: Reader): AppendAnswer {
  const [baseOffset, recordCount] = [reader.u64(), reader.u32()];
  const [term, timestampMs, duplicate] = [reader.u64(), reader.u64(), reader.u8() === 1];
  return { baseOffset, recordCount, term, timestampMs, duplicate };
}

function errorBytes(error: ProglogError): Uint8Array {
  const bytes = encodeError(error);
  if (bytes.length <= ERROR_BYTES_MAX) return bytes;
  const { code, notAppended } = error;
  return encodeError(new ProglogError(code, "the append failed on the leader", { notAppended }));
}

class Writer {
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(room: number) {
    this.#bytes = new Uint8Array(room);
  }

  u8(value: number): void {
    this.#bytes[this.#at++] = value;
  }

  u32(value: number): void {
    putU32(this.#bytes, this.#at, value);
    this.#at += 4;
  }

  u64(value: number): void {
    putU64(this.#bytes, this.#at, value);
    this.#at += 8;
  }

  text(text: string): void {
    const { written } = new TextEncoder().encodeInto(text, this.#bytes.subarray(this.#at + 2));
    this.u8(written);
    this.u8(written >>> 8);
    this.#at += written;
  }

  block(block: Uint8Array): void {
    this.u32(block.length);
    this.#bytes.set(block, this.#at);
    this.#at += block.length;
  }

  target({ topic, partition, create }: AppendTarget): void {
    this.text(topic);
    this.u32(partition);
    this.u8(create === true ? 1 : 0);
  }

  bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.#at);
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

  u32(): number {
    return getU32(this.#take(4), 0);
  }

  u64(): number {
    const value = getU64(this.#take(8), 0);
    if (!Number.isSafeInteger(value)) throw malformed();
    return value;
  }

  text(): string {
    const length = this.u8() | (this.u8() << 8);
    return new TextDecoder().decode(this.#take(length));
  }

  block(): Uint8Array {
    return this.#take(this.u32());
  }

  target(): AppendTarget {
    return { topic: this.text(), partition: this.u32(), create: this.u8() === 1 };
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  end(): void {
    if (!this.isAtEnd) throw malformed();
  }

  #take(length: number): Uint8Array {
    if (length > this.#bytes.length - this.#at) throw malformed();
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }
}

function malformed(): ProglogError {
  return new ProglogError("UNAVAILABLE", "a forwarded append or its response is malformed");
}
