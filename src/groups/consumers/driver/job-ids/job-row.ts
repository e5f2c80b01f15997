/** A *row* says where a job is. It has the same bytes in the log and in memory; see `docs/internals/job-ids.md`. */
import type { EntryId } from "#base";

const STAGES = ["delayed", "appended", "cancelled"] as const;

/** The fields that decide whether a job has ended. */
export interface Whereabouts {
  stage: (typeof STAGES)[number];
  /** Whether the row's key is the hash of a `jobId`, whose newest job this is. */
  holdsId: boolean;
  partition: number;
  /** The offset of the record, or of the pending record while the job is delayed. `UNPLACED` until it is known. */
  offset: number;
  /** The hash of the record's key, which selects its lane in each group. */
  keyHash: number;
  atMs: number;
}

export interface Row extends Whereabouts {
  ticket: number;
  /** Whether the ticket comes from a call token, so that a retry may look for it. */
  hasToken: boolean;
  wasDelayed: boolean;
  createdMs: number;
  timestampMs: number;
  entry: EntryId;
}

export const ROW_BYTES = 72;
export const UNPLACED: number = 2 ** 48 - 1;

const U48 = 6;
const STAGE = 0;
const FLAGS = 1;
const PARTITION = 2;
const OFFSET = 4;
const TICKET = 10;
const AT = 16;
const CREATED = 22;
const INDEX = 28;
const TERM = 34;
const KEY_HASH = 40;
const TIMESTAMP = 48;
const CLUSTER = 56;

const HOLDS_ID = 1;
const HAS_TOKEN = 2;
const WAS_DELAYED = 4;
const NO_ENTRY: EntryId = { cluster: "", term: 0, index: 0 };

/** The row of a delayed job without an id, whose record is not in an entry yet. */
export function newRow(ticket: number, nowMs: number): Row {
  return {
    stage: "delayed",
    holdsId: false,
    partition: 0,
    offset: UNPLACED,
    keyHash: 0,
    atMs: nowMs,
    ticket,
    hasToken: false,
    wasDelayed: true,
    createdMs: nowMs,
    timestampMs: 0,
    entry: NO_ENTRY,
  };
}

export function encodeRow(row: Row, bytes: Buffer = Buffer.allocUnsafe(ROW_BYTES)): Buffer {
  const { cluster, term, index } = row.entry;
  bytes[STAGE] = STAGES.indexOf(row.stage);
  bytes[FLAGS] =
    (row.holdsId ? HOLDS_ID : 0) |
    (row.hasToken ? HAS_TOKEN : 0) |
    (row.wasDelayed ? WAS_DELAYED : 0);
  bytes.writeUInt16LE(row.partition, PARTITION);
  bytes.writeUIntLE(row.offset, OFFSET, U48);
  bytes.writeUIntLE(row.ticket, TICKET, U48);
  bytes.writeUIntLE(row.atMs, AT, U48);
  bytes.writeUIntLE(row.createdMs, CREATED, U48);
  bytes.writeUIntLE(index, INDEX, U48);
  bytes.writeUIntLE(term, TERM, U48);
  bytes.writeDoubleLE(row.keyHash, KEY_HASH);
  bytes.writeDoubleLE(row.timestampMs, TIMESTAMP);
  for (let at = CLUSTER; at < ROW_BYTES; at++) {
    bytes[at] = at - CLUSTER < cluster.length ? cluster.charCodeAt(at - CLUSTER) : 0x20;
  }
  return bytes;
}

export function stageAt(bytes: Uint8Array, at: number): Row["stage"] {
  return STAGES[bytes[at + STAGE] as 0 | 1 | 2];
}

export function holdsIdAt(bytes: Uint8Array, at: number): boolean {
  return ((bytes[at + FLAGS] as number) & HOLDS_ID) !== 0;
}

export function entryIndexAt(bytes: Buffer, at: number): number {
  return bytes.readUIntLE(at + INDEX, U48);
}

export function decodeWhereabouts(bytes: Buffer, at: number): Whereabouts {
  return {
    stage: stageAt(bytes, at),
    holdsId: holdsIdAt(bytes, at),
    partition: bytes.readUInt16LE(at + PARTITION),
    offset: bytes.readUIntLE(at + OFFSET, U48),
    keyHash: bytes.readDoubleLE(at + KEY_HASH),
    atMs: bytes.readUIntLE(at + AT, U48),
  };
}

export function decodeRow(bytes: Buffer, at: number): Row {
  const { stage, holdsId, partition, offset, keyHash, atMs } = decodeWhereabouts(bytes, at);
  const flags = bytes[at + FLAGS] as number;
  return {
    stage,
    holdsId,
    partition,
    offset,
    keyHash,
    atMs,
    ticket: bytes.readUIntLE(at + TICKET, U48),
    hasToken: (flags & HAS_TOKEN) !== 0,
    wasDelayed: (flags & WAS_DELAYED) !== 0,
    createdMs: bytes.readUIntLE(at + CREATED, U48),
    timestampMs: bytes.readDoubleLE(at + TIMESTAMP),
    entry: {
      cluster: bytes.toString("latin1", at + CLUSTER, at + ROW_BYTES).trimEnd(),
      term: bytes.readUIntLE(at + TERM, U48),
      index: bytes.readUIntLE(at + INDEX, U48),
    },
  };
}
