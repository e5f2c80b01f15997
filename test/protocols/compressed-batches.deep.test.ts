/** What a topic has acknowledged in a compressed batch, through every reader. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import type { Agent } from "../../src/agent/index.ts";
import { readRecordLine } from "../../src/api/codecs/index.ts";
import { BATCH_CODEC, BATCH_OVERHEAD_BYTES, encodeBatch, limits } from "../../src/base/index.ts";
import type { ProglogError, RecordInput } from "../../src/base/index.ts";
import { connect as connectBrowser } from "../../src/clients/browser/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { openLog } from "../../src/clients/embedded/index.ts";
import { compressed, packed, withCount } from "../support/compressed.ts";
import { makeFolder } from "../support/program.ts";
import { runCli, startServer } from "../support/server.ts";

const TOPIC = ["--topic", "t"];
const text = (value: string): RecordInput => ({ value: Buffer.from(value) });
const times = <T>(length: number, item: T): T[] => Array.from({ length }, () => item);
const linesOf = (output: string): string[] => output.split("\n").filter((line) => line !== "");
const recordsOf = (output: string): RecordInput[] =>
  linesOf(output).map((line) => readRecordLine(Buffer.from(line), "", 1e6) as RecordInput);

/** Short, so that a failure can be printed. */
function digestOf({ value, headers }: RecordInput): string {
  const hash = createHash("sha1").update(value ?? "null");
  for (const header of headers ?? []) hash.update(header.key).update(header.value ?? "null");
  return hash.digest("hex");
}

async function digestsOf(records: AsyncIterable<RecordInput>): Promise<string[]> {
  const digests: string[] = [];
  for await (const record of records) digests.push(digestOf(record));
  return digests;
}

/** A server whose topic has the record "before", the batches, and the record "after". */
async function serverWith(t: TestContext, ...batches: Uint8Array[]): Promise<[Agent, string]> {
  const dataDir = join(makeFolder(t), "data");
  const server = await startServer(t, { dataDir });
  const to = { topic: "t", partition: 0, create: true };
  const plain = (value: string): Uint8Array => encodeBatch([text(value)], { nowMs: 1 });
  for (const batch of [plain("before"), ...batches, plain("after")]) {
    await server.commitLog.appendBatch(new Uint8Array(batch), { to });
  }
  return [server, dataDir];
}

async function output(args: readonly string[], input?: string): Promise<string> {
  const { code, stdout, stderr } = await runCli(args, input === undefined ? {} : { input });
  assert.equal(code, 0, stderr);
  return stdout;
}

async function ndjson(server: Agent, offset = 0): Promise<string> {
  return (await fetch(`http://${server.httpAddress}/v1/records?topic=t&offset=${offset}`)).text();
}

test("every reader gets large batches and oversized records", async (t) => {
  const large = times(3, { value: Buffer.alloc(750_000, "a") });
  const oversized = [
    { value: Buffer.alloc(2_200_000, "some text€\0") },
    text("between"),
    { value: Buffer.alloc(1_100_000, 0xff) },
    { value: null, headers: times(5_000, { key: "name", value: Buffer.from("value") }) },
  ];
  const [server, dataDir] = await serverWith(t, packed(large, "zstd"), packed(oversized));
  const expected = [text("before"), ...large, ...oversized, text("after")].map(digestOf);
  const assertAll = (lines: string): void =>
    assert.deepEqual(recordsOf(lines).map(digestOf), expected);
  await using client = connect(server.rpcAddress);
  const page = connectBrowser(`http://${server.httpAddress}`).topic("t");
  assertAll(await ndjson(server));
  const whole = page.topic("t", { partition: "all" });
  assert.deepEqual(await digestsOf(whole.records()), expected);
  for (const reader of [client.topic("t"), page]) {
    assert.deepEqual(await digestsOf(reader.records()), expected);
    for (const at of [3, 4, 7]) assert.equal(digestOf(await reader.read(at)), expected[at]);
  }
  assertAll(await output(["consume", "--json", "-a", server.rpcAddress, ...TOPIC]));

  const mirror = await startServer(t);
  const addresses = ["--from", server.rpcAddress, "--to", mirror.rpcAddress];
  await output(["mirror", ...addresses, "--until-end", ...TOPIC]);
  assertAll(await ndjson(mirror));
  await mirror.close();

  await output(["cluster", "erase", "2", "-a", server.rpcAddress, ...TOPIC]);
  expected[2] = digestOf({ value: null });
  assert.deepEqual(await digestsOf(client.topic("t").records()), expected);
  await server.close();
  assert.match(await output(["log", "verify", dataDir]), /^whole/m);
  const dumped = linesOf(await output(["log", "dump", "--records", dataDir]))
    .flatMap((line) => (JSON.parse(line) as { parts?: { records: unknown[] }[] }).parts ?? [])
    .flatMap(({ records }) => records);
  assert.equal(dumped.length, expected.length);
  const exported = await output(["log", "export", dataDir, ...TOPIC]);
  const copy = join(makeFolder(t), "copy");
  await output(["log", "import", "--data-dir", copy, ...TOPIC], exported);
  for (const directory of [dataDir, copy]) {
    await using log = await openLog(directory);
    await log.reclaim();
    // The copy has a gap in place of the erased record.
    const records = directory === copy ? expected.toSpliced(2, 1) : expected;
    assert.deepEqual(await digestsOf(log.topic("t").records()), records);
    assert.equal(digestOf(await log.topic("t").read(6)), expected[6]);
  }
});

test("a batch just below the limit is read", async (t) => {
  const value = Buffer.alloc(limits.readableBatchBytesMax - 100);
  const [server] = await serverWith(t, packed([{ value }, text("last")], "zstd"));
  assert.match(await ndjson(server, 2), /"last".*\n.*"after"/);
  await server.close();
});

const SECRET = "a secret that must leave the disk";
const two = packed([text(SECRET), text("other")]);
const headers = times(limits.readableHeadersMax + 1, { key: "", value: null });
const UNREADABLE: Readonly<Record<string, () => Uint8Array>> = {
  garbage: () => compressed(two, Buffer.from(SECRET), BATCH_CODEC.snappy),
  "a wrong count": () => withCount(packed([text(SECRET)], "zstd"), 2),
  "beyond the limit": () =>
    packed([text(SECRET), { value: Buffer.alloc(limits.readableBatchBytesMax) }], "zstd"),
  "too many headers": () => packed([text(SECRET), { value: null, headers }]),
};

for (const [name, make] of Object.entries(UNREADABLE)) {
  test(`readers get past an unreadable batch, and it can be erased: ${name}`, async (t) => {
    const [first, dataDir] = await serverWith(t, make());
    const message = /offsets 1 to 2 cannot be read: .*Continue at offset 3.* cluster erase 1 3/;
    const isNamed = (error: ProglogError): boolean =>
      message.test(error.message) && error.details["to_offset"] === "3";
    await using client = connect(first.rpcAddress);
    const page = connectBrowser(`http://${first.httpAddress}`).topic("t");
    for (const reader of [client.topic("t"), page]) {
      const records = reader.records()[Symbol.asyncIterator]();
      assert.equal(((await records.next()).value as { offset: number }).offset, 0);
      await assert.rejects(records.next(), isNamed);
      await assert.rejects(reader.read(1), isNamed);
      assert.deepEqual(await digestsOf(reader.records({ from: 3 })), [digestOf(text("after"))]);
    }
    const consumed = await runCli(["consume", "-a", first.rpcAddress, ...TOPIC]);
    assert.equal(consumed.stdout, "before\n");
    assert.match(consumed.stderr, message);
    await first.close();

    for (const command of [
      ["export", ...TOPIC],
      ["dump", "--records"],
    ]) {
      const { code, stdout, stderr } = await runCli(["log", ...command, dataDir]);
      assert.equal(code, 1);
      assert.match(stdout, /"before"[^]*"after"/);
      assert.match(stderr, message);
      for (const line of linesOf(stdout)) JSON.parse(line);
    }
    assert.match(await output(["log", "verify", dataDir]), message);

    const server = await startServer(t, { dataDir });
    const erase = ["cluster", "erase", "-a", server.rpcAddress, ...TOPIC];
    assert.match((await runCli([...erase, "1"])).stderr, message);
    await output([...erase, "1", "3"]);
    const expected = [text("before"), { value: null }, { value: null }, text("after")].map(
      digestOf,
    );
    assert.deepEqual(recordsOf(await ndjson(server)).map(digestOf), expected);
    await server.close();

    const isOnDisk = (): boolean =>
      readdirSync(dataDir, { recursive: true, encoding: "utf8" })
        .filter((file) => file.endsWith(".log"))
        .some((file) => readFileSync(join(dataDir, file)).includes(SECRET));
    assert.ok(isOnDisk());
    await using log = await openLog(dataDir);
    await log.reclaim();
    assert.ok(!isOnDisk());
    assert.deepEqual(await digestsOf(log.topic("t").records()), expected);
  });
}

test("a compressed batch without a byte is rejected, because it looks like a removed one", async (t) => {
  const empty = compressed(two, new Uint8Array(), BATCH_CODEC.lz4);
  assert.equal(empty.length, BATCH_OVERHEAD_BYTES);
  const { commitLog } = await startServer(t);
  const to = { topic: "t", partition: 0, create: true };
  await assert.rejects(commitLog.appendBatch(empty, { to }), { code: "CORRUPT_BATCH" });
});
