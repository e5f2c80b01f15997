/** The HTTP mapping of the methods, which the server and the browser client share. */
import { assert, checkTopicName, DEFAULT_TOPIC, isDate } from "#base";
import { fromBase64, toBase64 } from "./base64.ts";
import { membersToJson, unreadable } from "./json.ts";
import { fieldsOf, SIGNATURES } from "./messages.ts";
import type { Field, Plain } from "./shape.ts";
import { METHODS, topicFieldOf } from "./table.ts";
import type { ControlMethodName, ControlRequest, ControlResponse } from "./table.ts";

export interface HttpRoute {
  readonly method: "GET" | "POST";
  readonly path: string;
}

export interface HttpRequest extends HttpRoute {
  readonly body?: string;
}

/** Returns the method's HTTP route, or undefined if it is available only over gRPC. */
export function routeOf(name: ControlMethodName): HttpRoute | undefined {
  const [method, path] = METHODS[name].http?.split(" ") ?? [];
  return path === undefined ? undefined : { method: method as HttpRoute["method"], path };
}

/**
 * The request fields that are sent in a GET's query string or a POST's body. The topic is excluded, because it is
 * always sent as `?topic=`.
 */
export function httpFieldsOf(name: ControlMethodName): Field[] {
  const elsewhere = ["log", topicFieldOf(name)];
  return fieldsOf(SIGNATURES[name].request).filter((field) => !elsewhere.includes(field.name));
}

/** Builds a client's request. `path` includes the query. Throws `INVALID_ARGUMENT` for an invalid topic name. */
export function httpRequestOf<Name extends ControlMethodName>(
  name: Name,
  request: ControlRequest<Name>,
): HttpRequest {
  const route = routeOf(name);
  assert(route !== undefined, "clients call only methods with a route over HTTP");
  const values = request as Plain;
  const given = httpFieldsOf(name)
    .filter((field) => values[field.name] !== undefined)
    .map((field) => entryOf(field, values[field.name]));
  const isGet = route.method === "GET";
  const query = new URLSearchParams(
    isGet ? given.map(([key, value]): [string, string] => [key, String(value)]) : [],
  );
  const topicField = topicFieldOf(name);
  if (topicField !== undefined) {
    const topic = (topicField === "log" ? (values.log ?? DEFAULT_TOPIC) : values.name) as string;
    checkTopicName(topic);
    query.set("topic", topic);
  }
  const search = query.toString();
  const path = search === "" ? route.path : `${route.path}?${search}`;
  return isGet
    ? { method: "GET", path }
    : { method: "POST", path, body: JSON.stringify(Object.fromEntries(given)) };
}

function entryOf({ json, type, message, isConverted }: Field, value: unknown): [string, unknown] {
  if (type === "message" && isConverted !== true && Array.isArray(value)) {
    return [json, value.map((item) => withJsonNames(item, fieldsOf(message)))];
  }
  if (ArrayBuffer.isView(value)) return [`${json}_base64`, toBase64(value as Uint8Array)];
  // JSON would turn `NaN` and an invalid date into null, which means a missing field. Sending them as strings makes the
  // server reject them.
  const isInvalid = (typeof value === "number" || isDate(value)) && !Number.isFinite(Number(value));
  return [json, isInvalid ? String(value) : value];
}

/** Keeps unknown fields and other mistakes, so that the server rejects them. */
function withJsonNames(item: unknown, fields: readonly Field[]): unknown {
  if (typeof item !== "object" || item === null || Array.isArray(item)) return item;
  const nameOf = (key: string): string => fields.find(({ name }) => name === key)?.json ?? key;
  return Object.fromEntries(Object.entries(item).map(([key, value]) => [nameOf(key), value]));
}

/**
 * Encodes a response as JSON. `subject` is the topic or consumer group named in the request. If the method defines
 * `echo`, the response repeats `subject` in a field of that name.
 */
export function responseToJson<Name extends ControlMethodName>(
  name: Name,
  response: ControlResponse<Name>,
  subject: unknown,
): string {
  const { echo } = METHODS[name];
  const members = [
    echo === undefined ? "" : `"${echo}":${JSON.stringify(subject)}`,
    membersToJson(SIGNATURES[name].response, response, {}),
  ];
  return `{${members.filter((text) => text !== "").join()}}`;
}

/** Throws `INTERNAL` if the JSON is not a response of this method, for example because another program has sent it. */
export function responseFromJson<Name extends ControlMethodName>(
  name: Name,
  json: Plain,
): ControlResponse<Name> {
  const { response } = SIGNATURES[name];
  // Only the first field is checked, because a server of the previous release may lack later fields.
  const [first] = fieldsOf(response);
  if (first !== undefined && json[first.json] === undefined) throw unreadable();
  return renamed(json, response);
}

/**
 * Renames JSON fields to their TypeScript names. Map keys, such as setting names, are data and are not renamed. Missing
 * fields stay absent.
 */
function renamed(json: Plain, message: string | undefined): Plain {
  const result: Record<string, unknown> = {};
  for (const field of fieldsOf(message)) {
    const one = (inner: unknown): unknown =>
      field.type === "message" && inner !== null ? renamed(inner as Plain, field.message) : inner;
    const inner = field.type === "bytes" ? bytesIn(json, field.json) : json[field.json];
    if (inner !== undefined) {
      result[field.name] = Array.isArray(inner) ? inner.map(one) : one(inner);
    }
  }
  if (message === "JobReport" && result.cancelled === true) result.state = "cancelled";
  return result;
}

function bytesIn(json: Plain, name: string): Uint8Array | null {
  const text = json[name];
  const base64 = json[`${name}_base64`];
  if (typeof base64 === "string") return fromBase64(base64);
  return typeof text === "string" ? new TextEncoder().encode(text) : null;
}
