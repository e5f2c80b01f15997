/** One program with each minor version of zod that has Standard JSON Schema. npm installs them. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { z as installed } from "zod";
import { startTestServer } from "../../../src/clients/test-server/index.ts";
import { RegistryApi } from "../../schemas/registry-api.ts";
import { makeFolder, runProgram } from "../../support/program.ts";

type Zod = typeof installed;

/** The last of each minor version before the installed one. */
const VERSIONS = ["4.2.1", "4.3.6", "4.4.3", "4.5.4"];
const ULID = "01ARZ3NDEKTSV4RRFFQ69G5FAV";

/** Each type with a value. */
function fieldsOf(z: Zod): Record<string, [installed.ZodType, unknown]> {
  const Tree: installed.ZodType = z.object({ kids: z.lazy(() => z.array(Tree)) });
  const size = z.enum(["s", "m"]);
  const payment = z.discriminatedUnion("by", [
    z.object({ by: z.literal("mail"), to: z.email() }),
    z.object({ by: z.literal("cash") }),
  ]);
  return {
    email: [z.email(), "a@example.com"],
    workEmail: [z.email().endsWith("@example.com").nullish(), "a@example.com"],
    uuid: [z.uuid(), "9b1deb4d-3b7d-4bad-9bdd-2b0d7b3dcb6d"],
    ulid: [z.ulid(), ULID],
    // oxlint-disable-next-line typescript/no-deprecated -- Programs for Prisma have it.
    cuid: [z.cuid(), "cjld2cjxh0000qzrmn831i7rn"],
    nanoid: [z.nanoid(), "V1StGXR8_Z5jdHi6B-myT"],
    phone: [z.e164(), "+14155550123"],
    url: [z.url(), "https://example.com/"],
    ip: [z.union([z.ipv4(), z.ipv6()]), "::1"],
    network: [z.cidrv6(), "fe80::/10"],
    token: [z.base64url(), "YWJj"],
    emoji: [z.emoji(), "🎉"],
    day: [z.iso.date(), "2024-02-29"],
    time: [z.iso.time(), "10:15:00"],
    at: [z.iso.datetime(), "2024-02-29T10:15:00Z"],
    zoned: [z.iso.datetime({ offset: true }), "2024-02-29T10:15:00+02:00"],
    local: [z.iso.datetime({ local: true }), "2024-02-29T10:15:00"],
    either: [z.iso.datetime({ local: true, offset: true }), "2024-02-29T10:15:00"],
    duration: [z.iso.duration(), "PT5M"],
    key: [z.templateLiteral(["user_", z.ulid()]), `user_${ULID}`],
    slug: [
      z
        .string()
        .min(1)
        .max(9)
        .regex(/^[\w-.]+$/)
        .describe("In URLs"),
      "a-b",
    ],
    note: [z.string().nullable(), null],
    country: [z.string().default("NL"), "DE"],
    level: [z.string().catch("info"), "warn"],
    cents: [z.int().nonnegative(), 250],
    percent: [z.number().min(0).max(100).int(), 50],
    price: [z.number().positive().multipleOf(0.01), 19.99],
    count: [z.preprocess(Number, z.number()), 3],
    flag: [z.boolean().optional(), true],
    sizes: [z.array(size).nonempty().readonly(), ["s"]],
    point: [z.tuple([z.number(), z.number(), z.number().optional()]), [1, 2, 3]],
    command: [z.tuple([z.string()], z.number()), ["move", 1]],
    labels: [z.record(z.string(), z.unknown()), { a: 1 }],
    stock: [z.record(size, z.int()), { s: 1, m: 2 }],
    wishes: [z.partialRecord(size, z.int()), { s: 1 }],
    payment: [payment, { by: "mail", to: "a@example.com" }],
    invoice: [z.object({ id: z.ulid() }).and(payment), { id: ULID, by: "cash" }],
    address: [z.strictObject({ city: z.string() }), { city: "Delft" }],
    tree: [Tree, { kids: [{ kids: [] }] }],
    extra: [z.json(), { a: [1] }],
  };
}

function programOf(z: Zod) {
  const fields = Object.entries(fieldsOf(z));
  return {
    z,
    schema: z.object(Object.fromEntries(fields.map(([name, [type]]) => [name, type]))),
    value: Object.fromEntries(fields.map(([name, [, value]]) => [name, value])),
  };
}

test("an update of zod does not stop a program", async (t) => {
  const cwd = makeFolder(t);
  const aliases = VERSIONS.map((version) => `zod-${version}@npm:zod@${version}`);
  runProgram("npm", ["install", "--prefix", cwd, "--no-audit", "--no-fund", ...aliases], { cwd });
  const programs = new Map<string, ReturnType<typeof programOf>>();
  for (const version of VERSIONS) {
    const url = pathToFileURL(join(cwd, "node_modules", `zod-${version}`, "index.js"));
    programs.set(version, programOf(((await import(url.href)) as { z: Zod }).z));
  }
  programs.set("installed", programOf(installed));

  await using server = await startTestServer();
  const client = server.client();
  const registry = new RegistryApi(new URL(server.schemaRegistry).host);
  const settings = { "schema.validation": "value" };

  /** Returns the version, after the program has written a record and has read all. */
  async function start(topic: string, { schema, value }: ReturnType<typeof programOf>) {
    const codec = await client.registerSchema(topic, schema);
    const log = client.topic(topic).typed(codec);
    await log.produce(value);
    for await (const record of log.values({
      onInvalid: () => assert.fail("a record is invalid"),
    })) {
      assert.deepEqual(record.value, value);
    }
    return codec.version;
  }

  for (const [topic, order] of [
    ["up", [...programs]],
    ["down", [...programs].reverse()],
  ] as const) {
    await t.test(`through all versions: ${topic}`, async () => {
      await client.createTopic(topic, { settings });
      await registry.ask(`PUT /config/${topic}-value`, {
        compatibility: "FULL_TRANSITIVE",
        compatibilityPolicy: "LENIENT",
      });
      for (const [, program] of order) await start(topic, program);
    });
  }

  for (const [first, { schema }] of programs) {
    for (const [second, program] of programs) {
      if (first === second) continue;
      await t.test(`from ${first} to ${second}`, async () => {
        const topic = `${first}-${second}`;
        await client.createTopic(topic, { settings });
        // As 0.4.0 registers it.
        await registry.register(`${topic}-value`, {
          schemaType: "JSON",
          schema: JSON.stringify(schema["~standard"].jsonSchema.input({ target: "draft-07" })),
          compatibilityPolicy: "LENIENT",
        });
        await registry.ask(`PUT /mode/${topic}-value`, { mode: "READONLY" });
        assert.equal(await start(topic, program), 1);
        await registry.ask(`DELETE /mode/${topic}-value`);

        const { z } = program;
        const changed = (shape: object) =>
          client.registerSchema(topic, program.schema.extend(shape as installed.ZodRawShape));
        const breaking = [
          { plan: z.string() },
          { zoned: z.iso.datetime() },
          { cents: z.int().min(1) },
        ];
        for (const shape of second === "installed" ? breaking : []) {
          await assert.rejects(
            changed(shape),
            new RegExp(`incompatible.*"${Object.keys(shape)[0]}"`),
          );
        }
        assert.equal((await changed({ plan: z.string().optional() })).version, 2);
        assert.equal(await start(topic, program), 1);
      });
    }
  }
});
