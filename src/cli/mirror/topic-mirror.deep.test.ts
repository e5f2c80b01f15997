/** Copies of whole topics with many partitions, and with an access list. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { credentials, writeServerFiles } from "../../../test/support/credentials.ts";
import { makeFolder } from "../../../test/support/program.ts";
import { runCli, startServer } from "../../../test/support/server.ts";
import { connect } from "#clients/node";
import { oversizedBatch } from "../copied-record.ts";
import * as baseLimits from "../../base/limits.ts";
import { memoryPlan } from "#memory";

test("mirror, export and import copy more partitions than are visited at once, and an oversized record", async (t) => {
  const start = async (): Promise<string> =>
    (await startServer(t, { fsync: "relaxed" })).rpcAddress;
  const from = await start();
  const mirrored = await start();
  const restored = await start();
  const partitions = 4 * memoryPlan().mirrorPartitions;
  await using client = connect(from);
  await client.createTopic("orders", { partitions });
  await client.produceAll(
    Array.from({ length: partitions / 2 }, (_, at) => {
      const partition = 2 * at + 1;
      return { topic: "orders", partition, records: [{ value: `in ${partition}` }] };
    }),
  );
  const large = oversizedBatch({ value: Buffer.alloc(3 * baseLimits.recordBytesMax, "x") }, "it");
  await client.topic("orders", { partition: 63 }).produceBatches([large], 1);
  await client.topic("orders", { partition: 63 }).produce({ value: "after" });
  const exported = async (address: string): Promise<string> =>
    (await runCli(["log", "export", "--all-topics", "-a", address])).stdout;
  const input = await exported(from);

  const mirror = await runCli([
    "mirror",
    "orders",
    "--from",
    from,
    "--to",
    mirrored,
    "--until-end",
  ]);
  assert.match(mirror.stderr, /mirrored 34 records in partitions 0 to 63 of orders\n$/);
  const imported = await runCli(["log", "import", "-a", restored], { input });
  assert.match(imported.stderr, /34 records imported\n$/);
  for (const address of [mirrored, restored]) assert.ok((await exported(address)) === input);
});

test("without the permission administer, mirror copies one partition, and rejects several", async (t) => {
  const made = await credentials();
  const folder = makeFolder(t);
  const policy = "p, root, *, produce\np, root, *, consume\n";
  const files = writeServerFiles(join(folder, "from"), made, `${policy}p, root, *, administer\n`);
  const from = (await startServer(t, files)).rpcAddress;
  const to = (await startServer(t, writeServerFiles(join(folder, "to"), made, policy))).rpcAddress;
  const env = {
    PROGLOG_ADDRESS: from,
    PROGLOG_TLS_CA_FILE: files.serverTlsCaFile,
    PROGLOG_TLS_CERT_FILE: join(folder, "root.pem"),
    PROGLOG_TLS_KEY_FILE: join(folder, "root-key.pem"),
  };
  writeFileSync(env.PROGLOG_TLS_CERT_FILE, made.root.cert);
  writeFileSync(env.PROGLOG_TLS_KEY_FILE, made.root.key, { mode: 0o600 });
  const cli = (line: string): ReturnType<typeof runCli> => runCli(line.split(" "), { env });
  const mirror = `mirror --from ${from} --to ${to} --until-end`;
  await cli("topic create several -p 2");
  await cli("topic create limited --retention 7d");
  await cli("topic create one");
  await cli("produce one --value a");

  const several = await cli(`${mirror} several`);
  assert.equal(several.code, 1);
  assert.match(
    several.stderr,
    /cannot create it \(run proglog topic create several --partitions 2/,
  );
  const limited = await cli(`${mirror} limited`);
  assert.equal(limited.code, 1);
  assert.match(
    limited.stderr,
    /topic create limited --partitions 1 --set '?retention\.ms=604800000/,
  );
  assert.match((await cli(`${mirror} one`)).stderr, /mirrored 1 record/);
  await cli("topic set one -p 2");
  const grown = await cli(`${mirror} one`);
  assert.equal(grown.code, 1);
  assert.match(grown.stderr, /cannot add more \(run proglog topic set one --partitions 2/);

  await cli("produce --value a");
  await cli("cluster erase 0");
  const erased = await cli(mirror);
  assert.equal(erased.code, 1);
  assert.match(erased.stderr, /from offset 0 on .* requires the administer permission/);
});
