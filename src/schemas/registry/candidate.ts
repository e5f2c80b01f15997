/** A schema from a request: parsed, looked up, and compared with the versions of its subject. */
import { hasCode, ProglogError } from "#base";
import type { Schema } from "#schemas/formats";
import { invalidSchema, noSchema, noSubject } from "./errors.ts";
import * as limits from "./limits.ts";
import { tableFor, versionAnswer } from "./reads.ts";
import { fieldsOf, flag, givenSchema, versionNumber } from "./request.ts";
import type { Call, GivenSchema } from "./request.ts";
import { hashOf } from "./rows.ts";
import type { SchemaContent, Version } from "./rows.ts";
import { LATEST } from "./table.ts";
import type { RegistryTable } from "./table.ts";

export interface Candidate {
  readonly content: SchemaContent;
  readonly schema: Schema;
  readonly hash: string;
  /** Without normalization. A client that turns that on must still find its version. */
  readonly plainHash: string;
}

/** Throws unless the referenced versions exist, and the client may read them. */
export function resolveReferences(
  call: Call,
  table: RegistryTable,
  given: GivenSchema,
  withDeleted: boolean,
): SchemaContent["references"] {
  return given.references.map(({ name, subject, version }) => {
    call.access.check("read", subject);
    const found = table.find(subject, version, withDeleted);
    if (found !== undefined) return { name, subject, version: found.version, id: found.id };
    throw invalidSchema(
      `the reference "${name}" names version ${version} of the subject '${subject}', which does not exist`,
    );
  });
}

export async function candidateOf(
  call: Call,
  table: RegistryTable,
  subject: string,
  given: GivenSchema,
): Promise<Candidate> {
  const references = resolveReferences(call, table, given, true);
  const hashes = new Map(references.map(({ id }) => [id, table.schema(id).hash]));
  const sent = { ...given, references };
  const schema = table.resolved(sent);
  const { canonical, normalized } = await call.formats.parse(schema, call).catch(blameSchema);
  const plain = { ...sent, text: canonical };
  const sorted = references.toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const normalizes = flag(call, "normalize") || table.configOf(subject).normalize === true;
  const content = normalizes ? { ...sent, text: normalized } : plain;
  const hashOfId = (id: number): string => hashes.get(id) as string;
  // The order of references is no part of the identity.
  const identity = (of: SchemaContent): string => hashOf({ ...of, references: sorted }, hashOfId);
  return { content, schema, hash: identity(content), plainHash: identity(plain) };
}

function blameSchema(error: unknown): never {
  throw hasCode(error, "INVALID_ARGUMENT")
    ? invalidSchema(ProglogError.from(error).message)
    : error;
}

export function isSame({ hash, plainHash }: Candidate, stored: { readonly hash: string }): boolean {
  return stored.hash === hash || stored.hash === plainHash;
}

/** The versions with which the level of the subject compares a new one, the newest first. */
export function versionsToCompare(table: RegistryTable, subject: string): Version[] {
  const level = table.configOf(subject).compatibilityLevel;
  if (level === "NONE") return [];
  return table
    .versions(subject)
    .slice(level.endsWith("_TRANSITIVE") ? 0 : -1)
    .reverse();
}

/** Why a schema cannot follow the first of the versions that it does not fit; empty if it fits all. */
export async function incompatibilities(
  call: Call,
  table: RegistryTable,
  subject: string,
  schema: Schema,
  versions: readonly Version[],
): Promise<string[]> {
  const { compatibilityLevel: level, compatibilityPolicy } = table.configOf(subject);
  if (level === "NONE") return [];
  const options = { ...call, isLenient: compatibilityPolicy === "LENIENT" };
  const compare = async (reader: Schema, writer: Schema, what: string): Promise<string[]> => {
    const reasons = await call.formats.compare(reader, writer, options).catch(blameSchema);
    return reasons.map((reason) => `${what}: ${reason}`);
  };
  // All are taken before the first wait, in which one could be deleted.
  const earlier = versions.map(({ version, id }) => ({
    version,
    old: table.resolved(table.schema(id)),
  }));
  for (const { version, old } of earlier) {
    if (old.type !== schema.type)
      return [`version ${version} has the type ${old.type}, not ${schema.type}`];
    const backward = level.startsWith("FORWARD")
      ? []
      : await compare(schema, old, `it cannot read the data of version ${version}`);
    const forward = level.startsWith("BACKWARD")
      ? []
      : await compare(old, schema, `version ${version} cannot read its data`);
    const reasons = [...backward, ...forward];
    const more = reasons.splice(limits.answerReasonsMax).length;
    if (reasons.length > 0) return more === 0 ? reasons : [...reasons, `and ${more} more`];
  }
  return [];
}

export async function lookUp(call: Call, subject: string): Promise<object> {
  const table = await tableFor(call, subject);
  const given = givenSchema(fieldsOf(call));
  const withDeleted = flag(call, "deleted");
  if (table.versions(subject, withDeleted).length === 0) throw noSubject(subject);
  const candidate = await candidateOf(call, table, subject, given);
  const found = table
    .versions(subject, withDeleted)
    .findLast(({ id }) => isSame(candidate, table.schema(id)));
  if (found === undefined) throw noSchema();
  return versionAnswer(call, table, subject, found);
}

/** Without a version, the answer is whether a registration would accept the schema. */
export async function testCompatibility(
  call: Call,
  subject: string,
  version?: string,
): Promise<object> {
  const table = await tableFor(call, subject);
  const number = version === undefined ? undefined : versionNumber(version);
  const candidate = await candidateOf(call, table, subject, givenSchema(fieldsOf(call)));
  const present = table.versions(subject);
  let versions: Version[];
  if (number === LATEST) versions = present.slice(-1);
  else if (number !== undefined) versions = [table.version(subject, number)];
  else if (present.some(({ id }) => isSame(candidate, table.schema(id)))) versions = [];
  else versions = versionsToCompare(table, subject);
  const reasons = await incompatibilities(call, table, subject, candidate.schema, versions);
  return {
    is_compatible: reasons.length === 0,
    messages: flag(call, "verbose") ? reasons : undefined,
  };
}
