/**
 * # protocols/grpc: the gRPC services
 *
 * `log.v1.Log` for clients, `cluster.v1` for operators and backups, and `grpc.health.v1`, on grpc-js. The handlers get
 * and return bytes, so that records are not copied into objects. The health port, which also serves HTTP, is here too.
 *
 * Invariants:
 *
 * - A method that is missing from the permission table in `server/service` is denied.
 * - A stream's responses are sent in request order.
 * - At shutdown, a connection stays open until its mutating calls have finished.
 */
export { HealthServer, type HealthServerOptions } from "./health-server.ts";
export { GrpcServer, type GrpcServerOptions } from "./server.ts";
export { refuseHttp2 } from "./refuse.ts";
