/** A cluster that has lost registrations gives their ids to no other schema. */
import assert from "node:assert/strict";
import { cpSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { recoverDataLog } from "../../src/agent/index.ts";
import type { Agent } from "../../src/agent/index.ts";
import { SCHEMAS_TOPIC } from "../../src/base/index.ts";
import { append, ArchivedServers, untilArchived } from "../support/archived-server.ts";
import { runCli } from "../support/server.ts";
import { avro, RegistryApi } from "./registry-api.ts";

const ALONE = { archive: "" };
const IMPORTED_ID = 5_000_000;

async function succeeds(...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await runCli(words);
  assert.equal(code, 0, stderr);
  return stdout;
}

/** With an id, this is an import. */
async function register({ rpcAddress }: Agent, name: string, id?: number): Promise<number> {
  const api = new RegistryApi(rpcAddress);
  if (id !== undefined) await api.ask(`PUT /mode/${name}`, { mode: "IMPORT" });
  return (await api.register(name, { ...avro(name), id })).id;
}

test("a restore to an earlier entry continues above all ids of the archive", async (t) => {
  const servers = new ArchivedServers(t);
  const first = await servers.start("first", { segmentBytes: 16_384 });
  const mark = async (): Promise<number> => {
    await append(first, ".".repeat(10_000), ".".repeat(10_000));
    return first.replica.consensus.commitIndex;
  };
  const beforeAll = await mark();
  await register(first, "Order");
  const beforeImport = await mark();
  await register(first, "Imported", IMPORTED_ID);
  await first.replica.appends.changeTopic({ kind: "delete", name: SCHEMAS_TOPIC });
  await register(first, "Payment", 1_000_000);
  const afterAll = await mark();
  await mark();
  await untilArchived(first);
  await first.close();

  for (const [index, subjects, highestId] of [
    [beforeAll, [], 1_000_000],
    [beforeImport, ["Order"], IMPORTED_ID],
    [afterAll, ["Payment"], 1_000_000],
  ] as const) {
    const name = String(index);
    const printed = await succeeds(
      "restore",
      servers.archive,
      "--data-dir",
      servers.path(name),
      "--to-index",
      name,
    );
    assert.equal(printed.includes("schemas"), index !== afterAll);
    const restored = await servers.start(name, ALONE);
    assert.deepEqual(await new RegistryApi(restored.rpcAddress).ask("GET /subjects"), subjects);
    assert.ok((await register(restored, "Stock")) > highestId);
    assert.equal(await register(restored, "Imported", IMPORTED_ID), IMPORTED_ID);
    await restored.close();
  }

  const packs = join(servers.archive, "packs");
  rmSync(join(packs, readdirSync(packs).sort().at(-1) ?? ""));
  await succeeds(
    "restore",
    servers.archive,
    "--data-dir",
    servers.path("damaged"),
    "--to-index",
    String(beforeImport),
  );
  assert.ok((await register(await servers.start("damaged", ALONE), "Stock")) > IMPORTED_ID);
});

test("a restored backup and a recovered server skip the ids that they cannot know, once", async (t) => {
  const servers = new ArchivedServers(t);
  let first = await servers.start("first", ALONE);
  await register(first, "Order");
  await succeeds("backup", servers.path("backup"), "--address", first.rpcAddress);
  await first.close();
  cpSync(servers.path("first"), servers.path("recovered"), { recursive: true });
  first = await servers.start("first", ALONE);
  assert.deepEqual([await register(first, "Payment"), await register(first, "Refund")], [2, 3]);

  await succeeds("restore", servers.path("backup"), "--data-dir", servers.path("restored"));
  await recoverDataLog(servers.path("recovered"));
  for (const name of ["restored", "recovered"]) {
    const agent = await servers.start(name, ALONE);
    await register(agent, "Payment", 2);
    const id = await register(agent, "Stock");
    assert.ok(id > 100_000, `${name} gives ${id}`);
    await agent.close();
    assert.equal(await register(await servers.start(name, ALONE), "Shelf"), id + 1);
  }
});
