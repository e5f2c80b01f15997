import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { below, seededRandom } from "#base";
import { NO_TOPIC_ID } from "#server/service";
import type { Api } from "../api.ts";
import { randomMessage } from "../testing/random-message.ts";
import { WireReader, WireWriter } from "../wire.ts";
import {
  API_VERSIONS,
  APIS,
  decodeRequestHeader,
  decodeResponseHeader,
  encodeRequestHeader,
  encodeResponseHeader,
  FETCH,
  METADATA,
  PRODUCE,
} from "./index.ts";

const MALFORMED = { code: "INVALID_ARGUMENT" };

function written(write: (writer: WireWriter) => void): Buffer {
  const writer = new WireWriter();
  write(writer);
  return Buffer.concat(writer.finish());
}

function hex(digits: string): Buffer {
  return Buffer.from(digits.replaceAll(/\s/g, ""), "hex");
}

describe("exact bytes", () => {
  test("a request of ApiVersions version 3 with its header", () => {
    const bytes = hex("0012 0003 00000007 0003 636c69 00  05 6a617661 06 342e342e30 00");
    const reader = new WireReader(bytes);
    const header = decodeRequestHeader(reader);
    assert.deepEqual(header, { apiKey: 18, apiVersion: 3, correlationId: 7, clientId: "cli" });
    const request = API_VERSIONS.decodeRequest(reader, 3);
    assert.deepEqual(request, {
      clientSoftwareName: "java",
      clientSoftwareVersion: "4.4.0",
      clusterId: null,
      nodeId: -1,
    });
    const again = written((writer) => {
      encodeRequestHeader(writer, header);
      API_VERSIONS.encodeRequest(writer, request, 3);
    });
    assert.deepEqual(again, bytes);
  });

  test("the response of ApiVersions has the plain header in all versions", () => {
    const apiKeys = [{ apiKey: 3, minVersion: 0, maxVersion: 9 }];
    const answer = (apiVersion: number, errorCode: number) =>
      written((writer) => {
        encodeResponseHeader(writer, { apiKey: 18, apiVersion, correlationId: 7 });
        API_VERSIONS.encodeResponse(writer, { errorCode, apiKeys }, apiVersion);
      });
    assert.deepEqual(answer(0, 35), hex("00000007 0023 00000001 0003 0000 0009"));
    assert.deepEqual(answer(3, 0), hex("00000007 0000 02 0003 0000 0009 00 00000000 00"));
  });

  test("other flexible responses have tagged fields in the header", () => {
    const target = { apiKey: METADATA.key, apiVersion: 9, correlationId: 7 };
    const bytes = written((writer) => encodeResponseHeader(writer, target));
    assert.deepEqual(bytes, hex("00000007 00"));
    const reader = new WireReader(bytes);
    assert.equal(decodeResponseHeader(reader, target), 7);
    assert.equal(reader.remaining, 0);
  });

  test("the header of an unsupported version of ApiVersions can be read", () => {
    const reader = new WireReader(hex("0012 0063 00000007 ffff 00 ffff"));
    const { apiVersion, clientId } = decodeRequestHeader(reader);
    assert.deepEqual([apiVersion, clientId], [99, null]);
    assert.ok(!API_VERSIONS.supports(apiVersion));
    assert.throws(() => API_VERSIONS.decodeRequest(reader, apiVersion), /use versions 0 to 5/);
  });

  test("a request of Metadata for all topics", () => {
    const all = { allowAutoTopicCreation: false, topics: null };
    const encode = (version: number) =>
      written((writer) => METADATA.encodeRequest(writer, all, version));
    assert.deepEqual(encode(0), hex("00000000"), "version 0 has no null");
    assert.deepEqual(encode(4), hex("ffffffff 00"));
    assert.deepEqual(encode(9), hex("00 00 00 00 00"));
  });

  test("librdkafka's request for all topics, which has three bytes too many", () => {
    const request = METADATA.decodeRequest(new WireReader(hex("00000000 01 00 00")), 13);
    assert.equal(request.topics, null);
  });

  test("a response of Fetch version 4 with two batches", () => {
    const partition = { partitionIndex: 1, errorCode: 0, highWatermark: 5, lastStableOffset: 5 };
    const records = [Uint8Array.of(1, 2), Uint8Array.of(3)];
    const responses = [
      { topic: "t", topicId: NO_TOPIC_ID, partitions: [{ ...partition, records }] },
    ];
    const bytes = written((writer) => FETCH.encodeResponse(writer, { responses }, 4));
    const expected = hex(`
      00000000 00000001 0001 74 00000001
      00000001 0000 0000000000000005 0000000000000005 00000000 00000003 010203
    `);
    assert.deepEqual(bytes, expected);
  });

  test("a request of Produce version 9", () => {
    const bytes = hex("00 ffff 00007530 02 02 74 02 00000000 03 abcd 00 00 00");
    const request = PRODUCE.decodeRequest(new WireReader(bytes), 9);
    const partitionData = [{ index: 0, records: Buffer.of(0xab, 0xcd) }];
    const topicData = [{ name: "t", topicId: NO_TOPIC_ID, partitionData }];
    assert.deepEqual(request, { transactionalId: null, acks: -1, timeoutMs: 30_000, topicData });
  });
});

test("the list of APIs is ordered by key", () => {
  const keys = APIS.map(({ key }) => key);
  assert.deepEqual(
    keys,
    [...new Set(keys)].sort((a, b) => a - b),
  );
});

/** Calls `check` for the requests and the responses of each API in each version. */
function forEachMessage(check: (message: MessageKind, version: number) => void): void {
  for (const api of APIS) {
    for (let version = api.min; version <= api.max; version++) {
      for (const kind of messageKinds(api)) check(kind, version);
    }
  }
}

type MessageKind = ReturnType<typeof messageKinds>[number];

function messageKinds(api: Api) {
  return [
    {
      isRequest: true,
      table: api.table.request,
      decode: api.decodeRequest.bind(api),
      encode: api.encodeRequest.bind(api),
    },
    {
      isRequest: false,
      table: api.table.response,
      decode: api.decodeResponse.bind(api),
      encode: api.encodeResponse.bind(api),
    },
  ];
}

test("random messages of each version are equal after decoding", () => {
  const random = seededRandom(1);
  forEachMessage(({ table, decode, encode }, version) => {
    for (let run = 0; run < 20; run++) {
      const message = randomMessage(random, table, version);
      const bytes = written((writer) => encode(writer, message, version));
      const decoded = decode(new WireReader(bytes), version);
      assertIncludes(decoded, message);
      assert.deepEqual(
        written((writer) => encode(writer, decoded, version)),
        bytes,
      );
    }
  });
});

/** Checks all fields of `expected`. Others do not exist in the version. */
function assertIncludes(actual: unknown, expected: unknown): void {
  if (typeof expected !== "object" || expected === null || Buffer.isBuffer(expected)) {
    assert.deepEqual(actual, expected);
    return;
  }
  if (Array.isArray(expected)) assert.equal((actual as unknown[]).length, expected.length);
  for (const [name, value] of Object.entries(expected)) {
    assertIncludes((actual as Record<string, unknown>)[name], value);
  }
}

test("each truncated message is refused, and bytes after a request are ignored", () => {
  const random = seededRandom(2);
  forEachMessage(({ table, decode, encode, isRequest }, version) => {
    const message = randomMessage(random, table, version);
    const bytes = written((writer) => encode(writer, message, version));
    const longer = new WireReader(Buffer.concat([bytes, Buffer.of(1, 0, 255)]));
    if (isRequest) assertIncludes(decode(longer, version), message);
    else assert.throws(() => decode(longer, version), MALFORMED);
    for (let length = 0; length < Math.min(bytes.length, 100); length++) {
      assert.throws(() => decode(new WireReader(bytes.subarray(0, length)), version), MALFORMED);
    }
  });
});

/** Counts the values that are read, as a measure of time that does not depend on the machine. */
class CountingReader extends WireReader {
  steps = 0;
  override int8() {
    this.steps += 1;
    return super.int8();
  }
  override int16() {
    this.steps += 1;
    return super.int16();
  }
  override int32() {
    this.steps += 1;
    return super.int32();
  }
  override int64() {
    this.steps += 1;
    return super.int64();
  }
  override varint() {
    this.steps += 1;
    return super.varint();
  }
}

test("100,000 changed messages need no more steps than they have bytes", () => {
  const random = seededRandom(3);
  const samples: { bytes: Buffer; version: number; kind: MessageKind }[] = [];
  forEachMessage((kind, version) => {
    for (let run = 0; run < 3; run++) {
      const message = randomMessage(random, kind.table, version);
      const bytes = written((writer) => kind.encode(writer, message, version));
      if (bytes.length > 0) samples.push({ bytes, version, kind });
    }
  });
  const edges = [0, 1, 0x7f, 0x80, 0xff];
  let refused = 0;
  for (let run = 0; run < 100_000; run++) {
    const { bytes, version, kind } = samples[run % samples.length] as (typeof samples)[number];
    const changed = Buffer.from(bytes);
    for (let changes = 1 + below(random, 4); changes > 0; changes--) {
      // Most lengths are near the start. Changes within long byte values have no effect.
      const at = below(random, Math.min(changed.length, 64));
      changed[at] = edges[below(random, edges.length)] ?? 0;
    }
    const reader = new CountingReader(changed);
    try {
      kind.decode(reader, version);
    } catch (error) {
      assert.equal((error as { code?: unknown }).code, "INVALID_ARGUMENT");
      refused += 1;
    }
    assert.ok(reader.steps <= changed.length + 1, `${reader.steps} steps`);
  }
  assert.ok(refused > 10_000 && refused < 90_000, `${refused} messages were refused`);
});

test("a short request that declares 2^31 elements is refused at once", () => {
  const bytes = Buffer.alloc(100);
  bytes.writeInt32BE(2 ** 31 - 1);
  const reader = new CountingReader(bytes);
  assert.throws(() => METADATA.decodeRequest(reader, 1), {
    code: "INVALID_ARGUMENT",
    message:
      "the Metadata request (version 1) is malformed: " +
      "an array of 2147483647 elements exceeds the 96 bytes left",
  });
  assert.equal(reader.steps, 1);
});
