/**
 * # grpc: x
 *
 * x
 */
export { HealthServer, type HealthServerOptions } from "./health-server.ts";
export { GrpcServer, type GrpcServerOptions } from "./server.ts";
