/** Searches through both clients, HTTP and the command line. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect as connectBrowser } from "../../src/clients/browser/index.ts";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import type { SearchOptions, SearchPage } from "../../src/clients/node/index.ts";
import { packed, withCount } from "../support/compressed.ts";
import { beginCli, runCli, startServer } from "../support/server.ts";

interface Found {
  readonly partition: number;
  readonly offset: number;
  readonly isErased: boolean;
  text(): string;
}

async function found(pages: AsyncIterable<SearchPage<Found>>): Promise<string[]> {
  const texts: string[] = [];
  for await (const { records } of pages) {
    for (const one of records) {
      texts.push(`${one.partition}/${one.offset} ${one.isErased ? "erased" : one.text()}`);
    }
  }
  return texts;
}

test("both clients and the command line find the same records", async (t) => {
  const server = await startServer(t);
  const address = ["--address", server.rpcAddress];
  await using client = connect(server.rpcAddress);
  await client.createTopic("t", { partitions: 2 });
  const values = ["Ada one", "Bob", "ada two", "Ada secret", "Eve"];
  for (const [at, value] of values.entries()) {
    const headers = value === "Eve" ? { friend: "Ada" } : {};
    await client.topic("t", { partition: at % 2 }).produce({ value, headers, timestampMs: at + 1 });
  }
  await using operator = new ClusterClient(server.rpcAddress, { log: "t" });
  await operator.ask("EraseRecords", { from: 1, partition: 1 });
  await client.produce({ value: "Ada in default" });

  for (const log of [client, connectBrowser(`http://${server.httpAddress}`)]) {
    const whole = log.topic("t", { partition: "all" });
    const all = (options: SearchOptions): Promise<string[]> => found(whole.search(options));
    assert.deepEqual(await all({ text: "Ada" }), ["0/0 Ada one", "0/2 Eve"]);
    assert.deepEqual(await all({ text: "ADA", ignoreCase: true, fields: ["value"], from: [1] }), [
      "0/1 ada two",
    ]);
    assert.deepEqual(await all({ newestFirst: true, limit: 2 }), ["0/2 Eve", "1/1 erased"]);
    assert.deepEqual(await all({ to: 1, from: new Date(0), recordBytesMax: 2 }), [
      "0/0 Ad",
      "1/0 Bo",
    ]);
    assert.deepEqual(await all({ to: new Date(0) }), []);
    assert.deepEqual(await found(log.topic("t", { partition: 1 }).search({ text: "o" })), [
      "1/0 Bob",
    ]);
    assert.deepEqual(await found(log.search({ text: "Ada" })), ["0/0 Ada in default"]);
    await assert.rejects(all({ txt: "Ada" } as SearchOptions), { code: "INVALID_ARGUMENT" });
    await assert.rejects(all({ from: [0, 0, 0] }), { code: "UNKNOWN_LOG" });
  }

  const words = ["consume", "t", "-p", "all", "--search", "ADA", "-i", "--in", "key,value"];
  assert.equal((await runCli([...words, ...address])).stdout, "Ada one\nada two\n");
  const following = beginCli([...words, "--last", "2", "--follow", "-n", "2", ...address]);
  await following.says(/ada two/);
  await client.changeTopic("t", { partitions: 3 });
  for (const value of ["Bob", "Ada three"]) {
    await client.topic("t", { partition: 2 }).produce({ value });
  }
  assert.deepEqual(await following.ended, { code: 0, stdout: "ada two\nAda three\n", stderr: "" });
  for (const wrong of [["--search", ""], ["-i"], ["--search", "a", "-g", "g"], ["--in", "all"]]) {
    assert.equal((await runCli(["consume", "t", ...wrong, ...address])).code, 2, wrong.join(" "));
  }

  const bodies = [
    { text: 1 },
    { text: "x".repeat(257) },
    { fields: [] },
    { limit: 0 },
    { form: 1 },
  ];
  for (const body of [...bodies, { from: [-1] }, { to: [1, 2] }, { ignore_case: "yes" }]) {
    const url = `http://${server.httpAddress}/v1/search?topic=t&partition=0`;
    const answer = await fetch(url, { method: "POST", body: JSON.stringify(body) });
    assert.equal(answer.status, 400, await answer.text());
  }
});

test("large batches are searched, and an unreadable one is an error", async (t) => {
  const server = await startServer(t);
  const value = Buffer.from(`${"-".repeat(2_200_000)}needle`);
  const small = packed([{ value: Buffer.from("a needle") }]);
  const to = { topic: "t", partition: 0, create: true };
  for (const batch of [small, packed([{ value: null }, { value }]), withCount(small, 2)]) {
    await server.commitLog.appendBatch(new Uint8Array(batch), { to });
  }
  const words = ["consume", "t", "--search", "needle", "--address", server.rpcAddress];
  await using client = connect(server.rpcAddress);
  const { value: page } = await client.topic("t").search({ text: "needle", from: 1, to: 3 }).next();
  const [cut] = page?.records ?? [];
  assert.deepEqual([cut?.offset, cut?.isCut, cut?.sizeBytes], [2, true, value.length]);
  const { stdout, stderr } = await runCli(words);
  assert.match(stderr, /offsets 3 to 4 cannot be read/);
  assert.ok(stdout === `a needle\n${value.toString()}\n`, "the command prints the whole record");
});
