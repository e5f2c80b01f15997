/** The records of a topic of pending records. `docs/internals/delays.md` has their format. */
import { hash } from "node:crypto";
import type { RecordCursor, RecordInput } from "#base";
import { KEY_BYTES } from "#groups/consumers/core";
import type { Due } from "#groups/consumers/core";

/** What is stored beside the key, the value and the headers of a pending record. */
export interface Terms {
  readonly id: string;
  readonly partition?: number | undefined;
  readonly cron?: string | undefined;
  readonly timeZone?: string | undefined;
  /** Why the leader could not release it when it was due. */
  readonly problem?: string | undefined;
}

export interface Pending {
  readonly terms: Terms;
  readonly record: RecordInput;
}

type StoredTerms = readonly [Terms, timestampMs: number, isNull: boolean];

const FLOOR_KEY = Uint8Array.of(0);
const decoder = new TextDecoder();

export function keyOf(id: string): Uint8Array {
  // As text, because a digest in a buffer of its own costs more than the hash.
  return Buffer.from(hash("sha256", id, "binary").slice(0, KEY_BYTES), "latin1");
}

export function encodePending(key: Uint8Array, atMs: number, pending: Pending): RecordInput {
  const { terms, record } = pending;
  const stored: StoredTerms = [terms, record.timestampMs ?? 0, record.value === null];
  const headers = [
    { key: "terms", value: encodeJson(stored) },
    { key: "key", value: record.key ?? null },
    ...(record.headers ?? []),
  ];
  return { key, value: record.value ?? new Uint8Array(0), headers, timestampMs: atMs };
}

/** The result has copies, because a view would keep the whole buffer of a read in memory. */
export function decodePending(cursor: RecordCursor): Pending {
  const copy = (bytes: Uint8Array | null): Uint8Array | null => bytes && Buffer.from(bytes);
  const [first, second, ...others] = cursor.headers();
  const headers = others.map(({ key, value }) => ({ key, value: copy(value) }));
  const [terms, timestampMs, isNull] = decodeJson(first?.value) as StoredTerms;
  const value = isNull ? null : copy(cursor.value());
  return { terms, record: { key: copy(second?.value ?? null), value, headers, timestampMs } };
}

/** The key that a pending record will have; null also for the other kinds of records. */
export function keyOfPending(cursor: RecordCursor): Uint8Array | null {
  return cursor.headers()[1]?.value ?? null;
}

/** The marker of a `dedupeId` has what the answer to a duplicate needs. */
export type Marker = readonly [atMs: number, generatedId: string];

export function encodeMarker(key: Uint8Array, endMs: number, marker: Marker): RecordInput {
  return { key, value: encodeJson(marker), timestampMs: endMs };
}

export function decodeMarker(cursor: RecordCursor): Marker {
  return decodeJson(cursor.value()) as Marker;
}

export function encodeFloor({ atMs, offset }: Due): RecordInput {
  return { key: FLOOR_KEY, value: encodeJson([atMs, offset]) };
}

export function decodeFloor(cursor: RecordCursor): Due {
  const [atMs, offset] = decodeJson(cursor.value()) as [number | null, number];
  return { atMs: atMs ?? Infinity, offset };
}

function encodeJson(value: unknown): Uint8Array {
  return Buffer.from(JSON.stringify(value));
}

function decodeJson(bytes?: Uint8Array | null): unknown {
  return JSON.parse(decoder.decode(bytes ?? undefined));
}
