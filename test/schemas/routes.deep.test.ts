/** Confluent's API on one server. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { SCHEMAS_TOPIC } from "../../src/base/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";
import { ArchivedServers, untilArchived } from "../support/archived-server.ts";
import { until } from "../support/until.ts";
import { avro, RegistryApi } from "./registry-api.ts";

describe("the schema registry", () => {
  let server: TestServer;
  let api: RegistryApi;
  before(async () => {
    server = await startTestServer({ host: "127.0.0.1", settings: { httpAllowOrigin: ["*"] } });
    api = new RegistryApi(new URL(server.schemaRegistry).host);
  });
  after(() => server.close());

  async function assertCodes(
    ...steps: readonly [code: number, route: string, body?: object][]
  ): Promise<void> {
    for (const [code, route, body] of steps) assert.equal(await api.code(route, body), code, route);
  }

  test("its port for containers has nothing else, and web pages need a named origin for changes", async () => {
    for (const path of ["/", "/v1/records", "/v1/topics", "/metrics", "/console/"]) {
      assert.equal((await fetch(server.schemaRegistry + path)).status, 404, path);
    }
    const statusOf = async (url: string, method: string): Promise<number> =>
      (await fetch(`${url}/config`, { method, headers: { origin: "http://other.example" } }))
        .status;
    assert.equal(await statusOf(server.httpUrl, "GET"), 200);
    assert.equal(await statusOf(server.httpUrl, "DELETE"), 403);
    assert.equal(await statusOf(server.schemaRegistry, "GET"), 403);
  });

  test("equal schemas have one id, unless their metadata differs", async () => {
    const { id, guid } = await api.register("a%2Fb", { schema: '"string"' });
    for (const subject of ["a%2Fb", "c"]) {
      const again = await api.register(subject, { schema: '{ "type": "string" }', later: 1 });
      assert.deepEqual([again.id, again.version], [id, 1]);
    }
    assert.deepEqual(await api.ask(`GET /schemas/ids/${id}/subjects?limit=-1`), ["a/b", "c"]);
    assert.equal((await api.ask(`GET /schemas/guids/${guid}`)).schema, '"string"');
    await api.register("c", { schema: '"string"', metadata: { properties: { major: "2" } } });
    assert.equal((await api.ask("GET /subjects/c/metadata?key=major&value=2")).id, id + 1);
  });

  test("a lookup finds a version in another order, and prefers the same order", async () => {
    const json = (schema: object) => ({ schemaType: "JSON", schema: JSON.stringify(schema) });
    const first = json({ type: "string", title: "a", description: "b" });
    const second = json({ title: "a", type: "string", description: "b" });
    const { id } = await api.ask("POST /subjects/sorted/versions?normalize=true", first);
    // Another registry has normalized this one.
    const other = await api.register("unsorted", second);
    for (const query of ["", "?normalize=true"]) {
      assert.equal((await api.ask(`POST /subjects/sorted${query}`, first)).id, id);
      assert.equal((await api.ask(`POST /subjects/unsorted${query}`, first)).id, other.id);
    }
    await api.register("unsorted", first);
    assert.equal((await api.ask("POST /subjects/unsorted", second)).id, other.id);
    await assertCodes(
      [40403, "POST /subjects/sorted", json({ type: "string", title: "b", description: "a" })],
      [40403, "POST /subjects/sorted", { ...first, metadata: { sensitive: ["a"] } }],
    );
  });

  test("each level compares in its directions, and a refusal names the field", async () => {
    await api.ask("PUT /config/levels", { compatibility: "NONE" });
    for (const cents of ["boolean", "long"]) await api.register("levels", avro("L", { cents }));
    const accepted = {
      BACKWARD: ["double"],
      FORWARD: ["int"],
      FULL: [],
      BACKWARD_TRANSITIVE: [],
      FORWARD_TRANSITIVE: [],
      FULL_TRANSITIVE: [],
    };
    for (const [compatibility, types] of Object.entries<string[]>(accepted)) {
      await api.ask("PUT /config/levels", { compatibility });
      for (const cents of ["int", "double"]) {
        const answer = await api.ask(
          "POST /compatibility/subjects/levels/versions",
          avro("L", { cents }),
        );
        assert.deepEqual(answer, { is_compatible: types.includes(cents) }, compatibility);
      }
    }
    const refused = await api.ask("POST /subjects/levels/versions", avro("L", { cents: "int" }));
    assert.equal(refused.error_code, 409);
    assert.match(refused.message, /version 2.*cents/);
  });

  test("of concurrent schemas that exclude each other, one is accepted", async () => {
    const codes = ["int", "boolean", "string"].map((a) =>
      api.code("POST /subjects/race/versions", avro("R", { a })),
    );
    assert.deepEqual(
      (await Promise.all(codes)).sort((a, b) => a - b),
      [200, 409, 409],
    );
  });

  test("a deletion is soft first, keeps references whole, and frees no id", async () => {
    await api.register("part", avro("Part"));
    const references = [{ name: "Part", subject: "part", version: 1 }];
    const whole = { ...avro("Whole", { part: "Part" }), references };
    const { id } = await api.register("whole", whole);
    assert.deepEqual(await api.ask("GET /subjects/part/versions/1/referencedby"), [id]);
    await assertCodes(
      [42206, "DELETE /subjects/part"],
      [40405, "DELETE /subjects/whole?permanent=true"],
      [200, "DELETE /subjects/whole/versions/latest"],
      [40401, "GET /subjects/whole/versions"],
      [200, `GET /schemas/ids/${id}`],
      [200, "DELETE /subjects/part"],
      [42201, "POST /subjects/other/versions", whole],
      [42206, "DELETE /subjects/part?permanent=true"],
      [200, "DELETE /subjects/whole/versions/1?permanent=True"],
      [200, "DELETE /subjects/part?permanent=true"],
      [40403, `GET /schemas/ids/${id}`],
      [200, "PUT /mode/whole", { mode: "IMPORT" }],
      [42205, "POST /subjects/whole/versions", { ...avro("Other"), id }],
    );
    assert.equal((await api.register("part", avro("Next"))).id, id + 1);
  });

  test("an import keeps id, version and GUID, and can be repeated", async () => {
    const guid = "01234567-89ab-cdef-0123-456789abcdef";
    const route = "POST /subjects/moved/versions";
    const body = { ...avro("Moved"), id: 500, version: 7, guid };
    await assertCodes(
      [42205, route, body],
      [42205, "PUT /mode", { mode: "IMPORT" }],
      [200, "PUT /mode?force=true", { mode: "IMPORT" }],
      [200, route, body],
      [200, route, body],
      [42205, route, { ...avro("Other"), id: 500 }],
      [42205, route, { ...avro("Other"), id: 501, version: 7 }],
      [42207, route, { ...avro("Other"), id: 501, guid }],
      [200, "PUT /mode", { mode: "READONLY" }],
      [42205, route, avro("Other")],
      [200, route, avro("Moved")],
      [200, "DELETE /mode"],
    );
    assert.equal((await api.ask("GET /subjects/moved/versions/7")).guid, guid);
    assert.equal((await api.register("later", avro("Later"))).id, 501);
  });

  test("wrong requests get the codes of the API", async () => {
    const route = "POST /subjects/wrong/versions";
    await assertCodes(
      [400, route],
      [42201, route, { schema: "{" }],
      [42201, route, { schema: '"int"', metadata: { properties: [] } }],
      [422, route, { schema: '"int"', ruleSet: { domainRules: [{ type: "ENCRYPT" }] } }],
      [
        42209,
        route,
        { schemaType: "JSON", schema: JSON.stringify({ title: '"'.repeat(300_000) }) },
      ],
      [42208, "POST /subjects/a%0Ab/versions", avro("A")],
      [400, "GET /subjects/%/versions"],
      [42202, "GET /subjects/c/versions/0"],
      [40408, "GET /config/wrong"],
      [404, "GET /associations/resources/-/a"],
      [405, "DELETE /schemas"],
    );
  });

  test("clients cannot append to its topic, and the topic's deletion empties it", async () => {
    const client = server.client();
    await assert.rejects(client.topic(SCHEMAS_TOPIC).produce({ value: "a" }), /stores schemas/);
    await assert.rejects(client.deleteTopic(SCHEMAS_TOPIC), /force: true/);
    await client.deleteTopic(SCHEMAS_TOPIC, { force: true });
    assert.equal(await api.code("GET /schemas/ids/1"), 40403);
    assert.equal((await api.register("a", avro("A"))).id, 1);
  });
});

test("the registry is the same after a round of compaction and a restore", async (t) => {
  const servers = new ArchivedServers(t);
  const first = await servers.start("first", { compactionInterval: 50, archiveRestore: true });
  const api = new RegistryApi(first.rpcAddress);
  await api.register("kept", avro("Kept"));
  for (const letter of "ab") {
    await api.register("gone", {
      schemaType: "JSON",
      schema: JSON.stringify({ title: letter }),
    });
    for (const query of ["", "?permanent=true"]) await api.ask(`DELETE /subjects/gone${query}`);
  }
  await first.replica.appends.changeTopic({
    kind: "set",
    name: SCHEMAS_TOPIC,
    settings: { "segment.ms": "1" },
  });
  await until(
    () => first.replica.topicTable.named(SCHEMAS_TOPIC)?.partitions[0]?.lastRound !== undefined,
  );
  const schemas = await api.ask("GET /schemas?deleted=true");
  await untilArchived(first);
  await first.close();

  const second = await servers.start("second", { archiveRestore: true });
  const restored = new RegistryApi(second.rpcAddress);
  assert.deepEqual(await restored.ask("GET /schemas?deleted=true"), schemas);
  await restored.ask("PUT /mode/other", { mode: "IMPORT" });
  const taken = { ...avro("Other"), id: 3 };
  assert.equal(await restored.code("POST /subjects/other/versions", taken), 42205);
  assert.ok((await restored.register("next", avro("Next"))).id > 3);
});
