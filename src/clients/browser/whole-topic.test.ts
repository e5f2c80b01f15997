/** Topics in the browser client, against a real server. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { runInNewContext } from "node:vm";
import { partitionOfKey } from "#base";
import { startTestServer, type TestServer } from "#clients/test-server";
import { connect, type HttpLog, type HttpRecordInput, textOf } from "./index.ts";

let server: TestServer;
let log: HttpLog;

const keyed = (count: number): HttpRecordInput[] =>
  Array.from({ length: count }, (_, n) => ({ key: `k${n}`, value: String(n) }));

/** Ends each stream of events after its second record, as if the server had stopped. */
const breaking: typeof fetch = async (input, init) => {
  const response = await fetch(input, init);
  if (response.body === null || response.headers.get("content-type") !== "text/event-stream") {
    return response;
  }
  let text = "";
  for await (const part of response.body.pipeThrough(new TextDecoderStream())) {
    text += part;
    if (text.split("\n\n").length > 2) break;
  }
  return new Response(`${text.split("\n\n").slice(0, 2).join("\n\n")}\n\n`);
};

describe("topics in a web page", () => {
  before(async () => {
    server = await startTestServer();
    log = connect(server.httpUrl);
  });
  after(() => server.close());

  test("a whole topic is read once, over broken connections, and from a position", async () => {
    await log.createTopic("orders", { partitions: 8 });
    const orders = connect(server.httpUrl, { fetch: breaking }).topic("orders", {
      partition: "all",
    });
    const placed = await orders.produceAll(keyed(7));
    assert.equal(placed[5]?.partition, partitionOfKey(Buffer.from("k5"), 8));
    const read: unknown[] = [];
    const first = orders.records({ limit: 3 });
    for await (const { topic, partition, offset, value } of first) {
      assert.equal(topic, "orders");
      read[Number(textOf(value))] = { partition, offset };
    }
    let count = 3;
    for await (const { partition, offset, value } of orders.records({ from: first.position })) {
      read[Number(textOf(value))] = { partition, offset };
      count += 1;
    }
    assert.deepEqual([read, count], [placed, 7]);
    assert.equal((await orders.offsets()).length, 8);
    await assert.rejects(
      orders.records({ from: 0 as never }).next(),
      /an offset for each partition/,
    );
  });

  test("a stream follows partitions that are added, until its topic is deleted", async () => {
    await log.createTopic("grows");
    const whole = log.topic("grows", { partition: "all" });
    await whole.produce({ value: "old" });
    const stream = whole.records({ follow: true });
    await stream.next();
    await log.changeTopic("grows", { partitions: 3 });
    await log.topic("grows", { partition: 2 }).produce({ value: "new" });
    assert.equal((await stream.next()).value?.text(), "new");
    assert.deepEqual(stream.position, [1, 0, 1]);
    await log.deleteTopic("grows");
    await assert.rejects(stream.next(), { code: "UNKNOWN_LOG" });
  });

  test("topics are created with options, and described", async () => {
    await log.createTopic("kept", { partitions: 2, retention: { ms: 60_000, bytes: Infinity } });
    assert.deepEqual(await log.createTopic("kept", { ifMissing: true }), { created: false });
    await assert.rejects(log.createTopic("kept"), { code: "TOPIC_EXISTS" });
    await assert.rejects(
      log.createTopic("other", { partition: 2 } as never),
      /no option "partition"/,
    );
    const { settings, partitions } = await log.describeTopic("kept");
    assert.deepEqual(
      [settings, partitions.length],
      [{ "retention.ms": "60000", "retention.bytes": "-1" }, 2],
    );
  });

  test("a retention of 0 is reported, and unlimited is sent as a number", async (t) => {
    const warn = t.mock.method(console, "warn", () => undefined);
    const sent = t.mock.fn(fetch);
    const client = connect(server.httpUrl, { fetch: sent });
    await client.createTopic("zero", {
      retention: { bytes: 30 },
      settings: { "retention.ms": "0" },
    });
    await client.changeTopic("zero", {
      retention: { ms: "unlimited" },
      settings: { "retention.bytes": "unlimited" },
    });
    assert.equal(
      sent.mock.calls.at(-1)?.arguments[1]?.body,
      '{"settings":{"retention.bytes":"-1","retention.ms":"-1"}}',
    );
    assert.equal(warn.mock.callCount(), 1);
    assert.match(
      String(warn.mock.calls[0]?.arguments[0]),
      /retention\.ms=0 means that all records .* "zero"/,
    );
  });

  test("a record names its topic and partition, and can be appended to another topic", async () => {
    await log.createTopic("several", { partitions: 2 });
    await log.topic("several", { partition: 0 }).produce({ value: "x", headers: { trace: "7" } });
    const read = await log.topic("several", { partition: 0 }).read(0);
    assert.deepEqual([read.topic, read.partition, read.headers[0]?.key], ["several", 0, "trace"]);
    await log.produce(read);
    assert.equal((await log.read(0)).topic, "default");
    await assert.rejects(log.produce({ value: "x", headers: new Map() as never }), /plain object/);
  });

  test("both clients reject an object or an array as the start of a partition read", async () => {
    await log.createTopic("starts");
    await log.topic("starts").produce({ value: "a" });
    for (const topic of [log.topic("starts"), server.client().topic("starts")]) {
      const read = async (from: unknown): Promise<number[]> => {
        const offsets: number[] = [];
        for await (const { offset } of topic.records({ from: from as Date })) offsets.push(offset);
        return offsets;
      };
      const code = "INVALID_ARGUMENT";
      await assert.rejects(read({ offset: 0 }), {
        code,
        message: /^"from" must .* not an object$/,
      });
      await assert.rejects(read([0]), { code, message: /^"from" must .* not an array$/ });
      assert.deepEqual(await read(runInNewContext("new Date(1)")), [0]);
      assert.deepEqual(await read(null), []);
    }
  });
});
