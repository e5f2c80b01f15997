/**
 * # schemas/registry: subjects, versions and ids, with Confluent's REST API
 *
 * The registry is a table of rows in the compacted topic `__proglog_schemas`. Each server loads that topic when it
 * first needs the registry, and any server can append changes. Here a _subject_ is a named list of schemas, as in
 * Confluent's API, and an ACL subject is called a _client_.
 *
 * Invariants:
 *
 * - Each change is one batch, which is appended only if the topic has not grown since the writer read it. So changes
 *   are totally ordered, and each one is based on all earlier changes.
 * - An id is never reused for a different schema. Rows are never removed, and a deleted schema's row keeps its hash. If
 *   rows may have been lost, the ids that they could have used are skipped (`ids.ts`).
 * - If a schema is stored, so are all schemas that it references.
 * - A read waits for a read barrier, unless it asks for a schema that this server already has.
 *
 * Not in this folder: parsing and comparing schemas, and validating records. `formats` does that in worker threads.
 */
export { SchemaRegistry } from "./registry.ts";
export { highestIdIn, recordReserving } from "./ids.ts";
