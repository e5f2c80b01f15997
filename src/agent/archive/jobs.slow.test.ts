import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { after, describe, test, type TestContext } from "node:test";
import { Program } from "../../../test/archive/log-program.ts";
import { ArchivedServers } from "../../../test/support/archived-server.ts";
import { until } from "../../../test/support/cluster.ts";
import { equalBytes, silentObserver } from "#base";
import type { Entry, JobRunner } from "#base";
import { ProducerTable } from "#cluster/replica";
import { logSource, openStore } from "#storage/archive";
import { DEFAULT_PARTITION, encodeFrames, Log, ReplayedState } from "#storage/log";
import { connect } from "../../clients/node/index.ts";
import { mergeInThread, rewriteInThread } from "../../storage/archive/packs/merge-job.ts";
import { mergePacks } from "../../storage/archive/packs/merge.ts";
import { inThreadFor } from "../../storage/archive/packs/pack.ts";
import type { NamedPack } from "../../storage/archive/packs/pack.ts";
import { rangeOf, type Row } from "../../storage/archive/packs/row.ts";
import { checkInThread, entriesAt, readSide } from "../../storage/archive/packs/stored.ts";
import { putObject } from "../../storage/archive/packs/upload-jobs.ts";
import { errorReply, type Reply, startMockS3 } from "../../storage/archive/testing/mock-s3.ts";
import { segmentPath } from "../../storage/log/segment/segment-files.ts";
import { ThreadPool } from "../threads/pool.ts";

const NAME = { epoch: 1, serial: 7 };

async function contentOf({ body }: NamedPack): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of body.chunks()) chunks.push(chunk);
  return Buffer.concat(chunks);
}

function areSame(a: readonly Entry[], b: readonly Entry[]): boolean {
  return equalBytes(encodeFrames(a).bytes, encodeFrames(b).bytes);
}

function flip(bytes: Buffer, at: number): Buffer {
  bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
  return bytes;
}

describe("the jobs of an archive", () => {
  const failures: string[] = [];
  const pool = new ThreadPool({
    observer: { ...silentObserver, log: (_, event) => failures.push(event) },
  });
  after(async () => {
    await pool.close();
    assert.deepEqual(failures, []);
  });

  /** A log of 4 MB on the real disk whose first segment has 3 MB, and a bucket. `ran` has the jobs that succeeded. */
  async function rig(t: TestContext) {
    const directory = mkdtempSync(join(tmpdir(), "proglog-jobs-"));
    const log = await Log.open({ directory, segmentBytesMax: 3e6, state: new ProducerTable() });
    t.after(() => log.close().then(() => rmSync(directory, { recursive: true })));
    const program = new Program();
    const follow = async (): Promise<void> => {
      for (const entry of program.entries.slice(log.lastIndex)) {
        log.append(entry);
        if (entry.index % 7 === 0) await log.sync();
      }
      await log.sync();
      log.setCommitIndex(log.lastIndex);
    };
    const topic = program.create("orders");
    program.newProducer();
    for (let at = 0; at < 120; at++) {
      program.append(at % 4 === 0 ? DEFAULT_PARTITION : topic, at % 3 === 0 ? 700 : 2);
    }
    await follow();

    const objects = new Map<string, Buffer>();
    const bucket: Reply = (response, request) => {
      const key = (request.url ?? "").replace("/bucket/", "");
      if (request.method === "GET") {
        const object = objects.get(key) ?? Buffer.alloc(0);
        const [from = 0, last = object.length - 1] =
          request.headers.range?.match(/\d+/g)?.map(Number) ?? [];
        const range = `bytes ${from}-${last}/${object.length}`;
        response.writeHead(206, { etag: "1", "content-range": range });
        response.end(object.subarray(from, last + 1));
        return;
      }
      if (request.headers.expect !== undefined) response.writeContinue();
      const store = (body: Buffer): void => {
        const md5 = createHash("md5").update(body).digest("base64");
        if (request.headers["content-md5"] === md5) objects.set(key, body);
        response.writeHead(objects.has(key) ? 200 : 400, { etag: "1" }).end();
      };
      buffer(request).then(store, () => undefined);
    };
    const s3 = await startMockS3(t);
    s3.replyWith(bucket);
    const ran: string[] = [];
    const jobs: JobRunner = {
      async run(job, input, options) {
        const output = await pool.run(job, input, options);
        ran.push(job.name);
        return output;
      },
    };
    const store = openStore("s3://bucket", { env: s3.env, jobs });
    const newSource = (limits = {}) =>
      logSource(log, {
        clusterId: () => "",
        barrier: () => Promise.resolve(),
        newState: () => new ProducerTable(),
        ...limits,
      });
    const inThread = inThreadFor(store, () => NAME);
    const pack = async (from: number, to: number, source = newSource()): Promise<NamedPack> =>
      (await source.pack(from, to, { inThread })).named(NAME);
    const file = segmentPath(directory, 1, "log");
    return {
      log,
      program,
      topic,
      follow,
      file,
      objects,
      s3,
      bucket,
      ran,
      store,
      inThread,
      newSource,
      pack,
    };
  }

  test("store the packs and the tail that the event loop would", async (t) => {
    const { log, objects, ran, store, inThread, newSource, pack } = await rig(t);
    const source = newSource();
    const replays = t.mock.method(log.entries.committed, "knownStateAt").mock;
    const packs = [await pack(1, 40, source), await pack(41, log.lastIndex, source)];
    assert.equal(replays.callCount(), 1);
    const tail = (await source.tail(30, log.lastIndex, undefined, inThread)).named(NAME);
    const expected = [
      await newSource().pack(1, 40),
      await newSource().pack(41, log.lastIndex),
      await newSource().tail(30, log.lastIndex),
    ];
    assert.ok((packs[1]?.row.after.index ?? Infinity) < log.lastIndex);
    for (const [at, built] of [...packs, tail].entries()) {
      const own = expected[at]?.named(NAME) ?? assert.fail();
      await putObject(store, built, undefined);
      assert.deepEqual(built.row, own.row);
      assert.ok(objects.get(own.key)?.equals(await contentOf(own)));
      assert.ok(objects.get(own.key)?.equals(await contentOf(built)));
    }
    assert.equal(ran.join().replaceAll("archive.", ""), "pack,pack,tail,put,put,put");
  });

  test("end an object at its size limit, and leave small ones to the event loop", async (t) => {
    const { log, objects, ran, store, newSource, pack } = await rig(t);
    await putObject(store, await pack(1, 6), undefined);
    assert.deepEqual(ran, []);
    const cut = await pack(1, log.lastIndex, newSource({ packBytesMax: 1 }));
    await putObject(store, cut, undefined);
    assert.deepEqual(ran, ["archive.pack", "archive.put"]);
    assert.ok(cut.row.sectionBytes.log < 2e6 && objects.get(cut.key)?.equals(await contentOf(cut)));
  });

  test("never copy erased records, which the files still have", async (t) => {
    const { program, topic, follow, pack, ran, file } = await rig(t);
    const value = `value ${topic.topicId}/0/1;`;
    assert.ok((await contentOf(await pack(1, 40))).includes(value));
    program.erase(topic, 1, 2);
    await follow();
    assert.ok(!(await contentOf(await pack(1, 40))).includes(value));
    assert.ok(readFileSync(file).includes(value));
    assert.deepEqual(ran, ["archive.pack"]);
  });

  test("store no damaged entry; a tail keeps its bytes, and the log reports the damage", async (t) => {
    const { objects, store, inThread, newSource, pack, file } = await rig(t);
    const built = await pack(1, 40);
    const tail = (await newSource().tail(4, 40, undefined, inThread)).named(NAME);
    const expected = await contentOf(tail);
    writeFileSync(file, flip(readFileSync(file), 500_000));
    await assert.rejects(putObject(store, built, undefined), { code: "DATA_LOSS" });
    await assert.rejects(pack(1, 40), { code: "DATA_LOSS" });
    await putObject(store, tail, undefined);
    assert.deepEqual([...objects.keys()], [tail.key]);
    assert.ok(objects.get(tail.key)?.equals(expected));
  });

  test("upload no other frames than those that the row was built from", async (t) => {
    const { ran, store, pack } = await rig(t);
    const built = await pack(1, 40);
    const inFiles = built.inFiles ?? assert.fail();
    await putObject(store, { ...built, inFiles: { ...inFiles, checksum: 0 } }, undefined);
    assert.deepEqual(ran, ["archive.pack"]);
  });

  test("leave every failed upload to the event loop, which reports its own failure", async (t) => {
    const { objects, s3, bucket, store, pack } = await rig(t);
    const built = await pack(1, 40);
    s3.replyWith(errorReply(503, "SlowDown"));
    await assert.rejects(putObject(store, built, undefined), { code: "UNAVAILABLE" });
    // As if only the event loop had the application's proxy.
    const unreachable: Reply = (response) => response.destroy();
    for (const failure of [unreachable, errorReply(400, "ExpiredToken")]) {
      objects.clear();
      s3.requests.length = 0;
      s3.replyWith(failure, bucket);
      await putObject(store, built, undefined);
      assert.deepEqual([objects.has(built.key), s3.requests.length], [true, 2]);
    }
  });

  test("pass only intact entries, continue a cut download, and notice every flipped bit", async (t) => {
    const { program, objects, s3, bucket, store, pack } = await rig(t);
    const built = await pack(1, 40);
    const { key, row } = built;
    const object = await contentOf(built);
    objects.set(key, object);
    const { from, to } = rangeOf(row, "log");
    const found: Entry[] = [];
    const read = async (): Promise<void> => {
      const all = { from: 0, to: to - from };
      found.length = 0;
      for await (const step of entriesAt({ store }, row, all, { fromIndex: 2, toIndex: 40 })) {
        found.push(...step);
      }
      assert.ok(areSame(found, program.entries.slice(1, 40)));
    };
    await read();
    assert.equal(s3.requests.length, 1);
    const cut: Reply = (response) => {
      response.writeHead(206, {
        etag: "1",
        "content-range": `bytes ${from}-${to}/${object.length}`,
      });
      response.end(object.subarray(from, from + 500_000));
    };
    s3.replyWith(cut, bucket);
    await read();
    assert.ok(Number(/\d+/.exec(s3.requests[2]?.headers.range ?? "")) > 300_000);
    assert.equal(await checkInThread({ store }, row, 1e12), "intact");

    objects.set(key, flip(Buffer.from(object), to + 5));
    assert.equal(await checkInThread({ store }, row, Infinity), undefined);
    objects.set(key, flip(Buffer.from(object), from + 500_000));
    await assert.rejects(read(), { code: "DATA_LOSS", message: /invalid checksum/ });
    assert.ok(areSame(found, program.entries.slice(1, 1 + found.length)));
  });

  test("rewrite a pack with the same entries, and leave a damaged one to the event loop", async (t) => {
    const { objects, ran, store, pack } = await rig(t);
    const original = await pack(1, 60);
    const object = await contentOf(original);
    objects.set(original.key, object);
    ran.length = 0;
    const access = { store, spoolDirectories: [tmpdir()] };
    const built = (await rewriteInThread(access, original.row, 1e12)) ?? assert.fail();
    const named = built.named({ ...NAME, serial: 99 });
    await putObject(store, named, undefined);
    await built.release?.();
    assert.deepEqual(ran, ["archive.rewrite", "archive.put-merged"]);
    assert.deepEqual(named.row.sha256, original.row.sha256);
    assert.equal(await checkInThread({ store }, named.row, Infinity), "intact");
    flip(object, 500_000);
    assert.equal(await rewriteInThread(access, original.row, 1e12), undefined);
  });

  test("merge packs as the event loop would, and keep the result if its upload fails", async (t) => {
    const { program, topic, follow, objects, s3, bucket, ran, store, pack } = await rig(t);
    const packs = [await pack(1, 30), await pack(31, 60), await pack(61, 62)];
    for (const each of packs) objects.set(each.key, await contentOf(each));
    const [a, b, c] = packs.map(({ row }) => row) as [Row, Row, Row];
    const inputs = [
      { row: a, next: b, mayHaveLive: true },
      { row: b, next: c, mayHaveLive: true },
    ];
    program.removeBefore(topic, 1_000);
    await follow();
    const state = new ReplayedState(await readSide({ store }, a));
    for (const entry of program.entries) state.apply(entry);
    const own = await mergePacks({ store }, inputs, state);
    ran.length = 0;
    const built = await mergeInThread({ store, spoolDirectories: [tmpdir()] }, inputs, state, 1e12);
    assert.ok(own !== "too-large" && typeof built === "object");
    assert.deepEqual(
      [built.pack.facts, built.states.map(({ state }) => [...state])],
      [own.pack.facts, own.states.map(({ state }) => [...state])],
    );
    const named = built.pack.named(NAME);
    const expected = await contentOf(own.pack.named(NAME));
    s3.replyWith(errorReply(503, "SlowDown"), errorReply(503, "SlowDown"), bucket);
    await assert.rejects(putObject(store, named, undefined), { code: "UNAVAILABLE" });
    await putObject(store, named, undefined);
    assert.ok(objects.get(named.key)?.equals(expected));
    assert.deepEqual(
      [...new Set(ran)],
      ["archive.merge", "archive.read-merged", "archive.put-merged"],
    );
    objects.delete(named.key);
    s3.replyWith(errorReply(503, "SlowDown"), bucket);
    await putObject(store, named, undefined);
    assert.ok(objects.get(named.key)?.equals(expected), "the event loop uploads the same bytes");
    await built.pack.release?.();
  });

  test("merge only packs that follow every erasure", async (t) => {
    const { program, topic, follow, objects, store, pack } = await rig(t);
    program.erase(topic, 1, 2);
    const erasureIndex = program.entries.length;
    for (let at = 0; at < 3; at++) program.append(topic);
    await follow();
    const merge = async (from: number): Promise<unknown> => {
      const to = erasureIndex + 1;
      const packs = [await pack(from, to), await pack(to + 1, to + 1)];
      for (const each of packs) objects.set(each.key, await contentOf(each));
      const [row, next] = packs.map((each) => each.row) as [Row, Row];
      const state = new ReplayedState(await readSide({ store }, row));
      for (const entry of program.entries.slice(from - 1)) state.apply(entry);
      const inputs = [{ row, next, mayHaveLive: true }];
      const built = await mergeInThread({ store }, inputs, state, 1e12);
      if (typeof built === "object") await built.pack.release?.();
      return typeof built;
    };
    assert.equal(await merge(erasureIndex - 1), "undefined");
    assert.equal(await merge(erasureIndex), "object");
  });

  test("archive, verify and replay the records of a server", async (t) => {
    const { mock } = t.mock.method(ThreadPool.prototype, "run");
    const servers = new ArchivedServers(t);
    const tiering = { segmentBytes: 2 ** 20, localBytes: 8 * 2 ** 20, archiveInterval: 3_600_000 };
    const agent = await servers.start("a", tiering);
    await using client = connect(agent.rpcAddress);
    const valueOf = (offset: number): Buffer => Buffer.alloc(200_000, offset);
    for (let at = 0; at < 60; at++) await client.produce({ value: valueOf(at) });
    await until(() => agent.replica.log.tiering.status.coldSegments >= 2);
    let count = 0;
    for await (const { value } of client.records()) {
      assert.ok(value && valueOf(count++).equals(value));
    }
    assert.equal(count, 60);
    const names = new Set(mock.calls.map(({ arguments: [job] }) => job.name));
    for (const name of ["pack", "put", "check", "frames"]) {
      assert.ok(names.has(`archive.${name}`), name);
    }
  });
});
