/** The version that `registerSchema` finds or adds. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect } from "../../src/clients/node/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { issueCertificate } from "../../src/server/auth/index.ts";
import { RegistryApi } from "../schemas/registry-api.ts";
import { startGuarded } from "../support/guarded-cluster.ts";

const bodyOf = (schema: object) => ({
  schemaType: "JSON",
  schema: JSON.stringify(schema),
  compatibilityPolicy: "LENIENT",
});

const Order = z.object({
  id: z.ulid(),
  percent: z.number().min(0).max(100).int(),
  count: z.preprocess(Number, z.number()),
});
/** `Order` as zod 4.4.3 describes it. */
const EARLIER = {
  type: "object",
  properties: {
    id: { type: "string", format: "ulid", pattern: "^[0-9A-HJKMNP-TV-Za-hjkmnp-tv-z]{26}$" },
    percent: {
      type: "integer",
      minimum: Number.MIN_SAFE_INTEGER,
      maximum: Number.MAX_SAFE_INTEGER,
    },
    count: { type: "number" },
  },
  required: ["id", "percent"],
};
const Noted = Order.extend({ note: z.string().optional() });

test("a client that may not add versions finds its own, also after an update of zod", async (t) => {
  const policy = `p, root, *, administer
p, writer, orders, produce
p, reader, orders, consume`;
  const { cluster, authority, as } = await startGuarded(t, policy);
  const { rpcAddress } = await cluster.untilLed();
  const clientOf = async (name: string) => {
    const pair = await issueCertificate({ authority, kind: "client", name });
    return connect(rpcAddress, { tls: { ca: authority.cert, ...pair } });
  };
  await using root = await clientOf("root");
  await using writer = await clientOf("writer");
  await using reader = await clientOf("reader");
  await using stranger = await clientOf("stranger");
  const denied = { code: "PERMISSION_DENIED" };
  await root.createTopic("orders", { settings: { "schema.validation": "value" } });
  await assert.rejects(reader.registerSchema("orders", Order), denied);
  await (await as("root")).http("POST /subjects/orders-value/versions", bodyOf(EARLIER));

  for (const client of [reader, writer]) {
    assert.equal((await client.registerSchema("orders", Order)).version, 1);
    await assert.rejects(client.registerSchema("orders", Noted), denied);
  }
  assert.equal((await root.registerSchema("orders", Noted)).version, 2);
  assert.equal((await reader.registerSchema("orders", Noted)).version, 2);
  await assert.rejects(stranger.registerSchema("orders", Noted), denied);
});

test("only the latest version gets a new spelling, and a default adds none", async () => {
  await using server = await startTestServer();
  const registry = new RegistryApi(new URL(server.schemaRegistry).host);
  const versionOf = async (schema: z.ZodType): Promise<number> =>
    (await server.client().registerSchema("orders", schema)).version;
  const First = z.object({ id: z.ulid(), at: z.number().default(1) });
  const { id } = EARLIER.properties;
  const earlier = { type: "object", properties: { id, at: { type: "number" } }, required: ["id"] };
  await registry.register("orders-value", bodyOf(earlier));

  assert.equal(await versionOf(First), 2);
  assert.equal(await versionOf(First.extend({ at: z.number().default(2) })), 2);
  assert.equal(await versionOf(First.describe("An order")), 3);
  assert.equal(await versionOf(First.extend({ id: z.string() })), 4);
  assert.equal(await versionOf(First.describe("It cannot read version 4")), 3);
  await assert.rejects(versionOf(First.extend({ id: z.email() })), /incompatible.*"id"/);

  const respelled = bodyOf({ ...earlier, title: "Order" });
  assert.equal(await registry.code("POST /subjects/orders-value", respelled), 40403);
  const found = await registry.ask("POST /subjects/orders-value?equivalent=true", respelled);
  assert.equal(found.version, 3);
});

test("a pattern without a certain meaning is refused, unless it is imported or present", async () => {
  await using server = await startTestServer();
  const registry = new RegistryApi(new URL(server.schemaRegistry).host);
  const body = bodyOf({ pattern: String.raw`^\h+$` });
  const { error_code, message } = await registry.ask("POST /subjects/a/versions", body);
  assert.equal(error_code, 42201);
  assert.match(message, /is ambiguous \(\\h\)/);
  await registry.ask("PUT /mode/a", { mode: "IMPORT" });
  await registry.register("a", { ...body, id: 7 });
  await registry.ask("DELETE /mode/a");
  assert.equal((await registry.register("a", body)).id, 7);
});
