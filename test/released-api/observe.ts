/** What programs see of the operator's API, in forms that a fixture can hold. */
import { CONTROL_METHODS } from "../../src/api/codecs/index.ts";
import { ProglogError } from "../../src/base/index.ts";
import type { ServerStatus } from "../../src/base/index.ts";
import type { ControlMethodName } from "../../src/api/methods/index.ts";
import { HttpServer } from "../support/http-call.ts";

type Json = Readonly<Record<string, unknown>>;

/** JSON with sorted keys, which tells dates, bytes and texts apart. */
function canonical(value: unknown): unknown {
  if (value instanceof Date) return `date:${value.getTime()}`;
  if (value instanceof Uint8Array) return `bytes:${Buffer.from(value).toString("hex")}`;
  if (Array.isArray(value)) return value.map(canonical);
  if (typeof value !== "object" || value === null) return value;
  const entries = Object.entries(value).filter(([, inner]) => inner !== undefined);
  entries.sort(([a], [b]) => (a < b ? -1 : 1));
  return Object.fromEntries(entries.map(([key, inner]) => [key, canonical(inner)]));
}

/** The value of a message such as `SkipRecord Request`, and its bytes when it is encoded again. */
export function observeMessage(message: string, hex: string): unknown {
  const [name, side] = message.split(" ") as [ControlMethodName, "Request" | "Response"];
  const codec = CONTROL_METHODS[name];
  try {
    const value = codec[`decode${side}`](Buffer.from(hex, "hex"));
    const again = codec[`encode${side}`](value as never).toString("hex");
    return again === hex ? canonical(value) : [canonical(value), again];
  } catch (error) {
    return ProglogError.from(error).code;
  }
}

/**
 * Sends requests such as `POST /v1/groups/delete {"group":"g"}` to a gateway whose cluster has fixed
 * answers. Returns for each the status, the JSON or the error code, and what the cluster was asked.
 */
export async function observeRoutes(
  requests: readonly string[],
  answers: Readonly<Record<string, string>>,
  status: ServerStatus,
): Promise<unknown[]> {
  const asked: string[] = [];
  await using server = await HttpServer.start({
    allowedOrigins: ["*"],
    status: () => Promise.resolve(status),
    control: {
      ask(name, request) {
        const { encodeRequest, decodeResponse } = CONTROL_METHODS[name];
        asked.push(`${name} ${encodeRequest({ log: "", ...request }).toString("hex")}`);
        return Promise.resolve(decodeResponse(Buffer.from(answers[name] ?? "", "hex")));
      },
    },
  });
  const seen: unknown[] = [];
  for (const request of requests) {
    const [, page, method = "", path = "", body] =
      /^(page )?(\S+) (\S+)(?: (.*))?$/.exec(request) ?? [];
    const answer = await server.call(method, path, {
      headers: page === undefined ? {} : { origin: "https://other.example" },
      ...(body !== undefined && { body }),
    });
    const { error } = answer.json as { readonly error?: { readonly code: string } };
    const unchanged = "proglog-not-appended" in answer.headers ? ["unchanged"] : [];
    seen.push([
      answer.status,
      error?.code ?? canonical(answer.json),
      ...unchanged,
      ...asked.splice(0),
    ]);
  }
  return seen;
}

/** What a generator of clients takes from an OpenAPI document: names, types and statuses, but no texts. */
export function observeOpenApi(document: Json): Record<string, string[]> {
  const { schemas } = document["components"] as { readonly schemas: Record<string, Json> };
  const facts: Record<string, string[]> = {};
  for (const [name, schema] of Object.entries(schemas)) facts[name] = factsOf(schema, "");
  for (const [path, item] of Object.entries(document["paths"] as Record<string, Json>)) {
    for (const [method, operation] of Object.entries(item)) {
      facts[`${method} ${path}`] = factsOfOperation(operation as Json);
    }
  }
  return facts;
}

function factsOfOperation(operation: Json): string[] {
  const { operationId, tags, parameters = [], requestBody, responses } = operation;
  const ofContent = (holder: unknown, at: string): string[] =>
    Object.values((holder as { content?: Json } | undefined)?.content ?? {}).flatMap((each) =>
      factsOf((each as Json)["schema"] as Json, at),
    );
  return [
    `${String(tags)}/${String(operationId)}`,
    ...(parameters as Json[]).flatMap(({ name, required, schema }) =>
      factsOf(schema as Json, `?${String(name)}${required === true ? "!" : ""}`),
    ),
    ...ofContent(requestBody, "body"),
    ...ofContent((responses as Json)["200"], "answer"),
    ...Object.keys(responses as Json),
  ];
}

/** A line for each field, such as `.groups![].name! string`, where `!` marks a required one. */
function factsOf(schema: Json, at: string): string[] {
  const { $ref, type, properties, items, required = [], oneOf, allOf } = schema;
  if (typeof $ref === "string") {
    const name = $ref.split("/").at(-1) ?? "";
    return [`${at} ${name === "Offset" ? "integer" : name}`];
  }
  const inner = [
    ...Object.entries(properties ?? {}).flatMap(([name, each]) =>
      factsOf(each as Json, `${at}.${name}${(required as string[]).includes(name) ? "!" : ""}`),
    ),
    ...(items === undefined ? [] : factsOf(items as Json, `${at}[]`)),
    ...((oneOf ?? allOf ?? []) as Json[]).flatMap((each) => factsOf(each, at)),
  ];
  if (inner.length > 0) return inner;
  const kinds = [schema["enum"] ?? schema["const"] ?? type ?? []].flat() as string[];
  return kinds.map((kind) => `${at} ${kind}`);
}
