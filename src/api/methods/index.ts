/**
 * # api/methods: the operations of operators
 *
 * An operation is a method of `proto/cluster/v1/cluster.proto`, its row in `table.ts`, and its handler.
 * `npm run generate` derives the types (`base/gen`) and the shapes of its messages (`gen/`). The gRPC
 * codec, the HTTP route, the OpenAPI document, the permission and the calls of both clients follow from
 * the shapes and the row.
 *
 * Invariants:
 *
 * - The compiler demands a row and a handler for each method. A method without a row is denied.
 * - Web pages load this folder, so it uses neither Node nor the library of protobuf.
 *
 * Not in this folder: records, batches, `Work` and streams, whose codecs avoid copies (`api`), and the
 * handlers (`agent/cluster/control.ts` on the leader, `service/methods.ts` on the called server).
 */
export * from "./http.ts";
export * from "./messages.ts";
export type * from "./shape.ts";
export * from "./table.ts";
