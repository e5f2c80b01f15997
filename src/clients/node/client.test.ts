import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { inspect } from "node:util";
import { decodeConsumeRequest } from "#api/codecs";
import { type ErrorCode, ProglogError, type RecordInput } from "#base";
import { type Client, connect, type ConnectOptions, type RecordsOptions } from "./index.ts";
import * as baseLimits from "../../base/limits.ts";
import { FakeLogServer } from "./testing/fake-log-server.ts";
import { untilTurn } from "../../../test/support/until.ts";

const FAST = { attemptsMax: 3, delayMsMin: 1, delayMsMax: 5 };
const bytes = (text: string): Buffer => Buffer.from(text);
const text = (value: Uint8Array | null): string => Buffer.from(value ?? []).toString();

async function withServer(
  run: (server: FakeLogServer, client: Client) => Promise<void>,
  options: ConnectOptions = {},
): Promise<void> {
  await using server = await FakeLogServer.start();
  await using client = connect(server.address, { retry: FAST, ...options });
  await run(server, client);
}

function refused(code: ErrorCode, retryable?: boolean): (error: unknown) => boolean {
  return (error) => {
    assert.ok(error instanceof ProglogError, String(error));
    assert.equal(error.code, code, error.message);
    if (retryable !== undefined) assert.equal(error.retryable, retryable);
    return true;
  };
}

test("a produced record is read with all its fields", () =>
  withServer(async (_, client) => {
    const record = {
      value: bytes("value"),
      key: bytes("key"),
      headers: [{ key: "hé", value: bytes("1") }],
      timestampMs: 12_345,
    };
    const answer = await client.produce(record);
    assert.deepEqual(answer, { offset: 0, term: 7, timestampMs: 12_345, duplicate: false });
    const read = await client.read(0);
    assert.deepEqual([read.offset, read.term, read.timestampMs], [0, 7, 12_345]);
    assert.deepEqual([text(read.value), text(read.key)], ["value", "key"]);
    assert.deepEqual(
      read.headers.map(({ key, value }) => [key, text(value)]),
      [["hé", "1"]],
    );
    const { lowest, next } = await client.offsets();
    assert.deepEqual([lowest, next], [0, 1]);
    assert.equal((await client.offsets({ timestampMs: 12_345 })).atTimestamp, 0);
    assert.equal((await client.offsets({ timestampMs: 12_346 })).atTimestamp, undefined);
    assert.equal((await client.servers()).clusterId, "c");
  }));

test("errors have a code, details, and say whether to retry", () =>
  withServer(async (server, client) => {
    server.add("0", "1");
    await assert.rejects(client.read(5), (error: ProglogError) => {
      assert.deepEqual({ ...error.details }, { offset: "5", lowest: "0", highest: "1", next: "2" });
      return refused("OFFSET_OUT_OF_RANGE", false)(error);
    });
    const elsewhere = client.produce({ value: null }, { expectedOffset: 7 });
    await assert.rejects(elsewhere, refused("OFFSET_MISMATCH", false));
    await client.produce({ value: null }, { expectedOffset: 2 });
    const large = { value: Buffer.alloc(baseLimits.recordBytesMax + 1) };
    await assert.rejects(client.produce(large), refused("RECORD_TOO_LARGE", false));
    assert.equal(server.calls.get("Produce"), 2, "the size is checked before anything is sent");
  }));

test("errors of reads are printed without a sentence about appends", () =>
  withServer(async (_, client) => {
    const closed = connect("127.0.0.1:1");
    await closed.close();
    const reads = [
      () => client.read(9),
      () => client.read(-1),
      () => client.read(0, { signal: AbortSignal.abort() }),
      () => client.records({ from: 9 }).next(),
      () => client.batches({ from: 9 }).next(),
      () => closed.read(0),
      () => closed.servers(),
      () => closed.offsets(),
      () => closed.records().next(),
    ];
    for (const read of reads) {
      await assert.rejects(read(), (error: ProglogError) => {
        assert.doesNotMatch(inspect(error, { depth: 9 }), /append/i, String(read));
        assert.equal(
          typeof error.notAppended,
          "boolean",
          "programs may read the field all the same",
        );
        return true;
      });
    }
    await assert.rejects(closed.produce({ value: "x" }), (error) =>
      inspect(error).includes("notAppended: true"),
    );
  }));

test("invalid arguments are rejected before anything is sent, and named", () =>
  withServer(async (server, client) => {
    const value = bytes("x");
    const told = (error: unknown): boolean => {
      assert.equal((error as ProglogError).notAppended, true, String(error));
      return refused("INVALID_ARGUMENT", false)(error);
    };
    for (const bad of [[1], new Uint16Array(1), new ArrayBuffer(1), undefined, 1]) {
      const field = bad as unknown as Uint8Array;
      await assert.rejects(client.produce({ value: field }), told);
      await assert.rejects(client.produce({ value, headers: [{ key: "", value: field }] }), told);
      if (bad === undefined) continue;
      await assert.rejects(client.produce({ value, key: field }), told);
    }
    await using producer = client.producer();
    for (const [bad, words] of [
      [undefined, /a record must be an object like { value }, not undefined/],
      [null, /not null/],
      ["a text", /not a string/],
      [[{ value }], /not an array/],
      [{ value, headers: new Map() }, /headers must be an array of { key, value }/],
      [{ value, headers: null }, /headers must be an array/],
      [{ value, headers: [null] }, /headers must be an array/],
      [{ value, headers: [{ value }] }, /with string keys/],
    ] as const) {
      const record = bad as unknown as RecordInput;
      for (const produce of [client.produce(record), producer.send(record)]) {
        await assert.rejects(produce, (error) => told(error) && words.test(String(error)));
      }
    }
    for (const offset of [-1, 1.5, NaN, 2 ** 53]) {
      await assert.rejects(client.produce({ value }, { expectedOffset: offset }), told);
      await assert.rejects(client.read(offset), refused("INVALID_ARGUMENT"));
      await assert.rejects(client.read(0, { minOffset: offset }), refused("INVALID_ARGUMENT"));
      for (const follow of [false, true]) {
        const records = client.records({ from: offset, follow });
        await assert.rejects(records.next(), refused("INVALID_ARGUMENT"));
      }
    }
    await assert.rejects(
      client.read("0" as unknown as number),
      /non-negative integer, not the string "0"/,
    );
    assert.throws(
      () => connect(undefined as unknown as string),
      (error) => refused("INVALID_ARGUMENT")(error) && /variable is set/.test(String(error)),
    );
    for (const options of [{ limit: -1 }, { limit: NaN }, { from: new Date("x") }]) {
      await assert.rejects(client.records(options).next(), refused("INVALID_ARGUMENT"));
    }
    const word = { from: "begin" as "start" };
    await assert.rejects(
      client.records(word).next(),
      /"from" must be "start", "end", an offset or a Date/,
    );
    const large = { value: Buffer.alloc(baseLimits.recordBytesMax + 1) };
    for (const produce of [client.produce(large), producer.send(large)]) {
      await assert.rejects(produce, { code: "RECORD_TOO_LARGE", notAppended: true });
    }
    const abort = AbortSignal.abort();
    for (const sent of [
      client.produce({ value }, { signal: abort }),
      producer.send({ value }, { signal: abort }),
    ]) {
      await assert.rejects(sent, { code: "CANCELLED", notAppended: true });
    }
    assert.equal(server.calls.size, 0);
    await producer.close();
    await assert.rejects(producer.send({ value }), { code: "CLOSED", notAppended: true });
    await client.close();
    await assert.rejects(client.produce({ value }), { code: "CLOSED", notAppended: true });
  }));

test("reads are retried, and appends only if nothing was appended", () =>
  withServer(async (server, client) => {
    server.add("0");
    const failing = (times: number, notAppended: boolean): void => {
      server.calls.clear();
      server.onCall = () => {
        if (times-- > 0) throw new ProglogError("UNAVAILABLE", "not now", { notAppended });
      };
    };
    failing(2, false);
    assert.equal(text((await client.read(0)).value), "0");
    failing(3, false);
    await assert.rejects(client.read(0), refused("UNAVAILABLE", true));
    assert.equal(server.calls.get("Consume"), 3, "the number of attempts is limited");
    failing(2, true);
    assert.equal((await client.produce({ value: null })).offset, 1);
    failing(1, false);
    await assert.rejects(client.produce({ value: null }), refused("UNAVAILABLE", true));
    assert.equal(server.calls.get("Produce"), 1);
  }));

test("a client reads its own writes on every server", () =>
  withServer(async (server, client) => {
    const asked: unknown[] = [];
    server.onCall = (name, request) => {
      if (name === "Consume") asked.push(decodeConsumeRequest(request));
    };
    const stale = { consistency: "stale" } as const;
    server.add("0", "1");
    await client.read(0, stale);
    await client.produce({ value: bytes("2") });
    await client.read(0, stale);
    await using producer = client.producer();
    await (
      await producer.send({ value: bytes("3") })
    ).ack;
    await client.read(0);
    await client.read(0, { ...stale, minOffset: 1 });
    assert.deepEqual(
      asked.map((request) => {
        const { minOffset, linearizable } = request as ReturnType<typeof decodeConsumeRequest>;
        return [minOffset, linearizable];
      }),
      [
        [undefined, false],
        [2, false],
        [3, true],
        [1, false],
      ],
    );
  }));

test("the end of the log includes records that the asked server lacks", () =>
  withServer(async (server, client) => {
    // Each batch gets the timestamp 1000 plus its offset.
    for (const value of ["0", "1", "2"]) server.add(value);
    const read = async (options: RecordsOptions): Promise<string> => {
      let all = "";
      for await (const { value } of client.records(options)) all += text(value);
      return all;
    };
    // As a follower that does not have the last records yet.
    server.nextTold = 1;
    const stale = { consistency: "stale" } as const;
    assert.equal((await client.offsets(stale)).next, 1);
    assert.equal((await client.offsets()).next, 3);
    const late = { timestampMs: Date.now() + 60_000 };
    assert.equal((await client.offsets({ ...late, ...stale })).atTimestamp, undefined);
    assert.equal(await read(stale), "0");
    assert.equal(await read({ ...stale, minOffset: 1 }), "01");
    assert.equal(await read({ ...stale, from: 2 }), "2", "appended by another client");
    assert.equal(await read({}), "012");
    assert.equal(await read({ from: 3 }), "", "the end");
    const since = new Date(1001);
    assert.equal(await read({ from: since }), "12");
    await client.produce({ value: bytes("3") });
    assert.equal(
      await read({ ...stale, from: since }),
      "123",
      "records of this client are included",
    );
    assert.equal(await read({ from: "end" }), "");
    await assert.rejects(read({ from: 5 }), (error: ProglogError) => {
      assert.deepEqual({ ...error.details }, { offset: "5", lowest: "0", highest: "3", next: "4" });
      return refused("OFFSET_OUT_OF_RANGE", false)(error);
    });
  }));

test("a call ends when its signal is aborted or its time limit passes", () =>
  withServer(
    async (server, client) => {
      server.add("0");
      const abort = new AbortController();
      server.onCall = () => {
        abort.abort();
        throw new ProglogError("UNAVAILABLE", "not now");
      };
      await assert.rejects(client.read(0, { signal: abort.signal }), refused("CANCELLED", false));
      await assert.rejects(client.read(0, { signal: abort.signal }), refused("CANCELLED"));
      assert.equal(server.calls.get("Consume"), 1);
      const late = AbortSignal.timeout(1);
      await new Promise((resolve) => late.addEventListener("abort", resolve));
      await assert.rejects(client.read(0, { signal: late }), refused("DEADLINE_EXCEEDED"));
    },
    { retry: { attemptsMax: 9, delayMsMin: 60_000, delayMsMax: 60_000 } },
  ));

test("any number of calls share a signal, and no listener remains", () =>
  withServer(async (server, client) => {
    const { signal } = new AbortController();
    const most: number[] = [];
    const listeners = (): number => getEventListeners(signal, "abort").length;
    let refusals = 20;
    server.onCall = (name) => {
      most.push(listeners());
      if (name !== "Produce" || refusals-- <= 0) return;
      throw new ProglogError("NOT_LEADER", "not now", { notAppended: true });
    };
    const calls = Array.from({ length: 20 }, () => client.produce({ value: null }, { signal }));
    // The signal also ends a call between two attempts.
    await untilTurn(() => most.push(listeners()) > 0 && refusals <= 0);
    await Promise.all(calls);
    assert.equal(Math.max(...most), 1, "Node warns of more than ten listeners");
    assert.equal(listeners(), 0);
  }));

test("at most a thousand appends run at once, and reads do not wait for them", () =>
  withServer(async (server, client) => {
    server.add("0");
    server.holds = true;
    const abort = new AbortController();
    const held = Promise.allSettled(
      Array.from({ length: 1_010 }, () =>
        client.produce({ value: null }, { signal: abort.signal }),
      ),
    );
    await untilTurn(() => server.calls.get("Produce") === 1_000);
    assert.equal((await client.read(0)).offset, 0);
    assert.equal(server.calls.get("Produce"), 1_000);
    abort.abort();
    const errors = (await held).map((one) => (one as PromiseRejectedResult).reason as ProglogError);
    assert.ok(errors.every(({ code }) => code === "CANCELLED"));
    assert.equal(errors.filter(({ notAppended }) => notAppended).length, 10);
  }));

test("a call to an unresponsive server ends after its time limit", async () => {
  await using server = await FakeLogServer.start();
  server.kill();
  await server.restart();
  await using client = connect(server.address, { timeoutMs: 0, retry: FAST });
  await assert.rejects(client.read(0), refused("DEADLINE_EXCEEDED", true));
});

test("a call to a server that is not running fails with UNAVAILABLE", async () => {
  const server = await FakeLogServer.start();
  server.kill();
  await using client = connect(server.address, { retry: FAST });
  await assert.rejects(client.read(0), refused("UNAVAILABLE", true));
});

test("closing a client leaves no open connection", async () => {
  const sockets = (): number =>
    process.getActiveResourcesInfo().filter((name) => name.startsWith("TCP")).length;
  const before = sockets();
  const server = await FakeLogServer.start();
  const client = connect(server.address, { retry: FAST });
  server.add("0");
  const producer = client.producer();
  await (
    await producer.send({ value: null })
  ).ack;
  const following = client.records({ from: "start", follow: true });
  await following.next();
  const pending = (async () => {
    for await (const record of following) if (record.offset > 1) return record;
    return undefined;
  })();
  assert.equal(server.open, 2);
  await producer.close();
  await client.close();
  await assert.rejects(pending, refused("CLOSED", false));
  await assert.rejects(client.read(0), refused("CLOSED", false));
  await assert.rejects(client.records().next(), refused("CLOSED"));
  await client.close();
  await untilTurn(() => server.open === 0);
  server.kill();
  await untilTurn(() => sockets() <= before);
});

test("the example in the documentation of client/index.ts runs", () =>
  withServer(async (server) => {
    const chapter = await readFile(new URL("./index.ts", import.meta.url), "utf8");
    const [, example] = /```ts\n([^]*?)```/.exec(chapter) ?? [];
    assert.ok(example !== undefined);
    const program = example
      .replaceAll(/^ \* ?/gm, "")
      .replace('"proglog"', JSON.stringify(new URL("./index.ts", import.meta.url).href))
      .replace("127.0.0.1:8400", server.address)
      .replace("console.log(", "globalThis.printed.push(");
    const directory = await mkdtemp(join(tmpdir(), "proglog-example-"));
    const printed: unknown[] = [];
    Object.assign(globalThis, { printed });
    try {
      const file = join(directory, "example.mts");
      await writeFile(file, program);
      await import(pathToFileURL(file).href);
    } finally {
      Reflect.deleteProperty(globalThis, "printed");
      await rm(directory, { recursive: true });
    }
    assert.deepEqual(printed, [0, "Let's Go #1", 1, "Let's Go #2"]);
  }));
