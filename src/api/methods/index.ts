/**
 * # api/methods: the shapes of messages, and the operations of operators
 *
 * `npm run generate` derives the types (`base/gen`, `gen/types.ts`) and the shapes (`gen/shapes.ts`) of
 * the messages in `proto/`, with the exceptions in `scripts/generate/exceptions.ts`. A shape is the list
 * of a message's fields. The protobuf codec (`api/codecs`), the JSON of the server and of the client for
 * web pages, the checks of ranges and the OpenAPI document follow it, and name only those fields that
 * have a form of their own.
 *
 * An operation is a method of `proto/cluster/v1/cluster.proto`, its row in `table.ts`, and its handler.
 * Its HTTP route, its permission and the calls of both clients follow from the row.
 *
 * Invariants:
 *
 * - The compiler demands a row for each operation, and a server in which one has no handler does not start. A
 *   method without a row is denied.
 * - Web pages load this folder, so it uses neither Node nor the library of protobuf.
 *
 * Not in this folder: the messages of appends and reads, whose codecs are hand-written (`api/codecs`), and
 * the handlers (`agent/methods` on the leader, `service/methods.ts` on the called server).
 */
export * from "./base64.ts";
export type * from "./gen/types.ts";
export * from "./http.ts";
export * from "./json.ts";
export * from "./messages.ts";
export type * from "./shape.ts";
export * from "./table.ts";
