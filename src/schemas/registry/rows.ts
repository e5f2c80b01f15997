/** The registry's storage format. Each row is stored as a keyed record with a JSON value in the registry's topic. */
import { createHash } from "node:crypto";
import { ProglogError, SCHEMAS_TOPIC } from "#base";
import type { RecordInput } from "#base";
import type { SchemaType } from "#schemas/formats";

export const LEVELS = [
  "NONE",
  "BACKWARD",
  "BACKWARD_TRANSITIVE",
  "FORWARD",
  "FORWARD_TRANSITIVE",
  "FULL",
  "FULL_TRANSITIVE",
] as const;
export const POLICIES = ["STRICT", "LENIENT"] as const;
export const MODES = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"] as const;
export type Mode = (typeof MODES)[number];

/** The configuration of a subject or of the whole registry. It contains only the fields that were explicitly set. */
export interface Config {
  readonly compatibilityLevel?: (typeof LEVELS)[number];
  readonly compatibilityPolicy?: (typeof POLICIES)[number];
  readonly normalize?: boolean;
}

export interface Settings {
  readonly config?: Config | undefined;
  readonly mode?: Mode | undefined;
}

export interface Reference {
  /** The name by which the schema's text refers to the referenced schema. */
  readonly name: string;
  readonly subject: string;
  readonly version: number;
}

/** The fields that determine a schema's identity. */
export interface SchemaContent {
  readonly type: SchemaType;
  readonly text: string;
  readonly references: readonly (Reference & { readonly id: number })[];
  readonly metadata?: object | undefined;
}

interface IdRow {
  readonly id: number;
  /**
   * The cluster that was assigning schema ids when the row was written, or empty if it is unknown. Absent in rows
   * written by release 0.4.0.
   */
  readonly cluster?: string;
}

export interface SchemaRow extends SchemaContent, IdRow {
  readonly kind: "schema";
  readonly hash: string;
  /** Derived from the hash, unless an import supplied the GUID. */
  readonly guid: string;
}

/**
 * A placeholder that keeps a schema id from being reused. It replaces a schema's row once no subject uses that schema.
 */
export interface StubRow extends IdRow {
  readonly kind: "stub";
  /** The hash of the deleted schema. Empty if this row only reserves the id and never had a schema. */
  readonly hash: string;
}

export interface Version {
  readonly version: number;
  readonly id: number;
  /** Soft-deleted: its schema can still be read by its id. */
  readonly deleted?: true;
}

export interface SubjectRow extends Settings {
  readonly kind: "subject";
  readonly name: string;
  /** In ascending order. */
  readonly versions: readonly Version[];
}

export interface GlobalRow extends Settings {
  readonly kind: "global";
}

export type Row = SchemaRow | StubRow | SubjectRow | GlobalRow;

/** `owner` is the client whose share the row counts against. */
export type OwnedRow = Row & { readonly owner: string };

const KINDS: readonly unknown[] = ["schema", "stub", "subject", "global"];

export function keyOf(row: Row): string {
  if (row.kind === "global") return "global";
  return row.kind === "subject" ? `subject/${row.name}` : `schema/${row.id}`;
}

export function recordOf(row: OwnedRow): RecordInput {
  return { key: Buffer.from(keyOf(row)), value: Buffer.from(JSON.stringify(row)) };
}

/**
 * Parses a stored row, and throws if it is unrecognized. Skipping the row would be unsafe: it may hold a schema id,
 * which the registry could then assign to a different schema.
 */
export function decodeRow(value: Uint8Array | null, offset: number): OwnedRow {
  let cause: unknown;
  try {
    const row = JSON.parse(new TextDecoder().decode(value ?? undefined)) as OwnedRow;
    if (KINDS.includes(row.kind)) return row;
  } catch (error) {
    cause = error;
  }
  const message = `offset ${offset} of ${SCHEMAS_TOPIC} is not a valid schema registry record: if a newer release wrote it, upgrade this server; otherwise restore a backup`;
  throw new ProglogError("UNSUPPORTED_FORMAT", message, { cause });
}

/**
 * Hashes a schema's content. Referenced schemas are represented by their hashes instead of their ids, so the same
 * schema has the same hash in every cluster.
 */
export function hashOf(content: SchemaContent, hashOfId: (id: number) => string): string {
  const references = content.references.map(({ name, subject, version, id }) => [
    name,
    subject,
    version,
    hashOfId(id),
  ]);
  const parts = [content.type, content.text, references, content.metadata];
  return createHash("sha256").update(JSON.stringify(parts)).digest("hex");
}

export function guidOf(hash: string): string {
  return hash.replace(/^(.{8})(.{4})(.{4})(.{4})(.{12}).*/, "$1-$2-$3-$4-$5");
}
