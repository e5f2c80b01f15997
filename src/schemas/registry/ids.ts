/**
 * Keeps the registry from assigning an id that another registry has assigned. Records and the caches of clients still
 * have such an id, and readers would decode those records with the wrong schema.
 */
import { randomInt } from "node:crypto";
import { decodeBatch } from "#base";
import type { RecordInput } from "#base";
import * as limits from "./limits.ts";
import { decodeRow, recordOf } from "./rows.ts";
import type { StubRow } from "./rows.ts";
import type { RegistryTable } from "./table.ts";

/**
 * Returns the id for a new schema. If the table's highest id came from another cluster, leaves a large gap after it,
 * because that cluster may have assigned further ids that are missing here. This happens after an import, and after a
 * restore or recovery, both of which create a new cluster id.
 */
export function newId(table: RegistryTable, clusterId: string): number {
  const { nextId, lastGiven } = table;
  const isFirst = lastGiven !== undefined && lastGiven.cluster !== clusterId;
  // Wrap around if an import has taken the highest possible id.
  let id = nextId > limits.idMax ? 1 : isFirst ? skipFrom(nextId) : nextId;
  while (table.ids.has(id)) id += 1;
  return id;
}

/**
 * Skips as many ids as a registry can assign, unless that would exceed `idMax`. It adds a random distance, because two
 * clusters can start from the same rows, for example if one backup is restored twice.
 */
function skipFrom(id: number): number {
  const next = id + randomInt(limits.givenIdsMax, 2 * limits.givenIdsMax);
  return next <= limits.idMax ? next : id;
}

/**
 * Returns a placeholder row that marks the ids up to `id` as assigned by another registry. New schemas get higher ids,
 * but imported schemas can still use the reserved ones.
 */
export function reservation(id: number): StubRow {
  return { kind: "stub", id, hash: "", cluster: "" };
}

/** The highest id in a batch of the registry's topic; 0 if it has none. */
export function highestIdIn(batch: Uint8Array): number {
  const rows = decodeBatch(batch).map(({ value, offset }) => decodeRow(value, offset));
  return rows.reduce((highest, row) => Math.max(highest, "id" in row ? row.id : 0), 0);
}

/**
 * Returns the `reservation` record that a restore appends, or undefined if no higher id is left. The reserved id is far
 * above `highestId`, so that the record does not overwrite a higher id's row that the restore could not read.
 */
export function recordReserving(highestId: number): RecordInput | undefined {
  const id = skipFrom(highestId + 1);
  return id < limits.idMax ? recordOf({ ...reservation(id), owner: "" }) : undefined;
}
