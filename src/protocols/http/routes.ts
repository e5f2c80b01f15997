import type { CallKind } from "#base";
import { METHOD_NAMES, METHODS, routeOf } from "#api/methods";
import { consumeOne, produceOne } from "./book-routes.ts";
import { CONSOLE_PATH, isConsolePath } from "./console.ts";
import { consumeRecords } from "./consume.ts";
import type { GatewayContext } from "./context.ts";
import type { HttpExchange } from "./exchange.ts";
import { handleMethod } from "./methods.ts";
import {
  getHealth,
  getMetrics,
  getOffsets,
  getOpenApi,
  getReadiness,
  getServers,
} from "./operations.ts";
import type { RequestPurpose } from "./origin.ts";
import { produceRecords } from "./produce.ts";
import { isRegistryPath } from "./schema-registry.ts";
import { schedule } from "./schedule.ts";
import { search } from "./search.ts";
import { changeTopic, createTopic, getTopic, getTopics } from "./topic-routes.ts";
import { work } from "./work.ts";

export type Handler = (context: GatewayContext, exchange: HttpExchange) => Promise<void> | void;

/** The handlers of a path. `HEAD` is handled like `GET`, without the body. */
type Route = Readonly<Partial<Record<"GET" | "POST", Handler>>>;

/** The routes that have a dedicated handler instead of the generic one in `methods.ts`. */
const OWN_ROUTES: ReadonlyMap<string, Route> = new Map<string, Route>([
  ["/", { GET: consumeOne, POST: produceOne }],
  ["/v1/records", { GET: consumeRecords, POST: produceRecords }],
  ["/v1/search", { POST: search }],
  ["/v1/servers", { GET: getServers }],
  ["/v1/offsets", { GET: getOffsets }],
  ["/v1/topics", { GET: getTopics, POST: createTopic }],
  ["/v1/topics/describe", { GET: getTopic }],
  ["/v1/topics/change", { POST: changeTopic }],
  ["/v1/work", { POST: work }],
  ["/v1/schedule", { POST: schedule }],
  ["/healthz", { GET: getHealth }],
  ["/readyz", { GET: getReadiness }],
  ["/metrics", { GET: getMetrics }],
  ["/openapi.json", { GET: getOpenApi }],
]);

/** Paths must match exactly; they are not decoded or normalized. */
export const ROUTES: ReadonlyMap<string, Route> = withMethods(OWN_ROUTES);

function withMethods(own: ReadonlyMap<string, Route>): Map<string, Route> {
  const routes = new Map(own);
  for (const name of METHOD_NAMES) {
    const route = routeOf(name);
    if (route === undefined) continue;
    const handler: Handler = (context, exchange) => handleMethod(name, context, exchange);
    routes.set(route.path, { [route.method]: handler, ...routes.get(route.path) });
  }
  return routes;
}

/**
 * Routes that can destroy records. A web page may call them only if it has the server's own origin, or one that
 * `--http-allow-origin` lists explicitly (not through `*`).
 */
export const NEED_NAMED_ORIGIN: ReadonlySet<string> = new Set(
  Object.values(METHODS).flatMap(({ http, changes, anyOrigin }) =>
    changes && !anyOrigin ? (http ?? []) : [],
  ),
);

export function handlerOf(route: Route, method: string): Handler | undefined {
  if (method === "GET" || method === "HEAD") return route.GET;
  return method === "POST" ? route.POST : undefined;
}

export function purposeOf(method: string, path: string): RequestPurpose {
  if (path === "/v1/search") return "search";
  const isHealthPath = path === "/healthz" || path === "/readyz";
  return isHealthPath && (method === "GET" || method === "HEAD") ? "health-check" : "other";
}

/** The value of the header `Allow`. */
export function methodsOf(route: Route): string {
  const methods = [route.GET && "GET, HEAD", route.POST && "POST", "OPTIONS"];
  return methods.filter((method) => method !== undefined).join(", ");
}

const HTTP_METHODS: readonly string[] = ["GET", "HEAD", "POST", "OPTIONS"];
/**
 * Routes that telemetry reports as streams. The client controls how long they take, so their duration does not reflect
 * server latency.
 */
const STREAMS: readonly string[] = ["GET /v1/records", "POST /v1/work"];

const KINDS: ReadonlyMap<string, CallKind> = new Map(
  [...ROUTES.keys()]
    .flatMap((path) => HTTP_METHODS.map((method) => `${method} ${path}`))
    .map((name) => [name, kind(name)]),
);
const CONSOLE_KIND = kind(`GET ${CONSOLE_PATH}`);
const REGISTRY_KIND = kind("schema registry");
const OTHER = kind("other");

/**
 * The name of a request in telemetry: one for each method and path that exists, and a common one
 * for all others, because clients can send any number of different paths.
 */
export function kindOf(method: string, path: string): CallKind {
  const known = KINDS.get(`${method} ${path}`);
  if (known !== undefined) return known;
  if (isRegistryPath(path)) return REGISTRY_KIND;
  return method === "GET" && isConsolePath(path) ? CONSOLE_KIND : OTHER;
}

function kind(method: string): CallKind {
  return { system: "http", service: "http", method, isStream: STREAMS.includes(method) };
}
