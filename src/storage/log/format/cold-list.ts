/**
 * `cold.list` has one row for each cold segment: a segment whose entries are only in the archive. A row contains all
 * that recovery needs, so startup does not open that segment's files. Rebuilding a damaged list requires reading the
 * indexes of all cold segments, so the file stores the following content twice:
 *
 *     CRC-32 u32 of the rest · install index u64 · rows
 *     row: header of the `.side` file · size u64 · index bytes u64 · `.kept` bytes u64 · number of terms u32 ·
 *          for each term: first index u64 · term u64
 */
import { crc32 } from "node:zlib";
import { concatBytes, getU32, getU64, NO_MEMBERS, putU32, putU64 } from "#base";
import type { TermRun } from "./cursor.ts";
import { decodeSideHead, encodeSide, SIDE_HEAD_BYTES } from "./side-file.ts";
import type { SideHead } from "./side-file.ts";

export interface ColdRow {
  readonly head: SideHead;
  /** The size that the `.log` file had before eviction. The indexes still hold byte positions within that file. */
  readonly sizeBytes: number;
  /**
   * The size of the `.side` and index files. It is 0 if the archive had already lost the segment's indexes when this
   * server joined the cluster.
   */
  readonly indexBytes: number;
  /**
   * The approximate size of the `.kept` file, which keeps the segment's batches of internal topics on the local disk.
   * It is 0 only if the segment needs no such file.
   */
  readonly keptBytes: number;
  readonly termRuns: readonly TermRun[];
}

export interface ColdList {
  /**
   * The first index of the Raft snapshot (prefix marker) that a joining server is about to install, or 0. Installing a
   * snapshot normally deletes all cold segments. Installing the snapshot with this index keeps them, because they hold
   * the entries that precede the snapshot.
   */
  readonly installIndex: number;
  readonly rows: readonly ColdRow[];
}

const ROWS_AT = 12;
const RUNS_AT = SIDE_HEAD_BYTES + 28;
const RUN_BYTES = 16;
const NO_BODY = { configuration: NO_MEMBERS, configurationIndex: 0, state: new Uint8Array(0) };

/**
 * Caches the encoding of each cold segment's row. Every eviction rewrites the whole list, and encoding all rows again
 * would delay appends.
 */
const encoded = new WeakMap<ColdRow, Uint8Array>();

export function encodeColdList({ installIndex, rows }: ColdList): Uint8Array {
  const encodedRows = rows.map((row) => encoded.get(row) ?? encodeRow(row));
  const half = concatBytes([new Uint8Array(ROWS_AT), ...encodedRows]);
  putU64(half, 4, installIndex);
  putU32(half, 0, crc32(half.subarray(4)));
  return concatBytes([half, half]);
}

function encodeRow(row: ColdRow): Uint8Array {
  const bytes = new Uint8Array(RUNS_AT + row.termRuns.length * RUN_BYTES);
  bytes.set(encodeSide({ ...row.head, ...NO_BODY }).subarray(0, SIDE_HEAD_BYTES));
  putU64(bytes, SIDE_HEAD_BYTES, row.sizeBytes);
  putU64(bytes, SIDE_HEAD_BYTES + 8, row.indexBytes);
  putU64(bytes, SIDE_HEAD_BYTES + 16, row.keptBytes);
  putU32(bytes, SIDE_HEAD_BYTES + 24, row.termRuns.length);
  for (const [at, { fromIndex, term }] of row.termRuns.entries()) {
    putU64(bytes, RUNS_AT + at * RUN_BYTES, fromIndex);
    putU64(bytes, RUNS_AT + at * RUN_BYTES + 8, term);
  }
  encoded.set(row, bytes);
  return bytes;
}

/** Decodes one of the two copies of the list in `cold.list`. Returns undefined if that copy is damaged. */
export function decodeColdList(half: Uint8Array): ColdList | undefined {
  if (half.length < ROWS_AT || getU32(half, 0) !== crc32(half.subarray(4))) return undefined;
  const rows: ColdRow[] = [];
  for (let at = ROWS_AT; at < half.length;) {
    const length = getU32(half, at + SIDE_HEAD_BYTES + 24);
    const bytes = half.subarray(at, at + RUNS_AT + length * RUN_BYTES);
    const head = decodeSideHead(bytes);
    if (head === undefined) return undefined;
    const row = {
      head,
      sizeBytes: getU64(bytes, SIDE_HEAD_BYTES),
      indexBytes: getU64(bytes, SIDE_HEAD_BYTES + 8),
      keptBytes: getU64(bytes, SIDE_HEAD_BYTES + 16),
      termRuns: Array.from({ length }, (_, run) => ({
        fromIndex: getU64(bytes, RUNS_AT + run * RUN_BYTES),
        term: getU64(bytes, RUNS_AT + run * RUN_BYTES + 8),
      })),
    };
    encoded.set(row, bytes);
    rows.push(row);
    at += bytes.length;
  }
  return { installIndex: getU64(half, 4), rows };
}
