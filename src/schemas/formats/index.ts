/**
 * # schemas/formats: Avro, JSON Schema and Protobuf
 *
 * Parses and compares schemas, and validates and decodes records. Schemas come from clients and are untrusted, so they
 * are never compiled to code or fetched from URLs. For the same reason, the server runs the code in `avro`, `json` and
 * `protobuf` only in worker threads, with a deadline. A client that validates values against its own schema calls the
 * validator directly (see `jsonCheckOf`).
 */
export type { Leniency, Schema, SchemaType } from "./format.ts";
export { jsonCheckOf } from "./json/own-check.ts";
export { namesSchema, type RecordPart } from "./payloads.ts";
export { SchemaFormats } from "./schema-formats.ts";
export type { FindSchema, InvalidRecord, Outcome } from "./schema-formats.ts";
export { problemText, type Requester } from "./thread/threads.ts";
