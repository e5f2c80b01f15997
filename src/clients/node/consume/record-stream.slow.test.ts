import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { gzipSync } from "node:zlib";
import { asLz4, asSnappy, compressed } from "../../../../test/support/compressed.ts";
import { withoutRecords } from "../../../../test/support/removed-records.ts";
import { decodeConsumeRequest } from "#api/codecs";
import {
  BATCH_ATTRIBUTES,
  BATCH_CODEC,
  BATCH_OVERHEAD_BYTES,
  crc32c,
  encodeBatch,
  type ErrorCode,
  ProglogError,
  replaceRecords,
} from "#base";
import { type Client, connect, type RecordsOptions, type RecordStream } from "../index.ts";
import { FakeLogServer } from "../testing/fake-log-server.ts";
import { useSteadyTime } from "../testing/steady-time.ts";

const FAST = { attemptsMax: 3, delayMsMin: 1, delayMsMax: 5 };
const text = (value: Uint8Array | null): string => Buffer.from(value ?? []).toString();

async function withServer(
  run: (server: FakeLogServer, client: Client) => Promise<void>,
): Promise<void> {
  await using server = await FakeLogServer.start();
  await using client = connect(server.address, { retry: FAST });
  await run(server, client);
}

function refused(code: ErrorCode): (error: unknown) => boolean {
  return (error) => {
    assert.ok(error instanceof ProglogError, String(error));
    assert.equal(error.code, code, error.message);
    return true;
  };
}

/** The values of the records. Checks that their offsets match. */
async function read(client: Client, options: RecordsOptions): Promise<string[]> {
  const values: string[] = [];
  let next: number | undefined;
  for await (const record of client.records(options)) {
    assert.equal(record.offset, next ?? record.offset);
    next = record.offset + 1;
    values.push(text(record.value));
  }
  return values;
}

test("records can begin at any position, and end at the end of the log or after a limit", () =>
  withServer(async (server, client) => {
    assert.deepEqual(await read(client, {}), []);
    server.add("0", "1", "2");
    server.add("3");
    server.add("4", "5");
    const ranges: [RecordsOptions, string[]][] = [
      [{}, ["0", "1", "2", "3", "4", "5"]],
      [{ from: "end" }, []],
      [{ from: 4 }, ["4", "5"]],
      [{ from: 6 }, []],
      [{ from: 1, limit: 3 }, ["1", "2", "3"]],
      [{ from: 1, limit: 0 }, []],
      [{ from: 1, limit: 1 }, ["1"]],
      [{ from: 1, limit: 3, follow: true }, ["1", "2", "3"]],
      [{ from: "start", limit: 4, follow: true }, ["0", "1", "2", "3"]],
      // The timestamp of a batch is its offset plus 1,000 ms.
      [{ from: new Date(1002) }, ["3", "4", "5"]],
      [{ from: new Date(5000) }, []],
    ];
    for (const [options, values] of ranges) {
      assert.deepEqual(await read(client, options), values, JSON.stringify(options));
    }
    await assert.rejects(read(client, { from: 7 }), refused("OFFSET_OUT_OF_RANGE"));
    await assert.rejects(read(client, { from: 7, follow: true }), refused("OFFSET_OUT_OF_RANGE"));
  }));

test("follow returns new records, and ends after the limit", () =>
  withServer(async (server, client) => {
    server.add("0");
    const seen: string[] = [];
    for await (const { value, term, timestampMs } of client.records({ follow: true })) {
      assert.deepEqual([term, timestampMs], [7, 1000 + seen.length]);
      seen.push(text(value));
      if (seen.length === 4) break;
      server.add(String(seen.length));
    }
    assert.deepEqual(seen, ["0", "1", "2", "3"]);
    while (server.open > 0) await new Promise((resolve) => setImmediate(resolve));
  }));

test("after a broken stream, reading continues with the next record", () =>
  withServer(async (server, client) => {
    const values = Array.from({ length: 60 }, (_, i) => String(i));
    for (let at = 0; at < 60; at += 3) server.add(...values.slice(at, at + 3));
    let messages = 0;
    server.onMessage = () => {
      messages += 1;
      if (messages % 4 === 0) throw new ProglogError("UNAVAILABLE", "gone");
    };
    assert.deepEqual(await read(client, { from: 1 }), values.slice(1));
    assert.ok((server.calls.get("ConsumeBatches") ?? 0) > 4);
    server.onMessage = () => {
      throw new ProglogError("UNAVAILABLE", "always gone");
    };
    server.calls.clear();
    await assert.rejects(read(client, {}), refused("UNAVAILABLE"));
    assert.equal(server.calls.get("ConsumeBatches"), FAST.attemptsMax);
  }));

test("offsets without a record are passed over, also after a broken stream", () =>
  withServer(async (server, client) => {
    const removed = new Set([0, 4, 6, 7, 8, 11, 15, 16, 17]);
    for (let at = 0; at < 18; at += 3) server.add(...[0, 1, 2].map((i) => String(at + i)));
    const whole = [...server.batches];
    const remove = (): void => {
      const left = whole.map((batch) => withoutRecords(batch, (offset) => removed.has(offset)));
      server.batches.splice(0, whole.length, ...left);
    };
    const offsetsIn = async (options: RecordsOptions): Promise<number[]> => {
      const offsets: number[] = [];
      for await (const { offset, value } of client.records(options)) {
        assert.equal(text(value), String(offset));
        offsets.push(offset);
      }
      return offsets;
    };
    remove();
    const left = whole
      .flatMap((_, i) => [3 * i, 3 * i + 1, 3 * i + 2])
      .filter((i) => !removed.has(i));
    assert.deepEqual(await offsetsIn({}), left);
    assert.deepEqual(await offsetsIn({ from: 6 }), [9, 10, 12, 13, 14]);
    assert.deepEqual(await offsetsIn({ from: 15 }), []);

    // The records of a batch that was already read are removed while the stream is interrupted.
    let messages = 0;
    server.onMessage = () => {
      messages += 1;
      if (messages % 3 !== 0) return;
      for (const offset of [3, 5, 9, 10]) removed.add(offset);
      remove();
      throw new ProglogError("UNAVAILABLE", "gone");
    };
    assert.deepEqual(await offsetsIn({}), [1, 2, 3, 5, 12, 13, 14]);
    assert.ok(messages > 3);
  }));

test("a stream continues after a batch whose records were erased while it was interrupted", () =>
  withServer(async (server, client) => {
    server.add("a", "b");
    server.add("c");
    let messages = 0;
    server.onMessage = () => {
      messages += 1;
      if (messages !== 2) return;
      const [first] = server.batches as [Uint8Array];
      const records = [{ value: null }, { value: Buffer.from("b") }];
      const content = encodeBatch(records, { nowMs: 1 }).subarray(BATCH_OVERHEAD_BYTES);
      server.batches[0] = replaceRecords(first, content, BATCH_ATTRIBUTES.erased);
      throw new ProglogError("UNAVAILABLE", "gone");
    };
    assert.deepEqual(await read(client, {}), ["a", "b", "c"]);
    assert.ok(messages > 2);
  }));

test("if a server does not receive new records, reading continues on another server", async (t) => {
  useSteadyTime(t);
  await using server = await FakeLogServer.start();
  await using client = connect(server.address, { retry: FAST, timeoutMs: 500 });
  server.add("a", "b");
  server.nextTold = 3;
  server.onCall = (name) => {
    if (name === "ConsumeBatches" && server.calls.get(name) === 2) server.add("c");
  };
  assert.deepEqual(await read(client, {}), ["a", "b", "c"]);
  server.nextTold = 4;
  await assert.rejects(read(client, {}), refused("UNAVAILABLE"));
});

test("an infinite time limit is accepted", async () => {
  await using server = await FakeLogServer.start();
  await using client = connect(server.address, { retry: FAST, timeoutMs: Infinity });
  server.add("a", "b");
  server.nextTold = 3;
  // Long enough for a timer that overflowed to fire.
  server.onWait = async () => {
    await new Promise((resolve) => setTimeout(resolve, 50));
    server.add("c");
  };
  assert.deepEqual(await read(client, {}), ["a", "b", "c"]);
});

test("reading to the end fails after the time limit if there is no leader", async (t) => {
  useSteadyTime(t);
  await using server = await FakeLogServer.start();
  await using client = connect(server.address, { retry: FAST, timeoutMs: 500 });
  server.add("a");
  server.nextTold = 2;
  server.onWait = () => Promise.reject(new ProglogError("NOT_LEADER", "there is no leader"));
  await assert.rejects(read(client, {}), refused("NOT_LEADER"));
});

test("follow continues after a server is killed and restarted", () =>
  withServer(async (server, client) => {
    server.add("0");
    const stream = client.records({ follow: true });
    const first = await stream.next();
    assert.equal(first.value?.offset, 0);
    const second = stream.next();
    server.kill();
    await server.restart();
    server.add("1");
    assert.equal((await second).value?.offset, 1);
    await stream.return();
  }));

test("follow on a quiet log survives any number of restarts if there is time between them", async () => {
  await using server = await FakeLogServer.start();
  await using client = connect(server.address, { retry: FAST, timeoutMs: 20 });
  const restarts = 2 * FAST.attemptsMax;
  server.onWait = async () => {
    if (server.calls.get("ConsumeBatches") === restarts) server.add("at last");
    await new Promise((resolve) => setTimeout(resolve, 30));
    throw new ProglogError("UNAVAILABLE", "it starts again");
  };
  assert.deepEqual(await read(client, { from: 0, limit: 1, follow: true }), ["at last"]);
});

test("a log that was restored from an older copy ends the stream with DATA_LOSS", () =>
  withServer(async (server, client) => {
    server.add("0");
    server.add("1");
    const stream = client.records({ follow: true });
    await stream.next();
    await stream.next();
    const next = stream.next();
    server.kill();
    server.batches.splice(1);
    server.next = 1;
    server.add("another", "and one that would be taken for the next");
    await server.restart();
    await assert.rejects(next, refused("DATA_LOSS"));
  }));

test("after a broken stream, only the same topic is read", () =>
  withServer(async (server, client) => {
    const asked: (number | undefined)[] = [];
    server.onCall = (name, request) => {
      if (name === "ConsumeBatches") asked.push(decodeConsumeRequest(request).topicEpoch);
    };
    server.topicEpoch = 7;
    server.add("0");
    const stream = client.topic("t").records({ from: 0, follow: true });
    await stream.next();
    const next = stream.next();
    server.kill();
    server.add("1");
    await server.restart();
    assert.equal((await next).value?.text(), "1");
    assert.deepEqual(asked, [undefined, 7]);
  }));

test("reading continues if retention has deleted all records that were read", () =>
  withServer(async (server, client) => {
    server.add("0", "1");
    const stream = client.records({ follow: true });
    await stream.next();
    await stream.next();
    const next = stream.next();
    server.kill();
    server.lowest = 2;
    await server.restart();
    server.add("2");
    assert.equal((await next).value?.offset, 2);
    await stream.return();
  }));

test("an error that cannot be retried ends the stream", () =>
  withServer(async (server, client) => {
    server.add("0");
    server.onMessage = () => {
      throw new ProglogError("DATA_LOSS", "a bad disk", { details: { offset: "0" } });
    };
    const stream = client.records();
    await assert.rejects(stream.next(), refused("DATA_LOSS"));
    assert.deepEqual(await stream.next(), { done: true, value: undefined });
  }));

test("an aborted signal ends the waiting, and received records are not returned any more", () =>
  withServer(async (server, client) => {
    server.add("0", "1");
    const abort = new AbortController();
    const waiting = client.records({ from: "end", follow: true, signal: abort.signal }).next();
    const buffered = client.records({ signal: abort.signal });
    await buffered.next();
    abort.abort();
    await assert.rejects(waiting, refused("CANCELLED"));
    await assert.rejects(buffered.next(), refused("CANCELLED"));
    await assert.rejects(client.records({ signal: abort.signal }).next(), refused("CANCELLED"));
  }));

test("a waiting loop ends without an exception, by close or by its closeSignal", () =>
  withServer(async (server, client) => {
    server.add("0");
    const log = client.typed();
    const onInvalid = (): void => undefined;
    const kinds = [
      (options: RecordsOptions) => client.records(options),
      (options: RecordsOptions) => client.batches(options),
      (options: RecordsOptions) => log.records(options),
      (options: RecordsOptions) => log.values({ ...options, onInvalid }),
    ];
    for (const open of kinds) {
      for (const way of ["close", "signal"]) {
        const end = new AbortController();
        const stream = open({ follow: true, closeSignal: end.signal });
        let count = 0;
        for await (const next of stream) {
          assert.ok(next);
          count += 1;
          // By then, the loop waits for the next record.
          setImmediate(() => {
            if (way === "close") void stream.close();
            else end.abort();
          });
        }
        assert.equal(count, 1);
        assert.equal(getEventListeners(end.signal, "abort").length, 0);
        assert.equal((await stream.next()).done, true);
      }
      const closeSignal = AbortSignal.abort();
      assert.equal((await open({ closeSignal }).next()).done, true);
      await using closed = open({});
      await closed.close();
      assert.equal((await closed.next()).done, true);
    }
    while (server.open > 0) await new Promise((resolve) => setImmediate(resolve));
  }));

test("return ends a call of next that waits at the end of the log", () =>
  withServer(async (server, client) => {
    server.add("0");
    await using stream = client.records({ follow: true });
    await stream.next();
    const waiting = stream.next();
    await stream.return();
    assert.deepEqual(await waiting, { done: true, value: undefined });
    while (server.open > 0) await new Promise((resolve) => setImmediate(resolve));
  }));

test("a long-lived signal does not keep ended streams in memory", () =>
  withServer(async (server, client) => {
    server.add("0", "1");
    const { signal } = new AbortController();
    const ended: WeakRef<RecordStream>[] = [];
    const readAndForget = async (options: RecordsOptions): Promise<void> => {
      const stream = client.records({ ...options, signal });
      ended.push(new WeakRef(stream));
      for await (const { offset } of stream) if (offset === 1) break;
    };
    await readAndForget({});
    await readAndForget({ limit: 1 });
    await readAndForget({ follow: true });
    setFlagsFromString("--expose-gc");
    const collect = runInNewContext("gc") as () => void;
    while (ended.some((stream) => stream.deref() !== undefined)) {
      await new Promise((resolve) => setImmediate(resolve));
      collect();
    }
    assert.ok(!signal.aborted);
  }));

test("concurrent calls of next are answered in order", () =>
  withServer(async (server, client) => {
    server.add("0", "1");
    server.add("2");
    const stream = client.records();
    const all = await Promise.all(Array.from({ length: 5 }, () => stream.next()));
    assert.deepEqual(
      all.map(({ value }) => value?.offset),
      [0, 1, 2, undefined, undefined],
    );
    const other = client.records();
    const first = other.next();
    const second = other.next();
    await first;
    const third = other.next();
    assert.equal((await second).value?.offset, 1, "the first call gets the first record");
    assert.equal((await third).value?.offset, 2);
    await other.return();
  }));

test("batches are returned as the server stores them", () =>
  withServer(async (server, client) => {
    server.add("0", "1", "2");
    server.add("3", "4");
    server.add("5");
    const got: Buffer[] = [];
    for await (const batches of client.batches({ from: 1, limit: 3 })) {
      got.push(...batches.map((batch) => Buffer.from(batch)));
    }
    assert.deepEqual(
      got,
      server.batches.slice(0, 2).map((batch) => Buffer.from(batch)),
    );
  }));

test("waiting for batches ends by close, and by the caller's signal", () =>
  withServer(async (_, client) => {
    const stream = client.batches({ from: 0, follow: true });
    const next = stream.next();
    await stream.return();
    assert.deepEqual(await next, { done: true, value: undefined });

    const controller = new AbortController();
    const { signal } = controller;
    const other = client.batches({ from: 0, follow: true, signal }).next();
    setImmediate(() => controller.abort());
    await assert.rejects(other, refused("CANCELLED"));
    assert.equal(getEventListeners(signal, "abort").length, 0);
  }));

test("a compressed batch is decompressed, and a damaged one is rejected", () =>
  withServer(async (server, client) => {
    const plain = encodeBatch([{ value: Buffer.from("a") }, { value: null }], { nowMs: 5 });
    const block = gzipSync(plain.subarray(BATCH_OVERHEAD_BYTES));
    const batch = Buffer.concat([plain.subarray(0, BATCH_OVERHEAD_BYTES), block]);
    batch.writeInt32BE(batch.length - 12, 8);
    batch.writeInt16BE(1, 21);
    batch.writeUInt32BE(crc32c(batch, 21), 17);
    server.addBatch(batch);
    assert.deepEqual(await read(client, {}), ["a", ""]);
    const damaged = Buffer.from(plain);
    damaged[damaged.indexOf("a", BATCH_OVERHEAD_BYTES)] = 0x62;
    server.addBatch(damaged);
    const stream = client.records({ from: 1 });
    assert.equal((await stream.next()).value?.value, null);
    await assert.rejects(stream.next(), refused("CORRUPT_BATCH"));
    assert.deepEqual(await stream.next(), { done: true, value: undefined });
  }));

test("batches with any codec are read in order, large and small", () =>
  withServer(async (server, client) => {
    const values: string[] = [];
    const random = randomBytes(3 * 8_000).toString("hex");
    for (const size of [5, 16_000]) {
      for (const [codec, pack] of Object.entries({
        gzip: gzipSync,
        snappy: asSnappy,
        lz4: asLz4,
      })) {
        const own = [0, 1, 2].map((i) => `${codec} ${i} ${random.slice(i * size, (i + 1) * size)}`);
        values.push(...own);
        const plain = encodeBatch(
          own.map((value) => ({ value: Buffer.from(value) })),
          { nowMs: 5 },
        );
        const block = pack(plain.subarray(BATCH_OVERHEAD_BYTES));
        server.addBatch(compressed(plain, block, BATCH_CODEC[codec as keyof typeof BATCH_CODEC]));
      }
    }
    assert.deepEqual(await read(client, {}), values);
    assert.deepEqual(await read(client, { from: 10, limit: 3 }), values.slice(10, 13));
    assert.deepEqual(await read(client, { from: 1, limit: 9 }), values.slice(1, 10));

    const stream = client.records({ from: 8 });
    const together = await Promise.all(values.slice(7).map(() => stream.next()));
    assert.deepEqual(
      together.map(({ value }) => value && text(value.value)),
      [...values.slice(8), undefined],
    );
    await stream.return();
  }));

test("a response that skips records is rejected", () =>
  withServer(async (server, client) => {
    server.add("0");
    server.add("1");
    server.add("2");
    server.batches.splice(1, 1);
    await assert.rejects(read(client, {}), refused("INTERNAL"));
  }));
