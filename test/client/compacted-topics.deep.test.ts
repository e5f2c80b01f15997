/** What the command line and the clients show and copy of a topic after a round of compaction. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect as connectPage } from "../../src/clients/browser/index.ts";
import { ClusterSource } from "../../src/cli/offline/export-source.ts";
import type { Context } from "../../src/cli/run.ts";
import type { Client } from "../../src/clients/node/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";
import { runCli } from "../support/server.ts";

const AT_ONCE = "--set max.compaction.lag.ms=1";

async function run(words: string, input = ""): Promise<{ stdout: string; stderr: string }> {
  const result = await runCli(words.split(" "), { input });
  assert.equal(result.code, 0, result.stderr);
  return result;
}

async function cli({ address }: TestServer, words: string, input = ""): Promise<string> {
  return (await run(`${words} --address ${address}`, input)).stdout;
}

/** Resolves when rounds have covered all records of the topic `t`. */
async function compact(server: TestServer): Promise<void> {
  const client = server.client();
  for (let looks = 0; looks < 1_000; looks++) {
    await server.agent.replica.compaction.look();
    const { partitions } = await client.describeTopic("t");
    if (partitions.every(({ next, compaction }) => compaction?.waitingFrom === next)) return;
  }
  assert.fail("no round has covered the topic");
}

async function contentOf(client: Client): Promise<string> {
  const records: string[] = [];
  for await (const record of client.topic("t").records()) {
    records.push(`${record.offset}${String(Buffer.from(record.key ?? []))}${record.text()}`);
  }
  return records.join(" ");
}

test("--compact sets the policy, keeps retention, and enables a topic without compaction.enabled", async () => {
  await using server = await startTestServer();
  const client = server.client();
  const stateOf = async (name: string): Promise<string> => {
    const { settings, compaction } = await client.describeTopic(name);
    return `${settings["cleanup.policy"]} ${compaction}`;
  };
  await cli(server, "topic create both --compact --retention 7d");
  await cli(server, "topic create timed --retention 7d");
  await cli(server, "topic set timed --compact");
  for (const name of ["both", "timed"]) assert.equal(await stateOf(name), "compact,delete enabled");

  await cli(server, "topic create old --set cleanup.policy=compact --retention 7d");
  await cli(server, "topic set old --set compaction.enabled=");
  assert.match(await cli(server, "topic list"), /\nold .* compaction not enabled\n.*for 1 topic:/s);
  assert.match(
    await cli(server, "topic describe old"),
    /enable it with proglog topic set old --compact/,
  );
  await cli(server, "topic set old --compact");
  assert.equal(await stateOf("old"), "compact enabled");
  assert.doesNotMatch(await cli(server, "topic list"), /not enabled/);
});

test("--delete appends the tombstone to the partition of its key", async () => {
  await using server = await startTestServer();
  await cli(server, "topic create t --compact -p 4");
  await cli(server, "produce t -p all -K :", "c:1\n");
  await cli(server, "produce t --delete c");
  assert.equal(await cli(server, "consume t -p all --format columns"), "2\t0\tc\t1\n2\t1\tc\t\n");
});

test("copies of a topic without compaction.enabled are not compacted, and those of a new one are", async () => {
  await using from = await startTestServer();
  await using to = await startTestServer();
  for (const name of ["old", "new"]) await cli(from, `topic create ${name} --compact`);
  await cli(from, "topic set old --set compaction.enabled=");
  for (const [name, state] of Object.entries({ old: "disabled", new: "enabled" })) {
    const mirror = `mirror ${name} --from ${from.address} --to ${to.address} --until-end`;
    await run(mirror);
    assert.doesNotMatch((await run(mirror)).stderr, /its own settings/);
    const exported = await cli(from, `log export -t ${name} -p all`);
    await cli(to, `log import -t ${name}2`, exported);
    for (const copy of [name, `${name}2`]) {
      assert.equal((await to.client().describeTopic(copy)).compaction, state, copy);
    }
  }
});

test("a compacted topic is described, read from its end, mirrored and exported", async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), "proglog-compacted-"));
  t.after(() => rmSync(dataDir, { recursive: true }));
  await using from = await startTestServer({ dataDir });
  await using to = await startTestServer();
  const mirror = `mirror t --from ${from.address} --to ${to.address} --until-end`;
  await cli(from, "topic create t --compact");
  await cli(from, "produce t -K :", "a:1\nb:1\n");
  await run(mirror);
  await cli(from, "produce t -K :", "c:1\nb:2\nd:1\nc:2\ne:1\ne:2\n");
  await cli(from, "produce t --delete d");
  await cli(from, `topic set t ${AT_ONCE}`);
  await compact(from);
  const survivors = "0a1 3b2 5c2 7e2 8d";
  assert.equal(await contentOf(from.client()), survivors);

  const described = await from.client().describeTopic("t");
  const page = connectPage(from.httpUrl);
  assert.deepEqual(await page.describeTopic("t"), described);
  const { records, waitingBytes, lastRound } = described.partitions[0]?.compaction ?? {};
  assert.deepEqual([records, waitingBytes, lastRound?.removedRecords], [5, 0, 4]);
  assert.match(await cli(from, "topic describe t"), /5 records.*\n +0 +9 +0 +20\S+Z +4 +\d+\n/s);
  assert.equal(await cli(from, "consume t --last 3 -K :"), "c:2\ne:2\nd:\n");
  for (const client of [page, from.client()]) {
    await using table = await client.topic("t").table({ decode: (record) => record.text() });
    assert.deepEqual(Object.fromEntries(table), { a: "1", b: "2", c: "2", e: "2" });
  }

  // The last record of the mirror is gone in the original.
  assert.match((await run(mirror)).stderr, /compacted beyond the end.*mirrored 4 records/s);
  assert.equal(await contentOf(to.client()), "0a1 1b1 3b2 5c2 7e2 8d");

  await from.close();
  await cli(to, "topic delete t");
  const json = await run(`log export ${dataDir} -t t -p all`);
  assert.match(json.stderr, /exported t: partition 0, 5 records/);
  await cli(to, "log import", json.stdout);
  assert.equal(await contentOf(to.client()), "0a1 1b2 2c2 3e2 4d");
  const batches = await run(`log export ${dataDir} -t t -p all --format batches`);
  assert.match(batches.stderr, /exported t: partition 0, 5 records/);
});

test("a live export has a key that a round replaces beyond its end", async () => {
  await using server = await startTestServer();
  await cli(server, `topic create t --compact ${AT_ONCE}`);
  await cli(server, "produce t -K :", "a:1\nb:1\n");
  const lines: string[] = [];
  const out = { line: (text: string) => lines.push(text) };
  const context = { out } as unknown as Context;
  await using source = new ClusterSource(context, server.client());
  const range = await source.range({ topic: "t", partition: 0 }, "start");
  await cli(server, "produce t -K :", "a:2\n");
  await compact(server);
  assert.equal(await source.write(range, context), 2);
  assert.deepEqual(
    lines.map((line) => (JSON.parse(line) as { offset: number }).offset),
    [1, 2],
  );
});

test("the mirror of one partition says that a round has passed its end", async () => {
  await using from = await startTestServer();
  await using to = await startTestServer();
  const mirror = `mirror t -p 0 --from ${from.address} --to ${to.address} --until-end`;
  await cli(from, `topic create t --compact ${AT_ONCE}`);
  for (const isBehind of [false, true]) {
    await cli(from, "produce t -K :", "a:1\na:2\n");
    await compact(from);
    assert.equal((await run(mirror)).stderr.includes("compacted beyond the end"), isBehind);
  }
});
