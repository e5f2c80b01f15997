/** The headers that precede every request and response. */
import type { WireReader, WireWriter } from "../wire.ts";
import { findApi } from "./apis.ts";
import { API_VERSIONS } from "./versions.ts";

export interface RequestHeader {
  readonly apiKey: number;
  readonly apiVersion: number;
  /** Chosen by the client. The response repeats it. */
  readonly correlationId: number;
  readonly clientId: string | null;
}

/**
 * Reads a request header, even if the API or version is unknown. For a known API, this leaves `reader` at the start of
 * the request body. Throws `INVALID_ARGUMENT` if the header is malformed.
 */
export function decodeRequestHeader(reader: WireReader): RequestHeader {
  const apiKey = reader.int16();
  const apiVersion = reader.int16();
  const correlationId = reader.int32();
  // The client id has an int16 length prefix even in flexible versions, whose other strings use compact lengths.
  const clientId = reader.nullableString(false);
  if (isFlexible(apiKey, apiVersion)) reader.skipTaggedFields();
  return { apiKey, apiVersion, correlationId, clientId };
}

export function encodeRequestHeader(writer: WireWriter, header: RequestHeader): void {
  const { apiKey, apiVersion, correlationId, clientId } = header;
  writer.int16(apiKey);
  writer.int16(apiVersion);
  writer.int32(correlationId);
  writer.string(clientId, false);
  if (isFlexible(apiKey, apiVersion)) writer.varint(0);
}

/** The fields of the request header that determine the response header. */
export type ResponseTarget = Omit<RequestHeader, "clientId">;

/**
 * Writes the header of the response to a request. `apiVersion` is the version of the response, which
 * is 0 if the client sent an unsupported version of ApiVersions.
 */
export function encodeResponseHeader(writer: WireWriter, target: ResponseTarget): void {
  writer.int32(target.correlationId);
  if (hasTaggedFields(target)) writer.varint(0);
}

/** Reads the header of the response to `request`, and returns its correlation id. */
export function decodeResponseHeader(
  reader: WireReader,
  request: Pick<RequestHeader, "apiKey" | "apiVersion">,
): number {
  const correlationId = reader.int32();
  if (hasTaggedFields(request)) reader.skipTaggedFields();
  return correlationId;
}

function isFlexible(apiKey: number, apiVersion: number): boolean {
  return findApi(apiKey)?.isFlexible(apiVersion) ?? false;
}

/**
 * The response of ApiVersions always has the plain header, because the client does not know yet
 * which versions the server supports.
 */
function hasTaggedFields({
  apiKey,
  apiVersion,
}: Pick<RequestHeader, "apiKey" | "apiVersion">): boolean {
  return apiKey !== API_VERSIONS.key && isFlexible(apiKey, apiVersion);
}
