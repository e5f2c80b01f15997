/** The part of the OpenAPI document that is derived from the method table and the proto file. */
import {
  httpFieldsOf,
  METHOD_NAMES,
  METHODS,
  routeOf,
  SIGNATURES,
  topicFieldOf,
} from "#api/methods";
import type { ControlMethodName, Field } from "#api/methods";
import { COMMENTS } from "./gen/comments.ts";
import { responseSchemaOf, bodyOf, valueOf } from "./messages.ts";
import { inQuery, NOT_APPENDED, operation, ref, TEXT } from "./parts.ts";
import type { Json } from "./parts.ts";

/**
 * Maps method and message names to the OpenAPI names under which they were released, because generated clients depend
 * on those names. An empty string means that the message's schema is inlined.
 */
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

/** OpenAPI tags, keyed by the path segment after `/v1/`. */
const TAGS: Readonly<Record<string, string>> = {
  permissions: "Operations",
  topics: "Topics",
  transactions: "Transactions",
};

const ERRORS = {
  404: "There is no such topic, partition, offset or consumer group.",
  409: "The group has members or workers.",
  413: "The body is too large.",
  429: "The log has no capacity for the change.",
  504: "The leader did not respond in time.",
} as const;

export const TOPIC_NAME: Json = {
  ...inQuery("topic", "The name of the topic.", TEXT),
  required: true,
};

/**
 * Generates an OpenAPI operation for each API method whose HTTP route is missing from `paths`. Returns all paths, and
 * the named schemas that the generated operations reference.
 */
export function withMethods(paths: Readonly<Record<string, Json>>): { paths: Json; schemas: Json } {
  const all = { ...paths };
  const schemas: Record<string, Json> = { DurationCounts: responseSchemaOf("DurationCounts") };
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
      ...(hasBody ? [] : fields.map(parameterOf)),
    ],
    ...(hasBody &&
      fields.length > 0 && {
        requestBody: {
          required: fields.some(({ isRequired }) => isRequired),
          content: contentOf(request, bodyOf(request, {}, fields)),
        },
      }),
    content: contentOf(response, responseSchemaOf(response, {}, echo)),
    errors: Object.fromEntries(statuses.map((status) => [status, ERRORS[status]])),
    ...(hasBody && { errorHeaders: NOT_APPENDED }),
  });
}

function parameterOf(field: Field): Json {
  const comment = COMMENTS[field.key] ?? "";
  const parameter =
    field.isList === true
      ? inQuery(field.json, `Separated by commas. ${comment}`, TEXT)
      : inQuery(field.json, comment, valueOf(field, "query"));
  return { ...parameter, required: field.isRequired === true };
}
