/** Parses the responses of a schema registry, for its clients. */
import { type ErrorCode, ProglogError } from "../errors.ts";

export interface RegistryHttpResponse {
  readonly status: number;
  readonly body: string;
}

export interface SchemaVersion {
  readonly subject: string;
  readonly version: number;
  readonly id: number;
  /** Older schema registries do not send this field. */
  readonly guid?: string;
  /** Default: `AVRO`. */
  readonly schemaType?: string;
  readonly schema: string;
  readonly references?: readonly {
    readonly name: string;
    readonly subject: string;
    readonly version: number;
  }[];
}

const CODES: Readonly<Record<number, ErrorCode>> = {
  401: "UNAUTHENTICATED",
  403: "PERMISSION_DENIED",
  429: "RESOURCE_EXHAUSTED",
};

/** Parses a response. Throws for an error response, with the registry's code as `details.error_code`. */
export function registryJson({ status, body }: RegistryHttpResponse): unknown {
  let json: { readonly message?: unknown; readonly error_code?: unknown } | null = null;
  try {
    json = JSON.parse(body) as object | null;
    if (status === 200) return json;
  } catch {
    // The body is not JSON, so the response came from a proxy or another kind of server.
  }
  const { message, error_code: number = status } = json ?? {};
  throw new ProglogError(
    CODES[status] ?? (status >= 500 ? "UNAVAILABLE" : "INVALID_ARGUMENT"),
    typeof message === "string"
      ? message
      : `the response with HTTP status ${status} is not from a schema registry: check the URL`,
    { details: { error_code: String(number) } },
  );
}

/** A `catch` handler that returns undefined if the subject, or its compatibility level or mode, does not exist. */
export function ifUnregistered(caught: unknown): undefined {
  if (/^4040[189]$/.test(ProglogError.from(caught).details["error_code"] ?? "")) return undefined;
  throw caught;
}

export function versionsPath(subject: string): string {
  return `/subjects/${encodeURIComponent(subject)}/versions`;
}

const JSON_TOKEN = /"(?:[^"\\]+|\\.)*"?|\{\}|\[\]|[{}[\],:]|\s+/g;

/**
 * Pretty-prints a schema, and returns the lines. JSON schemas are indented without `JSON.parse`, which would round the
 * default values of 64-bit integer fields.
 */
export function schemaLines({ schemaType, schema }: SchemaVersion): string[] {
  if (schemaType === "PROTOBUF") return schema.trimEnd().split("\n");
  let indent = "";
  const spaced = (token: string): string => {
    if (token === "{" || token === "[") return `${token}\n${(indent += "  ")}`;
    if (token === "}" || token === "]") return `\n${(indent = indent.slice(2))}${token}`;
    if (token === ",") return `,\n${indent}`;
    return token === ":" ? ": " : token.trim();
  };
  return schema.replace(JSON_TOKEN, spaced).split("\n");
}
