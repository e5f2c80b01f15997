/**
 * # http: x
 *
 * x
 */
export { HttpConnections, type OpenRequest } from "./connections.ts";
export type { HttpLimits, Readiness } from "./context.ts";
export { createHttpGateway, type HttpGateway, type HttpGatewayOptions } from "./gateway.ts";
export { isGrpc, type StreamEvent, type StreamReceiver } from "./http2-requests.ts";
