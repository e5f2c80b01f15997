/** The paths of Confluent's Schema Registry API. Routing is left to the registry, because gRPC uses the same routes. */
import { messageOf, WIRE_STATUS } from "#api/codecs";
import type { ProglogError } from "#base";
import type { RegistryControl } from "#server/service";
import type { HttpExchange } from "./exchange.ts";

const CONTENT_TYPE = "application/vnd.schemaregistry.v1+json";

/**
 * The paths that are routed to the schema registry. `/associations` is not implemented, but Confluent's serializers
 * request it first and need the 404 to have the registry's error format.
 */
const PATHS = /^\/(?:schemas|subjects|compatibility|config|mode|contexts|associations)(?:\/|$)/;

export const REGISTRY_METHODS = "GET, HEAD, POST, PUT, DELETE, OPTIONS";

export function isRegistryPath(path: string): boolean {
  return PATHS.test(path);
}

export async function handleRegistryRequest(
  registry: RegistryControl,
  exchange: HttpExchange,
): Promise<void> {
  const { request, path, search, access, signal } = exchange;
  const method = request.method === "HEAD" ? "GET" : request.method;
  const hasBody = method === "POST" || method === "PUT";
  const body = hasBody ? (await exchange.readBody("BATCH_TOO_LARGE")).toString() : "";
  exchange.proposed = true;
  const target = search === "" ? path : `${path}?${search}`;
  const ask = (): ReturnType<RegistryControl["call"]> =>
    registry.call({ method, path: target, body }, access, signal, exchange.sender);
  const respond = (response: { readonly status: number; readonly body: string }): void =>
    exchange.respond(response.status, CONTENT_TYPE, response.body);
  if (method === "GET") await exchange.query(ask, respond);
  else respond(await ask());
}

/** Converts a server error to the format that registry clients expect, such as error code 40301 for status 403. */
export function registryErrorBody(failure: ProglogError): unknown {
  return { error_code: 100 * WIRE_STATUS[failure.code].http + 1, message: messageOf(failure) };
}
