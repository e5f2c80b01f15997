/** The one handler of the routes that the table of methods names. */
import {
  asObject,
  asWholeNumber,
  bytesOf,
  decodeBase64,
  describe,
  fieldOf,
  parseJson,
  refuseUnknownFields,
  wordOf,
} from "#api/codecs";
import type { JsonObject } from "#api/codecs";
import { assert, checkTopicName, invalid, UINT32_MAX } from "#base";
import {
  checkedRequest,
  fieldsOf,
  httpFieldsOf,
  METHODS,
  responseToJson,
  topicFieldOf,
  withoutValue,
} from "#api/methods";
import type {
  ControlMethodName,
  ControlRequest,
  ControlResponse,
  Field,
  Plain,
} from "#api/methods";
import { callMethod, failureOf } from "#server/service";
import type { GatewayContext } from "./context.ts";
import { readFlag, readQuery } from "./exchange.ts";
import type { HttpExchange } from "./exchange.ts";
import { readPosition } from "./position.ts";

export async function answerMethod(
  name: ControlMethodName,
  context: GatewayContext,
  exchange: HttpExchange,
): Promise<void> {
  const values = await readRequest(name, context, exchange);
  const response = await call(name, checkedRequest(name, values), context, exchange);
  const { echo } = METHODS[name];
  const subject = echo === undefined ? {} : { [echo]: values[topicFieldOf(name) ?? "group"] };
  const json = Object.assign(subject, responseToJson(name, response));
  exchange.json(200, json, { "cache-control": "no-store" });
}

export async function call<Name extends ControlMethodName>(
  name: Name,
  request: ControlRequest<Name>,
  context: GatewayContext,
  exchange: HttpExchange,
): Promise<ControlResponse<Name>> {
  // From now on, only the error tells whether something was changed.
  exchange.proposed = true;
  const response = await callMethod(context, name, request, exchange.access);
  const { topics } = context;
  // The next request to this server should see the changed topic. The change is committed even if this fails.
  if (METHODS[name].changes && topicFieldOf(name) !== undefined && !topics.isLeading)
    await topics.readBarrier(exchange.signal).catch(failureOf);
  return response;
}

/** The topic is a parameter on all routes, so that the gateway checks the permission before the body is read. */
export function topicNameIn({ search }: HttpExchange): string {
  const name = readQuery(search, ["topic"]).get("topic");
  if (name === undefined) throw invalid('the query parameter "topic" is missing: add ?topic=NAME');
  checkTopicName(name);
  return name;
}

/** An empty body has no fields. */
export async function readFields(
  { limits }: GatewayContext,
  exchange: HttpExchange,
  known: readonly string[],
): Promise<JsonObject> {
  const body = await exchange.readBody("BATCH_TOO_LARGE");
  if (body.length === 0) return {};
  const object = asObject(parseJson(body, limits.jsonDepthMax), "the body");
  refuseUnknownFields(object, new Set(known), "the body");
  return object;
}

async function readRequest(
  name: ControlMethodName,
  context: GatewayContext,
  exchange: HttpExchange,
): Promise<Plain> {
  const fields = httpFieldsOf(name);
  const topicField = topicFieldOf(name);
  const request = topicField === undefined ? {} : { [topicField]: topicNameIn(exchange) };
  let given: JsonObject;
  if (exchange.request.method === "POST") {
    if (topicField === undefined) readQuery(exchange.search, []);
    const known = fields.flatMap(({ json, type }) =>
      type === "bytes" ? [json, `${json}_base64`] : json,
    );
    given = await readFields(context, exchange, known);
  } else given = parametersOf(fields, exchange, topicField !== undefined);
  for (const field of fields) Object.assign(request, readField(field, given));
  return request;
}

/** The query as if it were a body. A list is separated by commas. */
function parametersOf(
  fields: readonly Field[],
  { search }: HttpExchange,
  hasTopic: boolean,
): JsonObject {
  const query = readQuery(search, [
    ...fields.map(({ json }) => json),
    ...(hasTopic ? ["topic"] : []),
  ]);
  const entries = fields.map(({ json, type, isList, isRequired }): [string, unknown] => {
    const text = query.get(json);
    if (text === undefined && isRequired === true)
      throw invalid(`the query parameter "${json}" is missing`);
    if (isList === true) return [json, text === "" ? [] : text?.split(",")];
    return [json, type === "bool" ? readFlag(query, json) : text];
  });
  return Object.fromEntries(entries);
}

/** Null means the same as a missing field. */
function readField(field: Field, given: JsonObject): Plain {
  const { name, json } = field;
  const value = field.type === "bytes" ? bytesIn(given, json) : fieldOf(given, json);
  const isAbsent = value === undefined || value === null || value === field.wordForAbsent;
  if (isAbsent && field.isRequired !== true) return withoutValue(field);
  if (field.isList === true) {
    if (!Array.isArray(value)) throw invalid(`"${json}" must be a list, not ${describe(value)}`);
    return { [name]: value.map((each) => readValue(field, each)) };
  }
  const read = readValue(field, value);
  // As over gRPC, which cannot tell them apart, 0 is no value unless the field is optional.
  return read === 0 && field.isOptional !== true ? withoutValue(field) : { [name]: read };
}

function readValue(field: Field, value: unknown): unknown {
  const { json, type } = field;
  if (type === "string") return textOf(value, json);
  if (type === "uint32") return asWholeNumber(value, json, UINT32_MAX);
  if (type === "uint64") return asWholeNumber(value, json);
  if (type === "enum") return wordOf(field, value);
  if (type === "bytes") return bytesOf(field, value);
  if (type === "position") return value === "none" ? value : readPosition(value, json);
  if (type === "message") return readMessage(field, value);
  assert(type === "bool", "requests over HTTP have fields of no other type");
  return flagOf(value, json);
}

function readMessage({ json, message }: Field, value: unknown): Plain {
  const fields = fieldsOf(message);
  const given = asObject(value, `"${json}"`);
  refuseUnknownFields(given, new Set(fields.map((field) => field.json)), `"${json}"`);
  return Object.fromEntries(fields.flatMap((field) => Object.entries(readField(field, given))));
}

/** Bytes are text in the field itself, or base64 in a second field. */
function bytesIn(given: JsonObject, name: string): unknown {
  const other = `${name}_base64`;
  const [text, base64] = [name, other].map((each) => fieldOf(given, each) ?? undefined);
  if ((text === undefined) === (base64 === undefined))
    throw invalid(`the body needs either "${name}" or "${other}"`);
  return text === undefined
    ? decodeBase64(textOf(base64, other), `"${other}"`)
    : textOf(text, name);
}

function textOf(value: unknown, name: string): string {
  if (typeof value === "string") return value;
  throw invalid(`"${name}" must be a string, not ${describe(value)}`);
}

export function flagOf(value: unknown, name: string): boolean {
  if (typeof value === "boolean") return value;
  throw invalid(`"${name}" must be true or false, not ${describe(value)}`);
}
