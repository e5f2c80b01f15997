type Json = Readonly<Record<string, unknown>>;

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
