/**
 * Deletes subjects and versions. A soft-deleted version is no longer listed, but its schema can still be fetched by id.
 * The version can then be deleted permanently.
 */
import { noSubject, registryError } from "./errors.ts";
import { flag, versionNumber } from "./request.ts";
import type { Call } from "./request.ts";
import type { Row, StubRow, SubjectRow, Version } from "./rows.ts";
import { LATEST } from "./table.ts";
import type { RegistryTable } from "./table.ts";

const NOT_DELETED = "was not deleted first before being permanently deleted";
const DELETED = "was soft deleted. Set permanent=true to delete permanently";

/** Deletes a subject's versions and its settings. */
export function deleteSubject(call: Call, name: string): Promise<number[]> {
  const isPermanent = flag(call, "permanent");
  return call.store.change(call, (table) => {
    call.access.check("administer", name);
    const versions = table.versions(name, true);
    const live = table.versions(name);
    if (versions.length === 0) throw noSubject(name);
    if (isPermanent && live.length > 0) {
      throw registryError("subjectNotDeleted", `Subject '${name}' ${NOT_DELETED}`);
    }
    if (!isPermanent && live.length === 0) {
      throw registryError("subjectDeleted", `Subject '${name}' ${DELETED}`);
    }
    const deleted = isPermanent ? versions : live;
    const rows = rowsWithout(table, { kind: "subject", name, versions }, deleted, isPermanent);
    return { response: deleted.map(({ version }) => version), rows };
  });
}

export function deleteVersion(call: Call, name: string, version: string): Promise<number> {
  const isPermanent = flag(call, "permanent");
  const number = versionNumber(version);
  return call.store.change(call, (table) => {
    call.access.check("administer", name);
    const found = table.version(name, number, isPermanent || number !== LATEST);
    const what = `Subject '${name}' Version ${found.version}`;
    if (isPermanent && !found.deleted) {
      throw registryError("versionNotDeleted", `${what} ${NOT_DELETED}`);
    }
    if (!isPermanent && found.deleted) throw registryError("versionDeleted", `${what} ${DELETED}`);
    return {
      response: found.version,
      rows: rowsWithout(table, table.subject(name), [found], isPermanent),
    };
  });
}

function rowsWithout(
  table: RegistryTable,
  row: SubjectRow,
  deleted: readonly Version[],
  isPermanent: boolean,
): Row[] {
  const { name } = row;
  table.checkWritable(name);
  const numbers = new Set(deleted.map(({ version }) => version));
  const kept = table.versions(name, isPermanent).filter(({ version }) => !numbers.has(version));
  const keptIds = new Set(kept.map(({ id }) => id));
  // A version cannot be deleted while a schema in use references it. For a permanent deletion, soft-deleted schemas
  // count as in use too, because clients can still fetch them.
  const isUsed = (id: number): boolean =>
    keptIds.has(id) ||
    table.subjectsById
      .of(id)
      .some(
        (other) =>
          other !== name && (isPermanent || table.versions(other).some((each) => each.id === id)),
      );
  for (const each of deleted) {
    const referrer = table.referrersOf(name, each).find(isUsed);
    if (referrer === undefined) continue;
    const message = `One or more references exist to version ${each.version} of the subject '${name}': first delete schema ${referrer}${isPermanent ? " permanently" : ""}`;
    throw registryError("referenced", message);
  }
  if (!isPermanent) {
    const versions = row.versions.map((each): Version =>
      numbers.has(each.version) ? { ...each, deleted: true } : each,
    );
    return [{ ...row, versions }];
  }
  const unused = [...new Set(deleted.map(({ id }) => id))].filter((id) => !isUsed(id));
  const stubs = unused.map((id): StubRow => ({ kind: "stub", id, hash: table.schema(id).hash }));
  return [{ ...row, versions: kept }, ...stubs];
}
