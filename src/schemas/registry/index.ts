/**
 * # schemas/registry: subjects, versions and ids, with Confluent's REST API
 *
 * The registry is a table of rows in the compacted topic `__proglog_schemas`. Every server reads the topic
 * at its first use, and every server can change it. Here a _subject_ is a named list of schemas, as in
 * Confluent's API, and an ACL subject is called a _client_.
 *
 * Invariants:
 *
 * - A change is one batch, appended at the offset up to which its writer has read. So changes are totally
 *   ordered, and each was decided with knowledge of all earlier ones.
 * - An id never has two schemas: no row is removed, and a deleted schema's row keeps its hash. Ids whose rows
 *   may be lost are skipped (`ids.ts`).
 * - The references of a stored schema are stored too.
 * - Only a schema that this server already knows is served without a read barrier.
 *
 * Not in this folder: parsing, comparing and checking, which `formats` does in its thread.
 */
export { SchemaRegistry } from "./registry.ts";
export { highestIdIn, recordReserving } from "./ids.ts";
