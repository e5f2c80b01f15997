/** The part of the OpenAPI document that follows from the table of methods and the proto file. */
import {
  fieldsOf,
  httpFieldsOf,
  METHOD_NAMES,
  METHODS,
  routeOf,
  SIGNATURES,
  topicFieldOf,
} from "#api/methods";
import type { ControlMethodName, Field } from "#api/methods";
import { COMMENTS } from "./gen/comments.ts";
import { inQuery, NOT_APPENDED, operation, ref, WHOLE } from "./parts.ts";
import type { Json } from "./parts.ts";

/** Generated clients depend on these names of operations and schemas. Empty: the schema has no name. */
const RELEASED_NAMES: Readonly<Record<string, string>> = {
  GetServerStatus: "getStatus",
  ListReaders: "getTopicReaders",
  ClientPermissions: "Permissions",
  DeleteTopicResponse: "",
  DescribeGroupResponse: "Group",
  EraseKeyRequest: "KeyErasure",
  EraseKeyResponse: "",
  ListGroupsResponse: "Groups",
  ListReadersResponse: "TopicReaders",
  ListTransactionsResponse: "Transactions",
  TopicTotalsPage: "TopicTotals",
};

/** Whole numbers for which generated clients have the type `number`. */
const RELEASED_AS_NUMBER: readonly string[] = [
  "Archive.lag_ms",
  "MemberStatus.behind_entries",
  "TopicTotals.size_bytes",
];

/** By the word after `/v1/`. */
const TAGS: Readonly<Record<string, string>> = {
  permissions: "Operations",
  topics: "Topics",
  transactions: "Transactions",
};

const ERRORS = {
  404: "There is no such topic, partition, offset or consumer group.",
  409: "The group has members or workers.",
  413: "The body is too large.",
  429: "The log has no room for the change.",
  504: "The leader did not answer in time.",
} as const;

const TEXT = { type: "string" };

export const TOPIC_NAME: Json = {
  ...inQuery("topic", "The name of the topic.", TEXT),
  required: true,
};

/** Where a field is. Numbers in a body can also be digits in a string. */
type Place = "query" | "body" | "answer";

/** `paths` with the operations of all methods that it lacks, and the schemas of these. */
export function withMethods(paths: Readonly<Record<string, Json>>): { paths: Json; schemas: Json } {
  const all = { ...paths };
  const schemas: Record<string, Json> = { DurationCounts: answerOf("DurationCounts") };
  const contentOf = (message: string, schema: Json): Json => {
    const name = RELEASED_NAMES[message] ?? message;
    if (name !== "") schemas[name] = schema;
    return { "application/json": { schema: name === "" ? schema : ref(name) } };
  };
  for (const name of METHOD_NAMES) {
    const { method, path } = routeOf(name) ?? {};
    const verb = method?.toLowerCase() ?? "";
    if (path === undefined || all[path]?.[verb] !== undefined) continue;
    all[path] = { ...all[path], [verb]: operationOf(name, path, method === "POST", contentOf) };
  }
  return { paths: all, schemas };
}

function operationOf(
  name: ControlMethodName,
  path: string,
  hasBody: boolean,
  contentOf: (message: string, schema: Json) => Json,
): Json {
  const { scope, echo, errors = [] } = METHODS[name];
  const { request, response } = SIGNATURES[name];
  const fields = httpFieldsOf(name);
  const [summary = "", ...details] = (COMMENTS[name] ?? "").split(/(?<=\.) /);
  const statuses = [
    ...errors,
    ...(hasBody ? [413 as const] : []),
    ...(scope === "server" ? [] : [504 as const]),
  ];
  return operation(RELEASED_NAMES[name] ?? name.replace(/^./, (first) => first.toLowerCase()), {
    tag: scope === "groups" ? "Consumer groups" : (TAGS[path.split("/")[2] ?? ""] ?? "Cluster"),
    summary,
    ...(details.length > 0 && { description: details.join(" ") }),
    parameters: [
      ...(topicFieldOf(name) === undefined ? [] : [TOPIC_NAME]),
      ...(hasBody ? [] : fields.map((field) => parameterOf(request, field))),
    ],
    ...(hasBody &&
      fields.length > 0 && {
        requestBody: {
          required: fields.some(({ isRequired }) => isRequired),
          content: contentOf(request, bodyOf(request, fields)),
        },
      }),
    content: contentOf(response, answerOf(response, echo)),
    errors: Object.fromEntries(statuses.map((status) => [status, ERRORS[status]])),
    ...(hasBody && { errorHeaders: NOT_APPENDED }),
  });
}

function parameterOf(message: string, field: Field): Json {
  const comment = COMMENTS[`${message}.${field.json}`] ?? "";
  const parameter =
    field.isList === true
      ? inQuery(field.json, `Separated by commas. ${comment}`, TEXT)
      : inQuery(field.json, comment, valueOf(field, "query"));
  return { ...parameter, required: field.isRequired === true };
}

function bodyOf(message: string, fields: readonly Field[]): Json {
  const properties = propertiesOf(message, fields, "body");
  for (const { json } of fields.filter(({ type }) => type === "bytes")) {
    properties[`${json}_base64`] = { description: `As base64, instead of \`${json}\`.`, ...TEXT };
  }
  const required = fields.filter(({ isRequired, type }) => isRequired === true && type !== "bytes");
  return {
    type: "object",
    required: required.map(({ json }) => json),
    properties,
    additionalProperties: false,
  };
}

function answerOf(message: string, echo?: string): Json {
  const fields = fieldsOf(message);
  const echoed =
    echo === undefined ? {} : { [echo]: { description: "The name in the request.", ...TEXT } };
  const always = fields.filter(({ absent }) => absent === undefined || absent === "null");
  return {
    type: "object",
    description: COMMENTS[message],
    required: [...Object.keys(echoed), ...always.map(({ json }) => json)],
    properties: { ...echoed, ...propertiesOf(message, fields, "answer") },
  };
}

function propertiesOf(
  message: string,
  fields: readonly Field[],
  place: Place,
): Record<string, Json> {
  const entries = fields.map((field): [string, Json] => {
    const name = `${message}.${field.json}`;
    const one = RELEASED_AS_NUMBER.includes(name) ? { type: "number" } : valueOf(field, place);
    const value = field.isList === true ? { type: "array", items: one } : one;
    const others = [
      ...(field.absent === "null" ? [{ type: "null" }] : []),
      ...(field.wordForAbsent === undefined ? [] : [{ const: field.wordForAbsent }]),
    ];
    const schema = others.length === 0 ? value : { oneOf: [value, ...others] };
    const description = COMMENTS[name];
    return [field.json, description === undefined ? schema : { ...schema, description }];
  });
  return Object.fromEntries(entries);
}

function valueOf({ type, words, message = "" }: Field, place: Place): Json {
  switch (type) {
    case "bool":
      return { type: "boolean" };
    case "bytes":
    case "string":
      return TEXT;
    case "double":
      return { type: "number" };
    case "uint32":
    case "uint64":
      return place === "body" ? ref("WholeNumber") : WHOLE;
    case "enum":
      return { enum: words };
    case "map":
      return { type: "object", additionalProperties: TEXT };
    case "message":
      return message === "DurationCounts" ? ref(message) : answerOf(message);
    case "position":
      return { oneOf: [WHOLE, TEXT] };
    case "severity":
      return { enum: ["warning", "critical"] };
  }
}
