/** `registerSchema` and `proglog schema`. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { toStandardJsonSchema } from "@valibot/to-json-schema";
import { type } from "arktype";
import * as v from "valibot";
import { z } from "zod";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { avro as record, RegistryApi } from "../schemas/registry-api.ts";
import { makeFolder } from "../support/program.ts";
import { runCli } from "../support/server.ts";

const server = await startTestServer();
after(() => server.close());
const client = server.client();
const run = (words: string, input = "", { address } = server) =>
  runCli([...words.split(" "), "-a", address, "--timeout", "60"], { input });

async function output(...given: Parameters<typeof run>): Promise<string> {
  const { code, stdout, stderr } = await run(...given);
  assert.equal(code, 0, stderr);
  return stdout;
}

const LIBRARIES = {
  zod: [
    z.object({ cents: z.number() }),
    z.object({ cents: z.number(), note: z.string().optional() }),
  ],
  valibot: [
    toStandardJsonSchema(v.object({ cents: v.number() })),
    toStandardJsonSchema(v.object({ cents: v.number(), note: v.optional(v.string()) })),
  ],
  arktype: [type({ cents: "number" }), type({ cents: "number", "note?": "string" })],
} as const;

for (const [name, [first, second]] of Object.entries(LIBRARIES)) {
  test(`a schema of ${name} is registered once, can grow, and is named by its records`, async () => {
    await client.createTopic(name, { settings: { "schema.validation": "value" } });
    const codec = await client.registerSchema(name, first);
    assert.equal((await client.registerSchema(name, second)).version, 2);
    assert.equal((await client.registerSchema(name, first)).version, 1);
    await assert.rejects(client.registerSchema(name, z.object({ cents: z.string() })), /cents/);

    const topic = client.topic(name);
    await topic.typed(codec).produce({ cents: 1 }, { headers: { __value_schema_id: "copied" } });
    await client.topic(name, { partition: "all" }).typed(codec).produce({ cents: 2 });
    const producer = topic.typed(codec).producer();
    await producer.send({ cents: 3 });
    await producer.close();
    await topic.produce({ value: `\0\0\0\0${String.fromCharCode(codec.id)}{"cents":4}` });
    await assert.rejects(topic.produce({ value: '{"cents":"5"}' }), /cents/);
    const read: [cents: number, headers: number][] = [];
    for await (const { value, headers } of topic
      .typed(codec)
      .values({ onInvalid: () => assert.fail() })) {
      read.push([value.cents, headers.length]);
    }
    assert.equal(read.join(" "), "1,1 2,1 3,1 4,0");
  });
}

test("a schema without a form in JSON Schema is refused", async () => {
  await assert.rejects(client.registerSchema("a", v.string() as never), /toStandardJsonSchema/);
  await assert.rejects(client.registerSchema("a", z.date()), /cannot express/);
});

test("the command line registers, checks, shows and decodes", async () => {
  const avro = (kind: string) =>
    `{"type":"record","name":"A","doc":"{,\\"\\u001b","fields":[{"name":"n","type":"${kind}"}]}`;
  const check = "schema check counts-value - --type avro";
  assert.match((await run(check, avro("long"))).stderr, /has no versions/);
  const { id } = JSON.parse(
    await output("schema register counts-value - --type avro --json", avro("long")),
  ) as { id: number };
  await output(check, avro("double"));
  await assert.rejects(
    output("schema check counts - --type avro", avro("int")),
    /use the subject counts-value/,
  );
  assert.match((await run("schema check a - --type json", avro("int"))).stderr, /looks like Avro/);
  for (const kind of ["int", "unknown"]) assert.equal((await run(check, avro(kind))).code, 1);
  assert.deepEqual(
    JSON.parse(await output("schema show counts-value 1")),
    JSON.parse(avro("long")),
  );
  assert.match(await output("schema list"), /counts-value +1 +\d+ +AVRO/);
  assert.match((await run("schema register a missing.avsc")).stderr, /missing.avsc cannot be read/);
  await client
    .topic("counts", { create: true })
    .produce({ value: Uint8Array.of(0, 0, 0, 0, id, 84) });
  for (const more of ["", " -p all", " --search 42"]) {
    assert.equal(await output(`consume counts --decode${more}`), '{"n":42}\n');
  }
});

test("an import keeps ids, references, deleted versions and levels, and can be repeated", async () => {
  const proto = (text: string) => `syntax = "proto3"; ${text}`;
  await output("schema register z/money - --type protobuf", proto("message Money {}"));
  for (const more of ["", "int32 b = 2;"]) {
    const text = proto(`import "money.proto"; message Bill { Money a = 1; ${more} }`);
    await output("schema register bill - --type protobuf --reference money.proto=z/money:1", text);
  }
  await fetch(`${server.schemaRegistry}/subjects/bill/versions/1`, { method: "DELETE" });
  await fetch(`${server.schemaRegistry}/config/bill`, {
    method: "PUT",
    body: '{"compatibility":"FULL"}',
  });
  const exported = await output("schema export");
  assert.match(exported, /"deleted":true.*"FULL"/s);

  await using other = await startTestServer();
  assert.match((await run("schema import", `${exported}{}`, other)).stderr, /line \d+ is not/);
  assert.equal(await output("schema list", "", other), "there are no schemas\n");
  await output(`schema import --from ${server.schemaRegistry}`, "", other);
  assert.equal(await output("schema export", "", other), exported);
  await output("schema import", exported, other);
  const taken = JSON.stringify({ subject: "new", version: 1, id: 1, schema: '"int"' });
  assert.match(
    (await run("schema import", taken, other)).stderr,
    /version 1 of new: .*another schema/,
  );
  const lax = '{"config":{"compatibilityLevel":"NONE"}}';
  const levelAt = async (path: string) => (await fetch(other.schemaRegistry + path)).text();
  await output("schema import", `${exported}${lax}`, other);
  assert.match(await levelAt("/config"), /NONE/);

  await output("schema register new - --type avro", '"int"', other);
  assert.match(
    (await run("schema import", exported, other)).stderr,
    /already contains other subjects/,
  );
  assert.match(await levelAt("/config"), /NONE/, "the subject `new` keeps its rules");
  assert.match(await levelAt("/config/z%2Fmoney"), /BACKWARD/);
  assert.match(await levelAt("/config/bill"), /FULL/);
});

test("a subject that was deleted takes optional fields as before", async () => {
  await client.registerSchema("again", z.object({ cents: z.string() }));
  await fetch(`${server.schemaRegistry}/subjects/again-value`, { method: "DELETE" });
  for (const schema of LIBRARIES.zod) await client.registerSchema("again", schema);
});

test("the command line can choose the lenient rules, and reads endings in any case", async (t) => {
  const open = (properties: object) => JSON.stringify({ type: "object", properties });
  const a = { type: "string" };
  const b = { type: "number" };
  const c = { type: "boolean" };
  const file = join(makeFolder(t), "OPEN.JSON");
  writeFileSync(file, open({ a }));
  await output(`schema register open ${file}`);
  await output(`schema register new-open ${file} --lenient`);
  await output("schema register new-open - --type json", open({ a, b }));

  const changed = await run("schema register open - --type json --lenient", open({ a: b }));
  assert.equal(changed.code, 1);
  await output("schema check open - --type json --lenient", open({ a, b }));
  for (const command of ["check", "register"]) {
    const words = `schema ${command} open - --type json`;
    assert.match((await run(words, open({ a, b }))).stderr, /add --lenient/);
    assert.doesNotMatch((await run(words, open({ a: b }))).stderr, /--lenient/);
  }
  await output("schema register open - --type json --lenient", open({ a, b }));
  await output("schema register open - --type json", open({ a, b, c }));
});

const linesOf = (...lines: object[]): string =>
  lines.map((each) => JSON.stringify(each)).join("\n");

test("an import leaves out other contexts, and changes nothing if an id has two schemas", async () => {
  await using other = await startTestServer();
  const stock = { subject: ":.staging:stock", version: 1, id: 1, ...record("Stock") };
  const lines = linesOf(stock, { subject: "payments", version: 1, id: 1, ...record("Payment") });
  assert.match(
    (await run("schema import --all-contexts", lines, other)).stderr,
    /nothing was imported/,
  );
  assert.equal(await output("schema list", "", other), "there are no schemas\n");
  const { code, stderr } = await run("schema import", lines, other);
  assert.equal(code, 0);
  assert.match(stderr, /other contexts \(.staging\)/);
  await output("schema import --all-contexts", linesOf({ ...stock, id: 2 }), other);
  assert.match(await output("schema list", "", other), /:.staging:stock +1 +2.*payments +1 +1/s);
});

test("an import finishes behind refused versions, and no new schema gets an id of its source", async () => {
  await using other = await startTestServer();
  const api = new RegistryApi(new URL(other.schemaRegistry).host);
  await api.register("part", record("Part", { own: "int" }));
  const references = [{ name: "Part", subject: "part", version: 1 }];
  const broken = { subject: "broken", version: 1, id: 6, schema: "{" };
  const lines = linesOf(
    { subject: "part", version: 1, id: 2, deleted: true, ...record("Part") },
    { subject: "part", config: { compatibilityLevel: "NONE" } },
    { subject: "whole", version: 1, id: 3, references, ...record("Whole", { part: "Part" }) },
    broken,
    { subject: "last", version: 1, id: 4, ...record("Last") },
    { subject: "last", config: { compatibilityLevel: "FULL" } },
  );
  const { code, stdout, stderr } = await run("schema import", lines, other);
  assert.deepEqual([code, stdout], [1, "imported 1 version\n"]);
  assert.deepEqual(stderr.match(/(?<=skipped version 1 of )\w+/g), ["part", "whole", "broken"]);
  assert.deepEqual(await api.ask("GET /subjects"), ["last", "part"]);
  assert.deepEqual(await api.ask("GET /config/last"), { compatibilityLevel: "FULL" });
  assert.equal(await api.code("GET /config/part"), 40408);

  // The source continues with 7.
  assert.ok((await api.register("broken-too", record("New"))).id > 100_000);
  await output("schema import", linesOf({ ...broken, ...record("Mended") }), other);
  assert.match((await api.ask("GET /schemas/ids/6")).schema, /Mended/);
});

test("mirror warns if the source has schemas for the topic", async () => {
  await using from = await startTestServer({ topics: ["typed", "plain"] });
  await using to = await startTestServer();
  await output("schema register typed-value - --type avro", '"int"', from);
  const mirror = async (more: string): Promise<string> => {
    const words = `mirror --from ${from.address} --to ${to.address} --until-end ${more}`;
    const { code, stderr } = await runCli(words.split(" "));
    assert.equal(code, 0, stderr);
    return stderr;
  };
  for (const more of ["typed", "typed -p 0 --json"]) {
    assert.match(await mirror(more), /does not copy schemas.*typed-value/);
  }
  assert.doesNotMatch(await mirror("plain"), /schema/);
  await output("schema register shop.Order - --type avro", '"int"', from);
  assert.match(await mirror("plain"), /does not copy schemas.*under shop.Order:/);
});
