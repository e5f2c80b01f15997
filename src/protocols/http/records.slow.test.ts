import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { gzipSync } from "node:zlib";
import { codeOf, HttpServer, messageOf } from "../../../test/support/http-call.ts";
import type { Answer } from "../../../test/support/http-call.ts";
import { ServedLog } from "../../../test/support/served-log.ts";
import { BATCH_OVERHEAD_BYTES, crc32c, encodeBatch, readBatchHeader } from "#base";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "./limits.ts";

const NDJSON = { "content-type": "application/x-ndjson" };

/** The parsed lines of an answer. */
function linesOf({ text }: Answer): unknown[] {
  const lines = text.split("\n");
  assert.equal(lines.pop(), "", "the last line has a line end");
  return lines.map((line) => JSON.parse(line) as unknown);
}

function json(value: unknown): string {
  return JSON.stringify(value);
}

/** Records the conditions of the appends to a log. */
function conditionsOf(log: ServedLog): unknown[] {
  const asked: unknown[] = [];
  const append = log.append.bind(log);
  const appendBatch = log.appendBatch.bind(log);
  log.append = (record, options) => {
    asked.push({ stamp: options?.stamp, expectedOffset: options?.expectedOffset });
    return append(record, options);
  };
  log.appendBatch = (batch, options) => {
    const { producerId, baseSequence } = readBatchHeader(batch);
    asked.push({ producerId, baseSequence, expectedOffset: options?.expectedOffset });
    return appendBatch(batch, options);
  };
  return asked;
}

describe("POST /v1/records", () => {
  test("accepts one record, several records, and NDJSON", async () => {
    await using server = await HttpServer.start({}, await ServedLog.start({ now: () => 1_000 }));
    const one = await server.post("/v1/records", '{"value":"a"}');
    assert.equal(one.status, 200);
    assert.match(one.text, /^\{"offsets":\[0\],"receipt":"[\w-]+"\}\n$/);
    const records = [{ value: "b" }, { value: "c", key: "k" }];
    const several = await server.post("/v1/records", json({ records }));
    assert.deepEqual(several.json, { offsets: [1, 2] });
    const lines = '\n{"value":"d"}\r\n  \n{"value":"e"}\n\n{"value":"f"}';
    assert.deepEqual((await server.post("/v1/records", lines, NDJSON)).json, {
      offsets: [3, 4, 5],
    });
    const single = await server.post("/v1/records", '{"value":"g"}\n', NDJSON);
    assert.match(single.text, /^\{"offsets":\[6\],"receipt":/);
    const values = linesOf(await server.get("/v1/records")).map((record) => {
      return (record as { value: string }).value;
    });
    assert.deepEqual(values, ["a", "b", "c", "d", "e", "f", "g"]);
  });

  test("records are returned as they were sent, and bytes that are not UTF-8 as base64", async () => {
    await using server = await HttpServer.start();
    const records = [
      { timestamp_ms: 1_700_000_000_000, key: "ключ", value: 'quote " and\nline \u0000 😀' },
      { timestamp_ms: 1_700_000_000_001, key_base64: "/w==", value_base64: "/wA=" },
      { timestamp_ms: 1_700_000_000_002, value: null },
      { timestamp_ms: 1_700_000_000_003, key: "", value: "" },
      {
        timestamp_ms: 1_700_000_000_004,
        value: "x",
        headers: [
          { key: "trace", value: "1" },
          { key: "trace", value_base64: "gIA=" },
          { key: "", value: null },
        ],
      },
    ];
    const answer = await server.post("/v1/records", json({ records }));
    assert.deepEqual(answer.json, { offsets: [0, 1, 2, 3, 4] });
    const expected = records.map((record, offset) => ({ offset, ...record }));
    assert.deepEqual(linesOf(await server.get("/v1/records")), expected);
    const lines = records.map(json).join("\n");
    assert.equal((await server.post("/v1/records", lines, NDJSON)).status, 200);
    assert.deepEqual(
      linesOf(await server.get("/v1/records?offset=5")),
      expected.map((record) => ({ ...record, offset: record.offset + 5 })),
    );
  });

  test("a value can be sent as text or as base64", async () => {
    await using server = await HttpServer.start();
    await server.post(
      "/v1/records",
      '{"value_base64":"aGk","key_base64":"aw==","timestamp_ms":"5"}',
    );
    const expected = [{ offset: 0, timestamp_ms: 5, key: "k", value: "hi" }];
    assert.deepEqual(linesOf(await server.get("/v1/records")), expected);
  });

  test("a record without a timestamp gets the server's time", async () => {
    const clock = {
      now: () => 42,
      monotonic: () => 0,
      after: () => () => undefined,
    };
    const log = await ServedLog.start({ now: () => 42 });
    await using server = await HttpServer.start({ clock }, log);
    await server.post("/v1/records", '{"value":"a"}');
    await server.post("/v1/records", '{"records":[{"value":"b"},{"value":"c","timestamp_ms":0}]}');
    const times = linesOf(await server.get("/v1/records")).map(
      (record) => (record as { timestamp_ms: number }).timestamp_ms,
    );
    assert.deepEqual(times, [42, 42, 42]);
  });

  test("conditions are in the body of JSON, and in the query of NDJSON", async () => {
    const log = await ServedLog.start();
    const asked = conditionsOf(log);
    await using server = await HttpServer.start({}, log);
    // A name that is used again gets the next epoch.
    await log.createProducer("p");
    const { id } = await log.createProducer("p");
    const producer = { id, epoch: 1, sequence: 0 };
    const conditions = { expected_offset: 0, producer };
    await server.post("/v1/records", json({ value: "a", ...conditions }));
    assert.deepEqual(asked.pop(), { stamp: producer, expectedOffset: 0 });

    const records = [{ value: "b" }, { value: "c" }];
    const second = { ...producer, sequence: 1 };
    await server.post("/v1/records", json({ records, producer: second, expected_offset: "1" }));
    assert.deepEqual(asked.pop(), { producerId: id, baseSequence: 1, expectedOffset: 1 });

    const search = `expected_offset=3&producer_id=${id}&producer_epoch=1&producer_sequence=3`;
    const lines = '{"value":"d"}\n{"value":"e"}';
    assert.equal((await server.post(`/v1/records?${search}`, lines, NDJSON)).status, 200);
    assert.deepEqual(asked.pop(), { producerId: id, baseSequence: 3, expectedOffset: 3 });

    const again = await server.post("/v1/records", json({ records, producer: second }));
    assert.deepEqual(again.json, { offsets: [1, 2], duplicate: true });
  });

  test("a failed condition or an invalid record appends nothing", async () => {
    await using server = await HttpServer.start();
    const records = [{ value: "a" }, { value: "b" }];
    const mismatch = await server.post("/v1/records", json({ records, expected_offset: 1 }));
    assert.equal(mismatch.status, 412);
    assert.equal(codeOf(mismatch), "OFFSET_MISMATCH");
    assert.equal(mismatch.headers["proglog-not-appended"], "1");
    const wrong = await server.post("/v1/records", json({ records: [...records, { value: 7 }] }));
    assert.equal(wrong.status, 400);
    assert.equal(messageOf(wrong), 'records[2]: "value" must be a string or null, not 7');
    assert.equal(wrong.headers["proglog-not-appended"], "1");
    const line = await server.post("/v1/records", '{"value":"a"}\n{"value":}\n', NDJSON);
    assert.match(messageOf(line), /^record 1 is not JSON/);
    assert.equal(server.log.highWatermark, 0);
  });

  const bad: readonly (readonly [body: string, sentence: RegExp])[] = [
    ["", /empty/],
    ["[]", /the body must be an object, not an array: .*\{"records":\[/],
    ['{"topic":"o","messages":[]}', /unknown field "messages": .*\{"records":\[/],
    ["{}", /neither "value" nor "value_base64"/],
    ['{"vlaue":"a"}', /unknown field "vlaue"/],
    ['{"text":"a"}', /unknown field "text"/],
    ['{"value":"a","value_base64":"AA"}', /both "value" and "value_base64"/],
    ['{"value_base64":"!"}', /not base64/],
    ['{"value_base64":null}', /must be a string/],
    ['{"value":7}', /must be a string or null/],
    ['{"value":12.5}', /"value" must be a string or null, not 12\.5$/],
    ['{"value":{"price":1.5}}', /"value" must be a string or null, not an object; serialize JSON/],
    [
      '{"records":[{"value":[1.5]}]}',
      /^records\[0\]: "value" must be a string or null, not an array/,
    ],
    ['{"value":"\\ud800"}', /an unpaired surrogate/],
    ['{"value":"a","key":7}', /must be a string or null/],
    ['{"value":"a","headers":"a"}', /must be an object, or an array/],
    ['{"value":"a","headers":["b"]}', /headers\[0\] must be an object/],
    ['{"value":"a","headers":[{"value":"b"}]}', /"key" must be a string, not absent/],
    ['{"value":"a","headers":[{"key":"b"}]}', /neither/],
    ['{"value":"a","headers":[{"key":"b","value":"c","x":1}]}', /unknown field "x"/],
    ['{"value":"a","timestamp_ms":-1}', /timestamp_ms/],
    ['{"value":"a","timestamp_ms":1.5}', /whole number/],
    ['{"value":"a","expected_offset":-1}', /expected_offset/],
    ['{"value":"a","expected_offset":null}', /expected_offset/],
    ['{"value":"a","producer":{}}', /producer id/],
    ['{"value":"a","producer":[1,0,0]}', /"producer" must be an object, not an array/],
    ['{"value":"a","expected_offset":[1]}', /not an array/],
    ['{"value":"a","headers":[\u0001]}', /not JSON/],
    ['{"value":"a","headers":[oops],"headers":[]}', /not JSON/],
    ['{"value":"a","producer":{"id":1,"epoch":0}}', /producer sequence/],
    ['{"value":"a","producer":{"id":1,"epoch":32768,"sequence":0}}', /producer epoch/],
    ['{"value":"a","producer":{"id":1,"epoch":0,"sequence":2147483648}}', /producer sequence/],
    ['{"value":"a","producer":null}', /"producer" must be an object/],
    ['{"records":[]}', /no records/],
    ['{"records":{}}', /"records" must be an array/],
    ['{"records":[{"value":"a","expected_offset":1}]}', /unknown field "expected_offset"/],
    ['{"records":[{"value":"a"}],"value":"b"}', /unknown field "value"/],
    ['{"records":["a"]}', /records\[0\] must be an object/],
    ['{"__proto__":{"value":"a"}}', /unknown field "__proto__"/],
  ];
  test("a body may have a byte-order mark and CRLF, but must be UTF-8", async () => {
    await using server = await HttpServer.start();
    const lines = '{"value":"Zoë"}\r\n\r\n{"value":"漢"}\r\n';
    const bodies = [lines, `\ufeff${lines}`];
    // As if several files were concatenated.
    bodies.push(`\ufeff${lines}\ufeff${lines}`.replaceAll("\r\n", "\n"));
    for (const body of bodies) {
      assert.equal((await server.post("/v1/records", body, NDJSON)).status, 200);
    }
    const values = linesOf(await server.get("/v1/records")).map(
      (record) => (record as { value: string }).value,
    );
    assert.deepEqual(values, Array.from({ length: 4 }, () => ["Zoë", "漢"]).flat());
    assert.equal((await server.post("/v1/records", '\ufeff{"value":"a"}')).status, 200);
    assert.equal((await server.post("/", '\ufeff{"record":{"value":"YQ=="}}')).status, 200);
    const next = server.log.highWatermark;
    for (const body of [
      Buffer.from('{"value":"a"}', "utf16le"),
      Buffer.from('\ufeff{"value":"a"}', "utf16le"),
      Buffer.from('{"value":"Zo\xeb"}', "latin1"),
    ]) {
      const answer = await server.post("/v1/records", body);
      assert.equal(answer.status, 400);
      assert.match(messageOf(answer), /^the body is not UTF-8 text/);
    }
    assert.equal(server.log.highWatermark, next);
  });

  test("records that were read can be appended again unchanged", async () => {
    await using server = await HttpServer.start();
    await server.post("/v1/records", '{"value":"a","key":"k","timestamp_ms":7}');
    const { text } = await server.get("/v1/records");
    assert.equal((await server.post("/v1/records", text, NDJSON)).status, 200);
    assert.equal((await server.post("/v1/records", text)).status, 200);
    const copies = linesOf(await server.get("/v1/records"));
    const copy = { timestamp_ms: 7, key: "k", value: "a" };
    assert.deepEqual(
      copies,
      [0, 1, 2].map((offset) => ({ offset, ...copy })),
    );
  });

  test("an invalid request names the problem, and nothing is appended", async () => {
    await using server = await HttpServer.start();
    for (const [body, sentence] of bad) {
      const answer = await server.post("/v1/records", body);
      assert.equal(answer.status, 400, body);
      assert.match(messageOf(answer), sentence, body);
      assert.equal(answer.headers["proglog-not-appended"], "1");
    }
    const paths = ["?expected_offset=1", "?x=1", "?producer_id=1"];
    for (const path of paths) {
      assert.equal((await server.post(`/v1/records${path}`, '{"value":"a"}')).status, 400, path);
    }
    for (const path of ["?producer_id=1", "?expected_offset=x"]) {
      const answer = await server.post(`/v1/records${path}`, '{"value":"a"}', NDJSON);
      assert.equal(answer.status, 400, path);
    }
    assert.equal((await server.post("/v1/records", "\n \r\n", NDJSON)).status, 400);
    assert.equal(server.log.highWatermark, 0);
  });

  test("the number and the size of records are limited", async () => {
    await using server = await HttpServer.start();
    const lines = '{"value":""}\n'.repeat(limits.httpRecordsMax);
    const most = await server.post("/v1/records", lines, NDJSON);
    assert.equal((most.json as { offsets: number[] }).offsets.length, limits.httpRecordsMax);
    const records = `[${'{"value":""},'.repeat(limits.httpRecordsMax)}{"value":""}]`;
    for (const answer of [
      await server.post("/v1/records", `${lines}{"value":""}`, NDJSON),
      await server.post("/v1/records", `{"records":${records}}`),
    ]) {
      assert.equal(answer.status, 413);
      assert.equal(codeOf(answer), "BATCH_TOO_LARGE");
    }
    const large = json({ value: "x".repeat(baseLimits.recordBytesMax + 1) });
    for (const body of [large, `{"records":[{"value":""},${large}]}`]) {
      const answer = await server.post("/v1/records", body);
      assert.equal(answer.status, 413);
      assert.equal(codeOf(answer), "RECORD_TOO_LARGE");
      assert.equal(answer.headers["proglog-not-appended"], "1");
    }
    assert.equal(server.log.highWatermark, limits.httpRecordsMax);
  });

  test("one record that is too large and too many records are different errors at every size", async () => {
    // A busy machine needs longer than the default to send the rest of a refused body.
    await using server = await HttpServer.start({ limits: { lingerMs: 120_000 } });
    const stamp = { expected_offset: 0, producer: { id: 1, epoch: 0, sequence: 0 } };
    for (const bytes of [1.1 * 2 ** 20, 1.6 * 2 ** 20, 30 * 2 ** 20].map(Math.floor)) {
      const value = "x".repeat(bytes);
      const many = Array.from({ length: 100 }, () => ({ value: value.slice(0, bytes / 90) }));
      const lines = many.map((record) => `${json(record)}\n`).join("");
      const bodies: [code: string, body: string, headers?: object][] = [
        ["RECORD_TOO_LARGE", json({ value })],
        ["RECORD_TOO_LARGE", json({ ...stamp, key: "k", value })],
        ["RECORD_TOO_LARGE", `\n${json({ value })}\n`, NDJSON],
        ["BATCH_TOO_LARGE", json({ ...stamp, records: many })],
        ["BATCH_TOO_LARGE", lines, NDJSON],
      ];
      for (const [code, body, headers] of bodies) {
        if (code === "BATCH_TOO_LARGE" && body.length <= limits.httpBodyBytesMax) continue;
        const answer = await server.post("/v1/records", body, { ...headers });
        assert.deepEqual([answer.status, codeOf(answer)], [413, code], body.slice(0, 100));
        const { details } = (answer.json as { error: { details: Record<string, string> } }).error;
        assert.ok(Number(details["bytes"]) >= bytes);
        const bytesMax =
          code === "RECORD_TOO_LARGE" ? baseLimits.recordBytesMax : limits.httpBodyBytesMax;
        assert.equal(details["bytesMax"], String(bytesMax));
      }
    }
  });
});

describe("GET /v1/records", () => {
  const offsetsOf = (answer: Answer): number[] =>
    linesOf(answer).map((record) => (record as { offset: number }).offset);

  const filled = async (count: number): Promise<HttpServer> => {
    let nowMs = 0;
    const server = await HttpServer.start({}, await ServedLog.start({ now: () => nowMs }));
    const records = Array.from({ length: count }, (_, index) => ({
      value: String(index),
      timestamp_ms: 1_700_000_000_000 + index * 1_000,
    }));
    for (const record of records) {
      nowMs = record.timestamp_ms;
      await server.post("/v1/records", json(record));
    }
    return server;
  };

  test("returns a range up to the limit", async () => {
    await using server = await filled(5);
    assert.deepEqual(offsetsOf(await server.get("/v1/records")), [0, 1, 2, 3, 4]);
    assert.deepEqual(offsetsOf(await server.get("/v1/records?offset=3")), [3, 4]);
    assert.deepEqual(offsetsOf(await server.get("/v1/records?offset=1&limit=2")), [1, 2]);
    assert.deepEqual(offsetsOf(await server.get("/v1/records?limit=100")), [0, 1, 2, 3, 4]);
    assert.deepEqual(offsetsOf(await server.get("/v1/records?from=start&limit=1")), [0]);
    assert.deepEqual(offsetsOf(await server.get("/v1/records?from=4")), [4]);
    assert.deepEqual(offsetsOf(await server.get("/v1/records?from=end")), []);
    assert.deepEqual(offsetsOf(await server.get("/v1/records?offset=5")), []);
    const { headers } = await server.get("/v1/records");
    assert.equal(headers["content-type"], "application/x-ndjson");
  });

  test("starts at a time", async () => {
    await using server = await filled(3);
    const at = (ms: number): string => encodeURIComponent(new Date(ms).toISOString());
    const from = async (time: string): Promise<number[]> =>
      offsetsOf(await server.get(`/v1/records?from=${time}`));
    assert.deepEqual(await from(at(1_700_000_001_000)), [1, 2]);
    assert.deepEqual(await from(at(1_700_000_002_001)), []);
    assert.deepEqual(await from("2001-01-01"), [0, 1, 2]);
    assert.deepEqual(await from("2001-01-01T00:00:00%2b02:00"), [0, 1, 2]);
    server.log.duringSearch(() => server.log.append({ value: Buffer.from("just now") }));
    assert.deepEqual(
      await from(at(1_700_000_002_001)),
      [3],
      "includes records that are appended during the search",
    );
  });

  test("returns 404 outside of the log", async () => {
    await using server = await filled(3);
    const past = await server.get("/v1/records?offset=4");
    assert.equal(past.status, 404);
    assert.equal(codeOf(past), "OFFSET_OUT_OF_RANGE");
    await server.log.deleteBefore(2);
    assert.equal((await server.get("/v1/records?offset=1")).status, 404);
    assert.equal((await server.get("/v1/records?offset=1&follow")).status, 404);
    assert.deepEqual(offsetsOf(await server.get("/v1/records")), [2]);
  });

  const badSearches = [
    ...["offset=-1", "offset=1.5", "offset=x", "offset=", "offset=9007199254740992", "limit=0"],
    ...[
      "limit=-1",
      "limit=x",
      "follow=yes",
      "from=x",
      "from=2020-13-45",
      "from=2026-02-30",
      "from=-1",
    ],
    ...["from=2020-01-01T00:00:00", "offset=1&from=1", "offset=1&offset=1", "x=1", "Offset=1"],
    ...["min_offset=", "min_offset=-1", "min_offset=9007199254740992", "minOffset=1"],
  ];
  test("rejects invalid parameters", async () => {
    await using server = await filled(1);
    for (const search of badSearches) {
      const answer = await server.get(`/v1/records?${search}`);
      assert.equal(answer.status, 400, search);
      assert.equal(codeOf(answer), "INVALID_ARGUMENT");
    }
  });

  test("decompresses batches, together with any others", async () => {
    const records = [{ value: Buffer.from("a") }, { value: Buffer.from("b") }];
    const plain = encodeBatch(records, { nowMs: 7 });
    const body = gzipSync(plain.subarray(BATCH_OVERHEAD_BYTES));
    const batch = Buffer.concat([plain.subarray(0, BATCH_OVERHEAD_BYTES), body]);
    batch.writeInt32BE(batch.length - 12, 8);
    batch.writeInt16BE(1, 21);
    batch.writeUInt32BE(crc32c(batch, 21), 17);
    await using server = await HttpServer.start();
    await server.log.appendBatch(batch);
    const lines = linesOf(await server.get("/v1/records"));
    assert.deepEqual(lines, [
      { offset: 0, timestamp_ms: 7, value: "a" },
      { offset: 1, timestamp_ms: 7, value: "b" },
    ]);
    assert.deepEqual((await server.get("/?offset=1")).json, {
      record: { value: "Yg==", offset: 1 },
    });
  });
});
