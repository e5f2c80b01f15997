/** Helpers shared by the parts of the OpenAPI document. */
import { NOT_APPENDED_HEADER } from "#api/codecs";

interface WholeSchema extends Json {
  readonly type: "integer";
  readonly minimum: number;
  readonly maximum: number;
}

export const WHOLE: WholeSchema = {
  type: "integer",
  minimum: 0,
  maximum: Number.MAX_SAFE_INTEGER,
};

export const TEXT: Json = { type: "string" };

export function ref(name: string): { readonly $ref: string } {
  return { $ref: `#/components/schemas/${name}` };
}

export type Json = Readonly<Record<string, unknown>>;

export function described(description: string, schema: Json): Json {
  return { ...schema, description };
}

/** An object whose properties are all required. */
export function complete(properties: Json): Json {
  return { type: "object", required: Object.keys(properties), properties };
}

/** The response header that marks a failed request as having changed nothing. */
export const NOT_APPENDED: Json = {
  [NOT_APPENDED_HEADER]: { $ref: "#/components/headers/NotAppended" },
};

/** The error statuses that every operation can return. An operation may list further statuses. */
const COMMON_ERRORS: Readonly<Record<string, string>> = {
  400: "The request is invalid. The message says why.",
  401: "The client has no certificate or password that identifies it.",
  403: "The caller lacks the permission, or the `Host` or `Origin` is not allowed. The allowed origin `*` does not cover topic changes.",
  500: "The server or its disk failed.",
  503: "Temporarily unavailable: retry later.",
};

export function json(name: string): Json {
  return { "application/json": { schema: ref(name) } };
}

function errors(own: Readonly<Record<string, string>>, headers?: Json): Json {
  const all = Object.entries({ ...COMMON_ERRORS, ...own });
  return Object.fromEntries(
    all.map(([status, description]) => [
      status,
      { description, content: json("Error"), ...(headers === undefined ? {} : { headers }) },
    ]),
  );
}

interface Operation {
  readonly tag: string;
  readonly summary: string;
  readonly description?: string;
  readonly parameters?: readonly unknown[];
  readonly requestBody?: Json;
  /** The content of status 200. */
  readonly content: Json;
  /** The headers of status 200. */
  readonly headers?: Json;
  /** The description of status 204, if the operation has one. */
  readonly noContent?: string;
  readonly errors?: Readonly<Record<string, string>>;
  readonly errorHeaders?: Json;
}

export function operation(operationId: string, parts: Operation): Json {
  const { tag, content, headers, noContent, errors: own = {}, errorHeaders, ...fields } = parts;
  return {
    operationId,
    tags: [tag],
    ...fields,
    responses: {
      200: { description: "OK", content, ...(headers === undefined ? {} : { headers }) },
      ...(noContent === undefined ? {} : { 204: { description: noContent } }),
      ...errors(own, errorHeaders),
    },
  };
}

export function inQuery(name: string, description: string, valueSchema: Json): Json {
  return { name, in: "query", required: false, description, schema: valueSchema };
}
