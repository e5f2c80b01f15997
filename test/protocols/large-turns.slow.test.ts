/** Every way to send a large request waits for a turn, and ends it without the help of its timer. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as connectHttp2 } from "node:http2";
import { Readable } from "node:stream";
import { test } from "node:test";
import { encodeWorkRequest } from "../../src/api/codecs/index.ts";
import { encodeBatch, limits, systemClock } from "../../src/base/index.ts";
import { connect as connectOverHttp } from "../../src/clients/browser/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { requestOf } from "../../src/groups/consumers/driver/testing/rig.ts";
import { OpenCall } from "../../src/protocols/grpc/open-call.ts";
import { Holding, processMeter } from "../../src/server/service/index.ts";
import type { LargeTurn } from "../../src/server/service/index.ts";
import { largeTurnMs } from "../../src/server/service/limits.ts";
import { ManualClock } from "../log/manual-clock.ts";
import { startServer } from "../support/server.ts";
import { until } from "../support/until.ts";

const value = "x".repeat(4_000_000);
const body = JSON.stringify({ value });
const recordBytesMax = limits.largeRecordBytesMax;

test("large requests", async (t) => {
  const { rpcAddress } = await startServer(t);
  await using client = connect(rpcAddress, { recordBytesMax, timeoutMs: 60_000 });
  await client.createTopic("large", { settings: { "max.message.bytes": String(recordBytesMax) } });
  await client.topic("jobs", { create: true }).produce({ value: "a" });
  const topic = client.topic("large");
  const path = "/v1/records?topic=large";
  const headers = { "content-type": "application/json" };
  const post = async (sent: string | Readable): Promise<void> => {
    const options = { method: "POST", headers, body: sent, duplex: "half" } as const;
    const response = await fetch(`http://${rpcAddress}${path}`, options);
    assert.ok(response.ok, await response.text());
  };

  const ways: Record<string, () => Promise<unknown>> = {
    produce: () => topic.produce({ value }),
    produceAll: () => client.produceAll([{ topic: "large", records: [{ value }] }]),
    produceBatches: () => {
      const batch = encodeBatch([{ value: Buffer.from(value) }], { nowMs: 1, recordBytesMax });
      return topic.produceBatches([batch], 2);
    },
    "a producer": async () => {
      await using producer = topic.producer();
      await producer.send({ value });
      await producer.flush();
    },
    "a worker's output": () =>
      client
        .topic("jobs")
        .consumer("work", { follow: false })
        .run((record) => record.produce("large", { value })),
    "HTTP/1.1": () => post(body),
    "HTTP/1.1 without a length": () => post(Readable.from([Buffer.from(body)])),
    "HTTP/2": async () => {
      const session = connectHttp2(`http://${rpcAddress}`);
      t.after(() => session.destroy());
      const request = session.request({ ":method": "POST", ":path": path, ...headers });
      await once(request.end(body).resume(), "end");
    },
  };

  const { largeRequests } = processMeter();
  const enter = largeRequests.enter.bind(largeRequests);
  const delivered = t.mock.method(OpenCall.prototype, "delivered");
  for (const [name, send] of Object.entries(ways)) {
    await t.test(`wait for a turn: ${name}`, async (t) => {
      const before = (await topic.offsets()).next;
      const events: string[] = [];
      const waiting: typeof enter = (sender, bytes, onStart) => {
        const other = enter({ subject: "other" }, Number.MAX_SAFE_INTEGER, () => undefined);
        const turn = enter(sender, bytes, onStart);
        events.push(turn.isWaiting ? "waits" : "starts");
        setImmediate(() => other.end());
        const end = turn.end.bind(turn);
        turn.end = () => {
          events.push("ends");
          end();
        };
        return turn;
      };
      t.mock.method(largeRequests, "enter", waiting);
      const endLarge = t.mock.method(Holding.prototype, "endLarge");
      await send();
      await until(() => events.length > 1);
      assert.deepEqual(events, ["waits", "ends"]);
      // A stream can stay open, so its turn must end with the request.
      if (name === "a producer") assert.equal(endLarge.mock.callCount(), 1);
      assert.equal((await topic.offsets()).next, before + 1);
    });
  }

  await t.test("end their turn on a worker's stream", async (t) => {
    const endLarge = t.mock.method(Holding.prototype, "endLarge");
    const session = connectHttp2(`http://${rpcAddress}`);
    t.after(() => session.destroy());
    const method = { ":method": "POST", ":path": "/log.v1.Log/WorkStream" };
    const request = session.request({ ...method, "content-type": "application/grpc" });
    const message = Buffer.alloc(5 + value.length);
    message.writeUInt32BE(value.length, 1);
    request.resume().write(message);
    await once(request, "end");
    assert.equal(endLarge.mock.callCount(), 1);
  });

  await t.test("end the turn of a worker's response once it is sent", async (t) => {
    // Without their timers, turns that were not ended would block the worker.
    const after = systemClock.after.bind(systemClock);
    t.mock.method(systemClock, "after", (ms: number, callback: () => void) =>
      ms === largeTurnMs ? () => undefined : after(ms, callback),
    );
    const wait = t.mock.method(largeRequests, "wait");
    const overHttp = connectOverHttp(`http://${rpcAddress}`).topic("large");
    const { next } = await topic.offsets();
    for (const [group, each] of [
      ["grpc", topic],
      ["http", overHttp],
    ] as const) {
      const values: string[] = [];
      await each
        .consumer(group, { follow: false })
        .run((record) => void values.push(Buffer.from(record.value ?? []).toString()));
      assert.ok(values.length === next && values.every((found) => found === value));
    }
    assert.ok(wait.mock.callCount() > 2);
    (await largeRequests.wait("", Number.MAX_SAFE_INTEGER)).end();
  });

  await t.test("leave no chunks in grpc-js", () => {
    assert.ok(delivered.mock.callCount() > 0);
    for (const call of delivered.mock.calls) {
      assert.equal((call.this as OpenCall).decoder?.readPartialMessage?.length, 0);
    }
  });
});

test("a stalled worker delays large records until its turn expires, and small ones not at all", async (t) => {
  const { rpcAddress } = await startServer(t);
  await using client = connect(rpcAddress, { recordBytesMax, timeoutMs: 60_000 });
  const settings = { "max.message.bytes": String(recordBytesMax) };
  for (const name of ["large", "appended", "small"]) await client.createTopic(name, { settings });
  await client.topic("large").produce({ value });
  const poll = async (topic: string, group: string): Promise<number> => {
    const url = `http://${rpcAddress}/v1/work?topic=${topic}&group=${group}`;
    const fields = { max_leases: 100, wait_ms: 30_000, settings: { order: "none" } };
    const response = await fetch(url, { method: "POST", body: JSON.stringify(fields) });
    return ((await response.json()) as { leases: unknown[] }).leases.length;
  };
  // As objects, these small records take more memory than a large one.
  const headers = Array.from({ length: 200 }, () => ({ key: "k", value: "" }));
  const records = Array.from({ length: 100 }, () => ({ value: "a", headers }));

  const clock = new ManualClock();
  const after = systemClock.after.bind(systemClock);
  t.mock.method(systemClock, "after", (ms: number, callback: () => void) =>
    ms === largeTurnMs ? clock.after(ms, callback) : after(ms, callback),
  );
  const { largeRequests } = processMeter();
  const enter = largeRequests.enter.bind(largeRequests);
  const turns: LargeTurn[] = [];
  // Each turn runs alone, as on a small server.
  const alone: typeof enter = (sender, _bytes, onStart) => {
    const turn = enter(sender, 2 ** 40, onStart);
    turns.push(turn);
    return turn;
  };
  t.mock.method(largeRequests, "enter", alone);
  const waitingCount = (): number => turns.filter(({ isWaiting }) => isWaiting).length;

  const framed = (group: string): Buffer => {
    const fields = { topic: "large", group, maxLeases: 1, waitMs: 30_000 };
    const message = Buffer.concat([Buffer.alloc(5), encodeWorkRequest(requestOf(fields))]);
    message.writeUInt32BE(message.length - 5, 1);
    return message;
  };
  for (const [name, path, type, sent] of [
    ["http", "/v1/work?topic=large&group=http", "json", '{"max_leases":1,"wait_ms":30000}'],
    ["call", "/log.v1.Log/Work", "grpc", framed("call")],
    ["stream", "/log.v1.Log/WorkStream", "grpc", framed("stream")],
  ] as const) {
    await t.test(name, async (t) => {
      const session = connectHttp2(`http://${rpcAddress}`);
      t.after(() => session.destroy());
      const head = { ":method": "POST", ":path": path, "content-type": `application/${type}` };
      await once(session.request(head).end(sent), "readable");
      const delayed = Promise.all([
        client.topic("appended").produce({ value }),
        poll("large", `after-${name}`),
      ]);
      await until(() => waitingCount() === 2);
      clock.advance(largeTurnMs - 1);

      const turnCount = turns.length;
      await client.produceAll([{ topic: "small", records }]);
      assert.equal((await client.topic("small").read(0)).offset, 0);
      assert.equal(await poll("small", name), records.length);
      assert.deepEqual([turns.length, waitingCount()], [turnCount, 2]);

      clock.advance(1);
      assert.equal((await delayed)[1], 1);
    });
  }
});
