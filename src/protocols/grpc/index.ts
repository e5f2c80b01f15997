/**
 * # protocols/grpc: the gRPC services
 *
 * `log.v1.Log` for clients, `cluster.v1` for operators and backups, and `grpc.health.v1`, on grpc-js. The
 * handlers get and return bytes, so that records are not copied into objects. The health port, which
 * also answers HTTP, is here too.
 *
 * Invariants:
 *
 * - A method without a permission in the table of `service` is denied.
 * - Requests of one stream are answered in their order.
 * - At shutdown, a connection stays open until its calls that change something are answered.
 */
export { HealthServer, type HealthServerOptions } from "./health-server.ts";
export { GrpcServer, type GrpcServerOptions } from "./server.ts";
