/** The hook by which a test server observes and adjusts requests. Other servers have none. */
import type { RequestOf, ResponseOf } from "./api.ts";
import type { CONSUMER_GROUP_HEARTBEAT, FETCH, METADATA } from "./messages/index.ts";

/**
 * Wraps a request handler: the server calls the interceptor, which may call the real handler, `respond`. The types of
 * the request and the response depend on `call.api`.
 */
export type InterceptorOf<Call> = <Request, Response>(
  request: Request,
  call: Call,
  respond: (request: Request, call: Call) => Response | Promise<Response>,
) => Promise<Response>;

export type FetchRequest = RequestOf<typeof FETCH>;
export type FetchResponse = ResponseOf<typeof FETCH>;
export type ConsumerHeartbeatResponse = ResponseOf<typeof CONSUMER_GROUP_HEARTBEAT>;
export type MetadataRequest = RequestOf<typeof METADATA>;
export type MetadataResponse = ResponseOf<typeof METADATA>;
