/** For a restore that has lost rows, and must keep the registry from giving their ids again. */
import { decodeBatch } from "#base";
import type { RecordInput } from "#base";
import * as limits from "./limits.ts";
import { decodeRow, recordOf } from "./rows.ts";

/** The highest id in a batch of the registry's topic; 0 if it has none. */
export function highestIdIn(batch: Uint8Array): number {
  const rows = decodeBatch(batch).map(({ value, offset }) => decodeRow(value, offset));
  return rows.reduce((highest, row) => Math.max(highest, "id" in row ? row.id : 0), 0);
}

/**
 * The record after which new schemas get higher ids than this unused one. The lower ones stay free for imports.
 * Undefined if there are no higher ones.
 */
export function recordReserving(id: number): RecordInput | undefined {
  return id < limits.idMax ? recordOf({ kind: "stub", id, hash: "", owner: "" }) : undefined;
}
