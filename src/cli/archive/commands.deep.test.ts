import assert from "node:assert/strict";
import * as fs from "node:fs";
import { join } from "node:path";
import { PassThrough, Writable } from "node:stream";
import { describe, test, type TestContext } from "node:test";
import { until } from "../../../test/support/cluster.ts";
import { packed } from "../../../test/support/compressed.ts";
import { commitOffsets } from "../../../test/support/consumer-groups.ts";
import { KafkaClient } from "../../../test/support/kafka-client.ts";
import { makeFolder } from "../../../test/support/program.ts";
import { isRoot, skipUnless } from "../../../test/support/require.ts";
import { runCli, succeeds } from "../../../test/support/server.ts";
import { errorReply, reply, startMockS3 } from "../../storage/archive/testing/mock-s3.ts";
import { PRODUCE } from "../../protocols/kafka/messages/index.ts";
import { startTestServer, type TestServer, type TestServerOptions } from "#clients/test-server";
import type { Host } from "../host.ts";
import { main } from "../program.ts";
import { locationWords } from "./archive-work.ts";

const DAY_MS = 86_400_000;
const ORDERS = ["0", "1", "2", "3", "4"];

/** A server whose topic `orders` has five records, and paths in a folder of the test. */
async function setUp(t: TestContext, settings: TestServerOptions["settings"] = {}) {
  const server = await startTestServer({ topics: ["orders"], settings });
  t.after(() => server.close());
  const folder = makeFolder(t);
  const at = (name: string): string => join(folder, name);
  const orders = server.client().topic("orders");
  for (const value of ORDERS) await orders.produce({ value });
  const env = { PROGLOG_ADDRESS: server.address };
  const run = (...args: string[]): Promise<string> => succeeds(args, env);
  const json = async (...args: string[]): Promise<Record<string, unknown>> =>
    JSON.parse(await run(...args, "--json")) as Record<string, unknown>;
  const fails = async (code: number, message: RegExp, ...args: string[]): Promise<void> => {
    const result = await runCli(args, { env });
    assert.match(result.stderr, message);
    assert.deepEqual([result.code, result.stdout], [code, ""]);
  };
  return { server, orders, at, env, run, json, fails };
}

async function recordsOf(server: TestServer, topic: string): Promise<string[]> {
  const records = server
    .client()
    .topic(topic)
    .records({ from: "start", consistency: "linearizable" });
  const seen: string[] = [];
  for await (const record of records) seen.push(`${record.offset}:${record.text()}`);
  return seen;
}

function runWith(
  args: string[],
  streams: Pick<Host, "stdout" | "stderr" | "env">,
): Promise<number> {
  const onEndSignal = () => (): void => undefined;
  return main(args, {
    ...streams,
    stdin: new PassThrough(),
    pid: 1,
    onEndSignal,
    exit: () => undefined,
  });
}

function collector(isTTY = false): Writable & { isTTY: boolean; chunks: Buffer[] } {
  const chunks: Buffer[] = [];
  const write = (chunk: Buffer, _: unknown, done: () => void): void => {
    chunks.push(chunk);
    done();
  };
  return Object.assign(new Writable({ write }), { isTTY, chunks });
}

describe("backup and restore", () => {
  test("a partition whose first records are deleted keeps its offsets, and its groups continue", async (t) => {
    const { server, orders, at, run, json } = await setUp(t);
    await run("cluster", "delete-before", "2", "--topic", "orders");
    await commitOffsets(server.kafka, "kafka", { topic: "orders", committed: [3] });
    await orders.consumer("billing", { follow: false }).run(() => undefined);
    assert.match(
      await run("backup", at("backup")),
      /^the backup contains everything up to 20.*\ncopied .*\nto check it: /,
    );
    await orders.produce({ value: "5" });
    assert.equal(
      (await json("backup", at("backup")))["entries"],
      1,
      "a later run adds what is new",
    );
    assert.match(
      await run("archive", "verify", at("backup")),
      /^backup of the cluster .*\nrestorable: .*\nall objects are intact\n$/,
    );
    assert.match(
      await run("restore", at("backup"), "--data-dir", at("data")),
      /proglog agent --data-dir /,
    );

    await using restored = await startTestServer({ dataDir: at("data") });
    assert.deepEqual(await recordsOf(restored, "orders"), ["2:2", "3:3", "4:4", "5:5"]);
    assert.match(
      await run("group", "describe", "kafka", "-a", restored.address),
      /orders +0 +3 +6 +3/,
    );
    const handled: number[] = [];
    const billing = restored.client().topic("orders").consumer("billing", { follow: false });
    await billing.run(({ offset }) => void handled.push(offset));
    assert.deepEqual(handled, [5]);
  });

  test("a restore warns about offsets that are stored elsewhere", async (t) => {
    const { at, run } = await setUp(t);
    await run("backup", at("backup"));
    const restore = ["restore", at("backup"), "--data-dir"];
    assert.match((await runCli([...restore, at("text")])).stderr, /stores offsets elsewhere/);
    const { stderr } = await runCli([...restore, at("json"), "--json"]);
    assert.match(stderr, /^\{"warning":".*stores offsets elsewhere/m);
  });

  test("a tar file has all records of a zstd topic", async (t) => {
    const { server, at, run } = await setUp(t);
    const values = Array.from({ length: 200 }, (_, number) => `value ${number}`);
    const records = packed(
      values.map((value) => ({ value: Buffer.from(value) })),
      "zstd",
    );
    using kafka = await KafkaClient.open(server.kafka);
    const topicData = [{ name: "orders", partitionData: [{ index: 0, records }] }];
    await kafka.ask(PRODUCE, 7, { acks: -1, timeoutMs: 60_000, topicData });
    await run("backup", at("all.tar"));
    await run("restore", at("all.tar"), "--data-dir", at("data"));
    await using restored = await startTestServer({ dataDir: at("data") });
    assert.deepEqual(
      await recordsOf(restored, "orders"),
      [...ORDERS, ...values].map((value, offset) => `${offset}:${value}`),
    );
  });

  test("a time before its deletion brings a topic back, and a time outside is rejected", async (t) => {
    const { server, at, env, run, json, fails } = await setUp(t);
    const { time, index } = await json("backup", at("backup"));
    await until(() => Date.now() > Date.parse(String(time)), "the clock stands still");
    await run("topic", "delete", "orders");
    await run("backup", at("backup"));
    const restore = ["restore", at("backup"), "--data-dir", at("before")];
    await fails(
      1,
      /before the archive's first entry. The nearest restorable point is 20/,
      ...restore,
      "--to",
      "2001-01-01",
    );
    await fails(1, /after the archive's last entry/, ...restore, "--to", "2999-01-01");
    await fails(1, /after the archive's last entry/, ...restore, "--to-index", "9999");
    await fails(2, /Expected a time like/, ...restore, "--to", "yesterday");
    await fails(2, /cannot be used with/, ...restore, "--to-index", "1", "--take-over");
    await fails(1, /contains backups, but only/, ...restore, "--take-over");
    assert.equal((await json(...restore, "--to", String(time)))["index"], index);
    const input = await run(
      "log",
      "export",
      at("before"),
      "--topic",
      "orders",
      "--partition",
      "all",
    );
    assert.equal((await runCli(["log", "import", "-a", server.address], { env, input })).code, 0);
    assert.equal((await recordsOf(server, "orders")).length, ORDERS.length);
  });

  test("consumers of an earlier time skip the records that were erased after it", async (t) => {
    const { server, orders, at, run, json } = await setUp(t);
    await orders.produce({ value: null });
    for (const value of ["a", "b"]) await server.client().produce({ value });
    const { index } = await json("backup", at("backup"));
    await orders.produce({ value: "after the target" });
    await run("cluster", "erase", "1", "--topic", "orders");
    await run("cluster", "erase", "0");
    await run("backup", at("backup"));
    await run("cluster", "erase", "3", "5", "--topic", "orders");
    await run("cluster", "erase", "6", "--topic", "orders");
    await run("backup", at("backup"));
    await run("restore", at("backup"), "--data-dir", at("data"), "--to-index", String(index));

    await using restored = await startTestServer({ dataDir: at("data") });
    await restored.client().topic("orders").produce({ value: "at an offset that was erased" });
    const handled: string[] = [];
    for (const topic of ["orders", "default"]) {
      const consumer = restored.client().topic(topic).consumer(topic, { follow: false });
      await consumer.run(({ offset, value }) => void handled.push(`${offset}:${value?.length}`));
    }
    assert.deepEqual(handled, ["0:1", "2:1", "5:undefined", "6:28", "1:1"]);
  });

  test("a compacted topic comes back as it was before or after a round", async (t) => {
    const { server, at, env, run, json } = await setUp(t, { compactionInterval: 10 });
    const client = server.client();
    await run("topic", "create", "prices");
    for (const value of ["a1", "b1", "a2", "c1", "c2"]) {
      await client.topic("prices").produce({ key: value.charAt(0), value });
    }
    const { index: before } = await json("backup", at("backup"));
    await run("topic", "set", "prices", "--compact", "--set", "max.compaction.lag.ms=1");
    const isCompacted = async (): Promise<boolean> =>
      (await client.describeTopic("prices")).partitions[0]?.compaction?.waitingFrom === 5;
    await until(isCompacted, "no round ends");
    const { index: after } = await json("backup", at("backup"));
    await run("topic", "delete", "prices");
    await run("backup", at("backup"));
    for (const [name, index, records] of [
      ["before", before, ["0:a1", "1:b1", "2:a2", "3:c1", "4:c2"]],
      ["after", after, ["0:b1", "1:a2", "2:c2"]],
    ] as const) {
      await run("restore", at("backup"), "--data-dir", at(name), "--to-index", String(index));
      const input = await run("log", "export", at(name), "--topic", "prices", "--partition", "all");
      const imported = await runCli(["log", "import", "-a", server.address, "-t", name], {
        env,
        input,
      });
      assert.equal(imported.code, 0, imported.stderr);
      assert.deepEqual(await recordsOf(server, name), records);
    }
  });

  test("--retention deletes the records that only an earlier time needs", async (t) => {
    const now = Date.now.bind(Date);
    const past = t.mock.method(Date, "now", () => now() - 2 * DAY_MS);
    const { server, orders, at, run, json, fails } = await setUp(t);
    await run("topic", "create", "gone");
    await server
      .client()
      .topic("gone")
      .produce({ value: "expired ".repeat(10_000) });
    const { index } = await json("backup", at("backup"));
    await run("topic", "delete", "gone");
    await run("backup", at("backup"));
    past.mock.restore();
    await orders.produce({ value: "5" });
    const isKeptBy = async (retention: string): Promise<boolean> => {
      await run("backup", at("backup"), "--retention", retention);
      const packs = fs.readdirSync(at("backup/packs"));
      return packs.some((name) => fs.readFileSync(at(`backup/packs/${name}`)).includes("expired"));
    };
    assert.ok(await isKeptBy("unlimited"));
    const zero = await runCli(["backup", at("backup"), "--retention", "0", "-a", server.address]);
    assert.match(zero.stderr, /--retention: 0 means no limit/);
    assert.deepEqual([await isKeptBy("3d"), await isKeptBy("1d")], [true, false]);
    const restore = ["restore", at("backup"), "--data-dir", at("data")];
    await fails(1, /nearest restorable point/, ...restore, "--to-index", String(index));
    await run(...restore);
    assert.match(await run("log", "export", at("data"), "-t", "orders"), /^(.+\n){6}$/);
  });

  test(
    "what root restores gets the owner of the directory",
    skipUnless(isRoot(), "root"),
    async (t) => {
      const { at, run } = await setUp(t);
      await run("backup", at("backup"));
      fs.mkdirSync(at("data"));
      fs.chownSync(at("data"), 1234, 5678);
      await run("restore", at("backup"), "--data-dir", at("data"));
      const names = fs.readdirSync(at("data"), { recursive: true, encoding: "utf8" });
      assert.ok(names.includes(join("logs", "default")));
      for (const name of names) {
        const { uid, gid } = fs.lstatSync(at(`data/${name}`));
        assert.deepEqual([uid, gid], [1234, 5678], name);
      }
    },
  );

  test("a suggested command has the S3 options of this one", () => {
    const options = { archiveEndpoint: "https://{bucket}.example", archiveRegion: "eu" };
    assert.equal(
      locationWords("s3://bucket/a b", options),
      "'s3://bucket/a b' --archive-endpoint 'https://{bucket}.example' --archive-region eu",
    );
    assert.equal(locationWords("/backup", options), "/backup");
  });

  test("a damaged, cut or missing object fails, and no server starts from the directory", async (t) => {
    const { orders, at, run, json, fails } = await setUp(t);
    await run("backup", at("backup"));
    await orders.produce({ value: "in the second pack" });
    await run("backup", at("backup"));
    const name = fs.readdirSync(at("backup/packs")).sort().at(-1) ?? "";
    const path = at(`backup/packs/${name}`);
    const whole = fs.readFileSync(path);
    const restore = ["restore", at("backup"), "--data-dir", at("data")];
    for (const bytes of [Buffer.from(whole).fill("X", 70, 71), whole.subarray(0, -1), undefined]) {
      if (bytes === undefined) fs.rmSync(path);
      else fs.writeFileSync(path, bytes);
      await fails(1, new RegExp(name), "archive", "verify", at("backup"));
      await fails(1, new RegExp(name), ...restore);
    }
    await assert.rejects(
      startTestServer({ dataDir: at("data") }).then((server) => server.close()),
      /restore/,
    );
    fs.writeFileSync(path, whole);
    for (const head of fs.readdirSync(at("backup"))) {
      if (head.startsWith("head")) fs.rmSync(at(`backup/${head}`));
    }
    await fails(1, /--rebuild/, ...restore);
    await fails(1, /--rebuild/, "backup", at("backup"));
    assert.equal((await json("archive", "verify", "--rebuild", at("backup")))["rebuilt"], true);
    await run(...restore);
  });

  test("destinations that are used or missing are rejected, and stay as they are", async (t) => {
    const { server, at, run, fails } = await setUp(t);
    await run("backup", at("backup"));
    await using other = await startTestServer();
    await fails(78, /belongs to the cluster/, "backup", at("backup"), "--address", other.address);
    fs.mkdirSync(at("used"));
    fs.writeFileSync(at("used/notes.txt"), "mine");
    await fails(78, /not empty/, "restore", at("backup"), "--data-dir", at("used"));
    await fails(78, /neither an archive nor empty/, "backup", at("used"));
    assert.deepEqual(fs.readdirSync(at("used")), ["notes.txt"]);
    const running = await runCli(["restore", at("backup"), "--data-dir", server.agent.dataDir]);
    assert.notEqual(running.code, 0);
    await fails(78, /no archive/, "restore", at("none"), "--data-dir", at("data"));
    await fails(78, /does not exist/, "archive", "status", at("none.tar"));
    await fails(78, /standard input/, "restore", "-", "--data-dir", at("data"));
    await fails(
      1,
      /--retention requires a directory or S3/,
      "backup",
      at("a.tar"),
      "--retention",
      "1d",
    );
    await fails(2, /must include a unit/, "backup", at("backup"), "--retention", "30");
    await fails(1, /127\.0\.0\.1:1/, "backup", at("a.tar"), "--address", "127.0.0.1:1");
    assert.deepEqual(fs.readdirSync(at(".")).sort(), ["backup", "used"]);
  });

  test("a store that ignores conditions gets no backup", async (t) => {
    const { env } = await setUp(t);
    const s3 = await startMockS3(t);
    const empty = "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>";
    s3.replyWith(
      errorReply(503, "SlowDown"),
      reply(200, empty),
      reply(200, empty),
      reply(200, "", { etag: '"1"' }),
    );
    const { code, stderr } = await runCli(["backup", "s3://bucket/a"], {
      env: { ...env, ...s3.env },
    });
    assert.match(stderr, /SlowDown.*trying again\n.*ignores If-None-Match/);
    assert.equal(code, 78);
  });

  test("standard output gets only the tar file, and a reader that leaves is a failure", async (t) => {
    const { at, env, run, fails } = await setUp(t);
    const stdout = collector();
    const stderr = collector();
    assert.equal(await runWith(["backup", "-"], { stdout, stderr, env }), 0);
    assert.match(stderr.chunks.join(""), /^the backup contains everything/);
    const tar = Buffer.concat(stdout.chunks);
    fs.writeFileSync(at("a.tar"), tar);
    await run("archive", "verify", at("a.tar"));
    fs.writeFileSync(at("a.tar"), tar.subarray(0, -1024));
    await fails(1, /is truncated/, "restore", at("a.tar"), "--data-dir", at("data"));

    const gone = Object.assign(new Error("write EPIPE"), { code: "EPIPE" });
    const closed = new Writable({ write: (_chunk, _encoding, done) => done(gone) });
    assert.equal(await runWith(["backup", "-"], { stdout: closed, stderr, env }), 74);
    assert.equal(await runWith(["backup", "-"], { stdout: collector(true), stderr, env }), 1);
    assert.match(stderr.chunks.join(""), /closed early.*\n.*cannot write a tar file to a terminal/);
  });

  test("only a terminal gets a progress bar, which is removed at the end", async (t) => {
    const { at, env } = await setUp(t);
    for (const args of [
      ["backup", at("backup")],
      ["archive", "verify", at("backup")],
    ]) {
      const terminal = collector(true);
      const pipe = collector();
      for (const stderr of [terminal, pipe]) {
        await runWith(args, { stdout: collector(), stderr, env });
      }
      assert.match(terminal.chunks.join(""), /\[[#-]{20}\] +\d+ % /);
      assert.deepEqual([String(terminal.chunks.at(-1)), pipe.chunks], ["\r\u001b[K", []]);
    }
  });
});
