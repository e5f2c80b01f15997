import assert from "node:assert/strict";
import { test } from "node:test";
import { searchQueryOf } from "../../src/base/index.ts";
import { encodeConsumeRequest, encodeSearchRequest } from "../../src/api/codecs/index.ts";
import { ROUTES } from "../../src/schemas/registry/routes.ts";
import { avro } from "../schemas/registry-api.ts";
import { DENY_MODEL, startGuarded } from "../support/guarded-cluster.ts";

const POLICY = `p, root, *, administer, allow
p, owner, orders, administer, allow
p, writer, orders, produce, allow
p, reader, *, consume, allow
p, reader, secret, consume, deny`;

test("a subject has the permissions of its topic", async (t) => {
  const { as } = await startGuarded(t, POLICY, { model: DENY_MODEL });
  const [root, owner, writer, reader, stranger] = await Promise.all([
    as("root"),
    as("owner"),
    as("writer"),
    as("reader"),
    as("stranger"),
  ]);
  const add = (subject: string): string => `POST /subjects/${subject}/versions`;
  const references = [{ name: "Secret", subject: "secret-value", version: 1 }];
  const steps: [typeof root, number, string, object?][] = [
    [root, 200, add("secret-value"), avro("Secret")],
    [stranger, 403, "GET /subjects"],
    [reader, 403, "GET /schemas/ids/1"],
    [reader, 403, "GET /schemas/ids/1/versions"],
    [reader, 403, "GET /subjects/secret-value/versions/1"],
    [reader, 403, "POST /compatibility/subjects/secret-value/versions", avro("Secret")],
    [reader, 403, "GET /v1/records?topic=__proglog_schemas"],
    [reader, 403, add("orders-value"), avro("Order")],
    [reader, 403, add("shared"), avro("Order")],
    [writer, 403, add("secret-value"), avro("Secret")],
    [writer, 403, add("shared"), { ...avro("Leak", { of: "Secret" }), references }],
    [writer, 200, add("orders-value"), avro("Order", { a: "int" })],
    [writer, 200, add("shared"), avro("Shared")],
    [reader, 200, "GET /schemas/ids/2"],
    [writer, 200, "PUT /config/orders-value", { compatibility: "BACKWARD" }],
    [writer, 404, "GET /config/orders-value"],
    [writer, 403, "PUT /config/orders-value", { compatibility: "NONE" }],
    [writer, 403, "DELETE /subjects/orders-value"],
    [owner, 200, "POST /v1/topics?topic=orders", { settings: { "schema.validation": "value" } }],
    [writer, 200, add("orders-value"), avro("Order", { a: "int" })],
    [writer, 403, add("orders-value"), avro("Order")],
    [owner, 200, add("orders-value"), avro("Order")],
    [owner, 200, "DELETE /subjects/orders-value/versions/1"],
    [owner, 403, "DELETE /subjects/shared"],
    [owner, 403, "PUT /config", { compatibility: "NONE" }],
    [owner, 403, "PUT /mode/orders-key", { mode: "IMPORT" }],
    [root, 200, "PUT /mode/orders-key", { mode: "IMPORT" }],
    [owner, 403, add("orders-key"), { ...avro("Key"), id: 100 }],
  ];
  for (const [at, [client, status, route, body]] of steps.entries()) {
    const answer = await client.http(route, body);
    assert.equal(answer.status, status, `step ${at}, ${route}: ${answer.text}`);
  }
  assert.equal((await reader.http("GET /subjects")).text, '["orders-value","shared"]');
  assert.doesNotMatch((await reader.http("GET /schemas")).text, /secret/i);
  assert.match((await stranger.http("GET /subjects")).text, /^\{"error_code":40301,"message"/);
  const overGrpc = async (path: string) =>
    (await reader.control("CallSchemaRegistry", { method: "GET", path })).status;
  assert.deepEqual([await overGrpc("/schemas/ids/1"), await overGrpc("/schemas/ids/2")], [7, 0]);

  await t.test("records are decoded only with schemas that the client may read", async () => {
    const record = { key: "\0\0\0\0\x01", value: "\0\0\0\0\x04" };
    assert.equal((await writer.http("POST /v1/records?topic=orders", record)).status, 200);
    const of = {
      log: "orders",
      partition: 0,
      topicEpoch: undefined,
      linearizable: true,
      decode: true,
    };
    const read = encodeConsumeRequest({
      ...of,
      offset: 0,
      minOffset: 0,
      maxRecords: 1,
      maxBytes: 0,
    });
    for (const { text } of await Promise.all([
      reader.http("GET /v1/records?topic=orders&decode=true"),
      reader.http("GET /v1/records?topic=orders&decode=true&partition=all"),
      reader.http("POST /v1/search?topic=orders&decode=true", {}),
      reader.grpc("/log.v1.Log/Consume", read),
      reader.grpc("/log.v1.Log/ConsumeStream", read),
      reader.grpc("/log.v1.Log/Search", encodeSearchRequest({ ...searchQueryOf({}), ...of })),
    ])) {
      assert.deepEqual(text.match(/proglog-\w+-schema/g), ["proglog-value-schema"], text);
    }
  });

  await t.test("a client that has used its share leaves room, and can be cleaned up", async () => {
    const large = (at: number) => ({
      schema: '"int"',
      metadata: { properties: { [at]: "a".repeat(1_000_000) } },
    });
    let count = 0;
    while (count < 40 && (await writer.http(add("large"), large(count))).status === 200) count += 1;
    assert.equal((await writer.http(add("large"), large(count))).status, 429);
    assert.equal((await root.http(add("other"), large(-1))).status, 200);
    assert.match((await root.http("GET /schemas")).text, /in pages/);
    for (const query of ["", "?permanent=true"]) await root.http(`DELETE /subjects/large${query}`);
    assert.equal((await writer.http(add("large"), large(count))).status, 200);
  });
});

test("each route of the registry admits exactly the roles that the manual names", async (t) => {
  const roles = ["stranger", "reader", "writer", "owner", "root"];
  const { as } = await startGuarded(t, POLICY, { model: DENY_MODEL });
  const root = await as("root");
  const schema = { ...avro("Order"), metadata: { properties: { major: "1" } } };
  const { guid } = JSON.parse(
    (await root.http("POST /subjects/orders-value/versions", schema)).text,
  ) as { guid: string };

  // The lowest role that a route admits; all later ones may use it too. Deletions come last.
  const lowest: Record<string, [role: string, body?: object]> = {
    "GET /schemas/ids/*": ["reader"],
    "GET /schemas/ids/*/schema": ["reader"],
    "GET /schemas/ids/*/versions": ["reader"],
    "GET /schemas/ids/*/subjects": ["reader"],
    "GET /schemas/guids/*": ["reader"],
    "GET /schemas/guids/*/ids": ["reader"],
    "GET /schemas/types": ["reader"],
    "GET /schemas": ["reader"],
    "GET /contexts": ["reader"],
    "GET /subjects": ["reader"],
    "POST /subjects/*": ["reader", schema],
    "GET /subjects/*/metadata": ["reader"],
    "GET /subjects/*/versions": ["reader"],
    "GET /subjects/*/versions/*": ["reader"],
    "GET /subjects/*/versions/*/schema": ["reader"],
    "GET /subjects/*/versions/*/referencedby": ["reader"],
    "POST /compatibility/subjects/*/versions": ["reader", schema],
    "POST /compatibility/subjects/*/versions/*": ["reader", schema],
    "POST /subjects/*/versions": ["writer", { ...schema, metadata: {} }],
    "PUT /config/*": ["owner", { compatibility: "FULL" }],
    "PUT /config": ["root", { compatibility: "FULL" }],
    "PUT /mode/*": ["owner", { mode: "READWRITE" }],
    "PUT /mode": ["root", { mode: "READWRITE" }],
    "GET /config/*": ["reader"],
    "GET /config": ["reader"],
    "GET /mode/*": ["reader"],
    "GET /mode": ["reader"],
    "DELETE /config/*": ["owner"],
    "DELETE /config": ["root"],
    "DELETE /mode/*": ["owner"],
    "DELETE /mode": ["root"],
    "DELETE /subjects/*/versions/*": ["owner"],
    "DELETE /subjects/*": ["owner"],
  };
  const routes = Object.entries(ROUTES).flatMap(([path, route]) =>
    Object.keys(route).map((method) => `${method} ${path}`),
  );
  assert.deepEqual(Object.keys(lowest).sort(), routes.sort());

  const clients = await Promise.all(roles.map((role) => as(role)));
  for (const [route, [role, body]] of Object.entries(lowest)) {
    const request = route
      .replace("guids/*", `guids/${guid}`)
      .replace(/(ids|versions)\/\*/, "$1/1")
      .replace("*", "orders-value")
      .replace(/metadata$/, "metadata?key=major&value=1");
    const statuses: number[] = [];
    for (const client of clients) statuses.push((await client.http(request, body)).status);
    const first = roles.indexOf(role);
    const admitted = roles.filter((_, at) => statuses[at] !== 403);
    assert.deepEqual(admitted, roles.slice(first), route);
    assert.equal(statuses[first], 200, route);
  }
});
