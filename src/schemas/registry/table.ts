import { assert, Shares } from "#base";
import type { Schema } from "#schemas/formats";
import { noSubject, registryError } from "./errors.ts";
import * as limits from "./limits.ts";
import { keyOf } from "./rows.ts";
import type {
  Config,
  GlobalRow,
  Mode,
  OwnedRow,
  SchemaContent,
  SchemaRow,
  StubRow,
  SubjectRow,
  Version,
} from "./rows.ts";

/** The number that stands for the latest version. */
export const LATEST = -1;

export interface SizedRow {
  readonly row: OwnedRow;
  readonly bytes: number;
}

class Index<Key, Value> {
  readonly #values = new Map<Key, Set<Value>>();

  of(key: Key): Value[] {
    return [...(this.#values.get(key) ?? [])];
  }

  set(key: Key, value: Value, isPresent: boolean): void {
    const values = this.#values.get(key) ?? new Set();
    if (isPresent) this.#values.set(key, values.add(value));
    else if (values.delete(value) && values.size === 0) this.#values.delete(key);
  }
}

/** The registry's in-memory state: the rows read from its topic up to `nextOffset`, and lookup indexes over them. */
export class RegistryTable {
  /** Undefined while the topic does not exist. */
  readonly topicId: number | undefined;
  nextOffset = 0;
  /** Greater than every id in the table. */
  nextId = 1;
  /**
   * The highest schema id whose row has a `cluster` field, together with that cluster. If it is not this cluster,
   * `newId` leaves a gap before the next schema id.
   */
  lastGiven: { readonly id: number; readonly cluster: string } | undefined;
  global: GlobalRow = { kind: "global" };
  readonly rows: Map<string, SizedRow> = new Map();
  readonly subjects: Map<string, SubjectRow> = new Map();
  readonly ids: Map<number, SchemaRow | StubRow> = new Map();
  readonly bytes: Shares = new Shares(limits.rowsBytesMax);
  /** Schema ids by hash and by GUID. Only imports can give one schema several ids. */
  readonly idsByName: Index<string, number> = new Index();
  /** The subjects that use each schema id, including in soft-deleted versions. */
  readonly subjectsById: Index<number, string> = new Index();
  readonly referrersById: Index<number, number> = new Index();
  readonly #resolved = new WeakMap<SchemaContent, Schema>();

  constructor(topicId?: number) {
    this.topicId = topicId;
  }

  /**
   * Adds or replaces a row. This must not assume that the rows it references are already in the table, because
   * compaction can change the order in which rows are read.
   */
  apply(sized: SizedRow): void {
    const { row } = sized;
    const previous = this.rows.get(keyOf(row));
    if (previous !== undefined) this.#index(previous, false);
    this.#index(sized, true);
    this.rows.set(keyOf(row), sized);
    if (row.kind === "global") {
      this.global = row;
    } else if (row.kind === "subject") {
      this.subjects.set(row.name, row);
    } else {
      const { id, cluster } = row;
      this.ids.set(id, row);
      this.nextId = Math.max(this.nextId, id + 1);
      if (cluster !== undefined && id >= (this.lastGiven?.id ?? 0)) {
        this.lastGiven = { id, cluster };
      }
    }
  }

  #index({ row, bytes }: SizedRow, isPresent: boolean): void {
    this.bytes.add(row.owner, isPresent ? bytes : -bytes);
    if (row.kind === "subject") {
      for (const { id } of row.versions) this.subjectsById.set(id, row.name, isPresent);
    } else if (row.kind === "schema") {
      for (const name of [row.hash, row.guid]) this.idsByName.set(name, row.id, isPresent);
      for (const { id } of row.references) this.referrersById.set(id, row.id, isPresent);
    }
  }

  /** The schemas with the given id, GUID or hash. */
  schemasNamed(name: number | string): SchemaRow[] {
    const ids = typeof name === "number" ? [name] : this.idsByName.of(name).sort((a, b) => a - b);
    return ids.map((id) => this.ids.get(id)).filter((row) => row?.kind === "schema");
  }

  /** Returns a schema that must exist, because `id` comes from a version or a reference. */
  schema(id: number): SchemaRow {
    const row = this.ids.get(id);
    assert(row?.kind === "schema", "versions and references have their schemas");
    return row;
  }

  /** The schema with its references resolved. The object is reused, because threads cache schemas by identity. */
  resolved(content: SchemaContent): Schema {
    let schema = this.#resolved.get(content);
    if (schema === undefined) {
      const references = content.references.map(({ name, id }) => ({
        name,
        schema: this.resolved(this.schema(id)),
      }));
      schema = { type: content.type, text: content.text, references };
      this.#resolved.set(content, schema);
    }
    return schema;
  }

  /** Returns the subject's row, or an empty row if the subject does not exist. */
  subject(name: string): SubjectRow {
    return this.subjects.get(name) ?? { kind: "subject", name, versions: [] };
  }

  versions(subject: string, withDeleted = false): readonly Version[] {
    const { versions } = this.subject(subject);
    return withDeleted ? versions : versions.filter(({ deleted }) => !deleted);
  }

  find(subject: string, number: number, withDeleted: boolean): Version | undefined {
    const versions = this.versions(subject, withDeleted);
    return number === LATEST ? versions.at(-1) : versions.find((each) => each.version === number);
  }

  /** Throws if the subject or the version does not exist. */
  version(subject: string, number: number, withDeleted = false): Version {
    const found = this.find(subject, number, withDeleted);
    if (found !== undefined) return found;
    if (this.versions(subject, withDeleted).length === 0) throw noSubject(subject);
    throw registryError("noVersion", `Version ${number} not found.`);
  }

  /** The subject versions that use the schema `id`. */
  usesOf(id: number, withDeleted: boolean): { subject: string; version: number }[] {
    return this.subjectsById
      .of(id)
      .sort()
      .flatMap((subject) =>
        this.versions(subject, withDeleted)
          .filter((each) => each.id === id)
          .map(({ version }) => ({ subject, version })),
      );
  }

  /** Returns the ids of the schemas that list this version of `subject` among their references. */
  referrersOf(subject: string, { id, version }: Version): number[] {
    const refers = (referrer: number): boolean =>
      this.schema(referrer).references.some(
        (to) => to.subject === subject && to.version === version,
      );
    return this.referrersById
      .of(id)
      .filter(refers)
      .sort((a, b) => a - b);
  }

  /** The effective configuration of a subject, or the global one if no subject is given. */
  configOf(subject = ""): Config & Required<Pick<Config, "compatibilityLevel">> {
    return {
      compatibilityLevel: "BACKWARD",
      ...this.global.config,
      ...this.subject(subject).config,
    };
  }

  modeOf(subject = ""): Mode {
    const { mode = "READWRITE" } = this.global;
    return mode === "READONLY_OVERRIDE" ? mode : (this.subject(subject).mode ?? mode);
  }

  checkWritable(subject: string | undefined): void {
    if (!this.modeOf(subject).startsWith("READONLY")) return;
    const what = subject === undefined ? "The registry" : `Subject '${subject}'`;
    throw registryError("notPermitted", `${what} is in read-only mode: change it with PUT /mode`);
  }
}
