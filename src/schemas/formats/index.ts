/**
 * # schemas/formats: Avro, JSON Schema and Protobuf
 *
 * Parses and compares schemas, and validates and decodes records. Clients supply the schemas, so they are never
 * compiled to code or fetched from URLs, and all work on them runs in threads with a deadline. The folders
 * `avro`, `json` and `protobuf` run only there, except in a client that checks its own values.
 */
export type { Leniency, Schema, SchemaType } from "./format.ts";
export { jsonCheckOf } from "./json/own-check.ts";
export { namesSchema, type RecordPart } from "./payloads.ts";
export { SchemaFormats } from "./schema-formats.ts";
export type { FindSchema, InvalidRecord, Outcome } from "./schema-formats.ts";
export { problemText, type Requester } from "./thread/threads.ts";
