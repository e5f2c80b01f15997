/** Erasure by key, and what an erasure does to tables, as clients see them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { searchReadBytes } from "../../src/agent/erasure/limits.ts";
import { BATCH_CODEC, encodeBatch, ProglogError } from "../../src/base/index.ts";
import type { RecordInput, TopicSettings } from "../../src/base/index.ts";
import { connect as connectBrowser } from "../../src/clients/browser/index.ts";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import { COMPACT_AT_ONCE, compactWhole } from "../../src/cluster/replica/testing/compacted.ts";
import { until } from "../support/cluster.ts";
import { compressed, packed } from "../support/compressed.ts";
import { hearing } from "../support/heard.ts";
import { runCli, startServer } from "../support/server.ts";

const TOPIC = "people";
const COMPACT = { "cleanup.policy": "compact" };
const NONE = { records: 0, deadLetters: 0, removedRecords: 0, incomplete: [] };
const decode = (record: { text(): string }): string => record.text();

/** `key=value`, or a key alone for a tombstone. */
function recordOf(text: string): RecordInput {
  const [key = "", value] = text.split("=");
  return { key: Buffer.from(key), value: value === undefined ? null : Buffer.from(value) };
}

const batchOf = (...texts: string[]): Uint8Array =>
  encodeBatch(texts.map(recordOf), { nowMs: Date.now() });

async function sceneOf(t: TestContext, settings: TopicSettings = {}) {
  const heard = hearing();
  const agent = await startServer(t, { fsync: "relaxed" }, { observer: heard.observer });
  const client = connect(agent.rpcAddress);
  const operator = new ClusterClient(agent.rpcAddress, { log: TOPIC });
  t.after(async () => {
    operator.close();
    await client.close();
  });
  await client.createTopic(TOPIC, { partitions: 2, settings });
  const append = (partition: number, batch: Uint8Array, topic = TOPIC) =>
    agent.replica.appends.appendBatch(batch, { to: { topic, partition } });
  /** As `recordOf` takes them; an erased record is "-". */
  const read = async (partition: number, topic = TOPIC): Promise<string[]> => {
    const texts: string[] = [];
    for await (const { key, value } of client.topic(topic, { partition }).records()) {
      const parts = [key, value].flatMap((part) => (part ? Buffer.from(part).toString() : []));
      texts.push(parts.join("=") || "-");
    }
    return texts;
  };
  const cli = (...words: string[]) =>
    runCli(["cluster", "erase", ...words, "--address", agent.rpcAddress]);
  return { agent, heard, client, operator, append, read, cli };
}

test("a key is erased in all partitions and codecs, and no similar one is", async (t) => {
  const { heard, operator, append, read, cli } = await sceneOf(t);
  await append(0, batchOf("ann=1", "anna=2", "ann=3", "ann", "an=ann"));
  await append(1, compressed(batchOf("bob=4", "ann=5")));
  await append(1, packed(["ann=6", "Ann=7"].map(recordOf), "zstd"));
  const { stdout } = await cli("--topic", TOPIC, "--key", "ann");
  assert.equal(stdout, "people: erased 5 records and 0 dead letters\n");
  assert.deepEqual(await read(0), ["-", "anna=2", "-", "-", "an=ann"]);
  assert.deepEqual(await read(1), ["bob=4", "-", "-", "Ann=7"]);
  assert.deepEqual(await operator.ask("EraseKey", { key: "ann" }), NONE);
  const logged = heard.events.filter(({ fields }) => fields["method"] === "EraseKey");
  assert.equal(logged.length, 2);
  assert.ok(logged.every(({ fields }) => !("key" in fields)));
});

test("a key is erased in a partition that takes several reads to search", async (t) => {
  const { operator, append, read } = await sceneOf(t);
  const filler = `bob=${"x".repeat(searchReadBytes / 2)}`;
  for (let count = 0; count < 4; count++) await append(0, batchOf(filler, `ann=${count}`));
  assert.deepEqual(await operator.ask("EraseKey", { key: "ann" }), { ...NONE, records: 4 });
  assert.deepEqual(
    (await read(0)).filter((text) => text !== filler),
    ["-", "-", "-", "-"],
  );
});

test("binary and empty keys are erased over HTTP, also in default and among deleted records", async (t) => {
  const { agent, client } = await sceneOf(t);
  const binary = Uint8Array.of(0xff, 0);
  for (const key of [binary, "", null, binary]) await client.produce({ key, value: "v" });
  await agent.replica.retention.removeBefore({ topic: "default", partition: 0 }, 1);
  const page = connectBrowser(`http://${agent.rpcAddress}`);
  assert.deepEqual(await page.eraseKey("default", binary), {
    ...NONE,
    records: 1,
    removedRecords: 1,
  });
  assert.deepEqual(await page.eraseKey("default", ""), { ...NONE, records: 1 });
  assert.equal((await client.read(2)).text(), "v");
});

test("a request without a clear key erases nothing", async (t) => {
  const { agent, operator, append, read, cli } = await sceneOf(t);
  await append(0, batchOf("=1", "ann=2"));
  for (const words of [[], ["0", "--key", "ann"], ["--key", ""], ["--key", "ann", "-p", "0"]]) {
    assert.equal((await cli("--topic", TOPIC, ...words)).code, 2, words.join(" "));
  }
  assert.match((await cli("--key", "ann")).stderr, /only the topic default was searched/);
  assert.match((await cli("--topic", "persons", "--key", "ann")).stderr, /no topic "persons"/);
  assert.throws(() => operator.ask("EraseKey", {} as never), /"key" is missing/);
  assert.throws(() => operator.ask("EraseRecords", { key: "ann" } as never), /"key"/);
  for (const body of ["{}", '{"key":null}', '{"key":"ann","key_base64":""}', '{"key":7}']) {
    const url = `http://${agent.rpcAddress}/v1/topics/erase?topic=${TOPIC}`;
    assert.equal((await fetch(url, { method: "POST", body })).status, 400, body);
  }
  assert.deepEqual(await read(0), ["=1", "ann=2"]);
});

test("a batch that cannot be read is named, and the command fails after erasing the rest", async (t) => {
  const { append, read, cli } = await sceneOf(t);
  await append(1, compressed(batchOf("ann=1"), Buffer.from("no lz4"), BATCH_CODEC.lz4));
  await append(1, batchOf("ann=2"));
  const { code, stdout, stderr } = await cli("--topic", TOPIC, "--key", "ann");
  assert.deepEqual([code, stdout], [1, "people: erased 1 record and 0 dead letters\n"]);
  assert.match(stderr, /partition 1 of people, offset 0 cannot be read/);
  await cli("0", "--topic", TOPIC, "--partition", "1");
  assert.equal((await cli("--topic", TOPIC, "--key", "ann")).code, 0);
  assert.deepEqual(await read(1), ["-", "-"]);
});

test("dead letters go with their key, also their own letters and those of a deleted group", async (t) => {
  const { client, operator, append, read } = await sceneOf(t);
  const letters = "people.mail.dead";
  const further = "people.mail.dead.audit.dead";
  await append(1, batchOf("ann=1", "bob=2"));
  const reject = (topic: string, group: string) =>
    client
      .topic(topic)
      .consumer(group, { attempts: 1, follow: false, onError: () => undefined })
      .run(() => assert.fail());
  await reject(TOPIC, "mail");
  await reject(letters, "audit");
  await operator.ask("DeleteGroup", { group: "mail", log: "" });
  await append(0, batchOf("ann=of a client"), letters);
  const erased = await operator.ask("EraseKey", { key: "ann" });
  assert.deepEqual(erased, { ...NONE, records: 1, deadLetters: 2 });
  assert.deepEqual((await read(0, letters)).sort(), ["-", "ann=of a client", "bob=2"]);
  assert.deepEqual((await read(0, further)).sort(), ["-", "bob=2"]);
});

for (const [name, settings] of Object.entries({ compacted: COMPACT, plain: {} })) {
  test(`after an erasure by key, no table of a ${name} topic has it, and no record`, async (t) => {
    const { agent, client, operator, append, read } = await sceneOf(t, settings);
    await append(0, batchOf("ann=1", "bob=2", "ann=3"));
    await using running = await client.topic(TOPIC).table({ decode });
    const page = connectBrowser(`http://${agent.rpcAddress}`);
    await using inPage = await page.topic(TOPIC, { partition: "all" }).table({ decode });
    assert.deepEqual(await operator.ask("EraseKey", { key: "ann" }), { ...NONE, records: 2 });
    if (name === "compacted") await until(() => !running.has("ann"), "the table keeps it", 20_000);
    await using fresh = await client.topic(TOPIC).table({ decode });
    for (const table of [running, inPage, fresh]) {
      await table.sync();
      assert.deepEqual([...table], [["bob", "2"]]);
    }
    assert.deepEqual(
      (await read(0)).filter((text) => text !== "-"),
      ["bob=2"],
    );
  });
}

test("an erasure by offset appends a tombstone only where a former value would come back", async (t) => {
  const { client, operator, append, read, cli } = await sceneOf(t, COMPACT);
  await append(1, batchOf("moved=1"));
  await append(0, batchOf("changed=1", "deleted=1", "gone=1", "gone"));
  await append(0, batchOf("changed=2", "deleted", "gone=2", "only=1", "later=1", "moved=2"));
  await append(0, batchOf("later=2"));
  await using running = await client.topic(TOPIC).table({ decode });
  const { stderr } = await cli("4", "10", "--topic", TOPIC, "--partition", "0");
  assert.match(stderr, /appended 3 tombstones to prevent earlier values/);
  assert.deepEqual((await read(0)).slice(10), ["later=2", "changed", "deleted"]);
  assert.deepEqual(await read(1), ["moved=1", "moved"]);
  await using fresh = await client.topic(TOPIC).table({ decode });
  await running.sync();
  for (const table of [running, fresh]) assert.deepEqual([...table], [["later", "2"]]);
  assert.deepEqual(await operator.ask("EraseRecords", { partition: 0, from: 0, to: 10 }), {});
});

test("a value that compaction has removed needs no tombstone, and is erased with its key", async (t) => {
  const { agent, operator, append } = await sceneOf(t, COMPACT_AT_ONCE);
  await append(0, batchOf("ann=1", "bob=1", "bob=2", "ann=2"));
  await compactWhole(agent.replica, TOPIC);
  assert.deepEqual(await operator.ask("EraseRecords", { partition: 0, from: 3 }), {});
  assert.deepEqual(await operator.ask("EraseKey", { key: "ann" }), { ...NONE, removedRecords: 1 });
  const erased = agent.replica.topicTable.erasures.all.map(({ from, to }) => [from, to]);
  assert.deepEqual(erased, [
    [0, 1],
    [3, 4],
  ]);
});

test("in a busy partition, a tombstone is appended, and never after a newer value", async (t) => {
  const { agent, operator, append, read } = await sceneOf(t, COMPACT);
  await append(0, batchOf("ann=1", "bob=1", "ann=2", "bob=2"));
  const { replica } = agent;
  const appendBatch = replica.appends.appendBatch.bind(replica.appends);
  const others: Promise<unknown>[] = [];
  // Each attempt finds the append of a client before it.
  t.mock.method(replica.appends, "appendBatch", (...args: Parameters<typeof appendBatch>) => {
    const batch = batchOf(others.length === 0 ? "bob=3" : "eve=1");
    others.push(appendBatch(batch, { to: { topic: TOPIC, partition: 0 } }));
    return appendBatch(...args);
  });
  assert.deepEqual(await operator.ask("EraseRecords", { partition: 0, from: 2, to: 4 }), {
    tombstones: 1,
  });
  await Promise.all(others);
  assert.deepEqual((await read(0)).slice(2), ["-", "-", "bob=3", "ann", "eve=1"]);
});

test("a tombstone does not delete a newer value in another partition", async (t) => {
  const { agent, client, operator, append } = await sceneOf(t, COMPACT);
  const at = (nowMs: number, text: string): Uint8Array => encodeBatch([recordOf(text)], { nowMs });
  await append(0, at(1, "ann=1"));
  await append(1, at(2, "ann=2"));
  await using table = await client.topic(TOPIC).table({ decode });
  const seen: (string | undefined)[] = [];
  table.onChange((_, value) => seen.push(value));
  const appendBatch = agent.replica.appends.appendBatch.bind(agent.replica.appends);
  t.mock.method(
    agent.replica.appends,
    "appendBatch",
    async (...args: Parameters<typeof appendBatch>) => {
      await appendBatch(at(3, "ann=3"), { to: { topic: TOPIC, partition: 1 } });
      await table.sync();
      const answer = await appendBatch(...args);
      await table.sync();
      return answer;
    },
  );
  await operator.ask("EraseRecords", { from: 0, partition: 1 });
  assert.deepEqual(seen, ["3"]);
});

test("a key whose present value is in another partition gets no tombstone", async (t) => {
  const { operator, append, read } = await sceneOf(t, COMPACT);
  for (const [at, partition] of [0, 0, 1].entries()) {
    await append(partition, encodeBatch([recordOf(`ann=${at}`)], { nowMs: 1 + at }));
  }
  await operator.ask("EraseRecords", { from: 1, partition: 0 });
  assert.deepEqual([await read(0), await read(1)], [["ann=0", "-"], ["ann=2"]]);
});

test("in an uncompacted topic, the command says what a table may show", async (t) => {
  const { append, cli } = await sceneOf(t);
  await append(0, batchOf("ann=1", "ann=2"));
  assert.match(
    (await cli("1", "--topic", TOPIC, "--partition", "0")).stderr,
    /tables built from people will now show the key's previous value/,
  );
});

test("an erasure by offset fails until it can append its tombstone, but one by key does not", async (t) => {
  const { agent, append, read, cli } = await sceneOf(t, COMPACT);
  await append(0, batchOf("ann=1", "ann=2", "bob=1", "bob=2"));
  const erase = () => cli("1", "--topic", TOPIC, "--partition", "0");
  const full = new ProglogError("RESOURCE_EXHAUSTED", "the disk is full", { notAppended: true });
  const failing = t.mock.method(agent.replica.appends, "appendBatch", () => Promise.reject(full));
  const { code, stderr } = await erase();
  assert.deepEqual(await read(0), ["ann=1", "ann=2", "bob=1", "bob=2"]);
  assert.notEqual(code, 0);
  assert.match(stderr, /nothing was erased.*the disk is full.*erase by key/);
  assert.equal((await cli("--key", "bob", "--topic", TOPIC)).code, 0);
  failing.mock.restore();
  assert.equal((await erase()).code, 0);
  assert.deepEqual(await read(0), ["ann=1", "-", "-", "-", "ann"]);
});

test("a failed erasure by offset says whether it has appended tombstones", async (t) => {
  const { agent, operator, append, read } = await sceneOf(t, COMPACT);
  await append(1, batchOf("bob=1"));
  await append(0, batchOf("ann=1", "ann=2", "bob=2"));
  const { appends } = agent.replica;
  const appendBatch = appends.appendBatch.bind(appends);
  let notAppended = true;
  t.mock.method(appends, "appendBatch", (...call: Parameters<typeof appendBatch>) =>
    call[1]?.to?.partition === 0
      ? appendBatch(...call)
      : Promise.reject(new ProglogError("RESOURCE_EXHAUSTED", "no space", { notAppended })),
  );
  const erase = () => operator.ask("EraseRecords", { partition: 0, from: 1, to: 3 });
  await assert.rejects(erase(), /nothing was erased.*Tombstones were appended/);
  assert.deepEqual(await read(0), ["ann=1", "ann=2", "bob=2", "ann"]);
  await assert.rejects(erase(), /nothing was erased.*or erase by key$/);
  notAppended = false;
  await assert.rejects(erase(), /nothing was erased.*Tombstones may have been appended/);
});

test("an erasure by offset with too many bytes of keys asks for a smaller range", async (t) => {
  const { operator, append } = await sceneOf(t, COMPACT);
  for (let at = 0; at < 68; at++) await append(0, batchOf(`${at}`.padEnd(1_000_000)));
  await assert.rejects(operator.ask("EraseRecords", { partition: 0, from: 0, to: 68 }), {
    code: "INVALID_ARGUMENT",
    message: /nothing was erased.*erase fewer offsets at a time/,
  });
});

test("an erasure leaves the letters and errors of other topics alone, and names errors that stay", async (t) => {
  const { agent, client, operator, append } = await sceneOf(t);
  const { replica } = agent;
  await append(0, batchOf("ann=1"));
  for (const group of ["a", "b"]) {
    const options = { attempts: 1, follow: false, onError: () => undefined };
    await client
      .topic(TOPIC)
      .consumer(group, options)
      .run(() => assert.fail());
  }
  await client.deleteTopic("people.b.dead");
  await replica.eraser.eraseRecords({ topic: TOPIC, partition: 0 }, { from: 0, to: 1 });
  const erased = await operator.ask("EraseKey", { log: "people.a.dead", key: "ann" });
  assert.deepEqual([erased, replica.topicTable.erasures.count], [{ ...NONE, records: 1 }, 2]);

  t.mock.method(replica.eraser, "eraseAll", () =>
    Promise.reject(new ProglogError("UNAVAILABLE", "no")),
  );
  const { incomplete } = await operator.ask("EraseRecords", { partition: 0, from: 0 });
  assert.deepEqual(incomplete, ["The errors that consumers have reported were not erased (no)."]);
});
