import assert from "node:assert/strict";
import { test } from "node:test";
import { laneBytesMax, replay, StateWriter } from "./codec.ts";
import { hashBytes, hashNumbers } from "#base";
import type { GroupValue, LaneValue, SourceValue, StoredGroups } from "./values.ts";

const GROUP: GroupValue = {
  id: 1,
  name: "g",
  topic: "t",
  topicId: 5,
  owner: "ann",
  order: "key",
  epoch: 2 ** 53 - 1,
};
const SOURCE: SourceValue = {
  partition: -1,
  cursor: 300,
  skipped: 2,
  redriveTopicId: 9,
  redriveTo: 400,
};
const GRANT = { worker: "w", requestId: "r", leaseMs: 30_000, isEndless: true };
const LEASED: LaneValue = {
  key: 2 ** 52,
  from: 100,
  hasHead: true,
  count: 3,
  leasedTo: 101,
  sinceMs: 1_800_000_000_000,
  suspectTo: 0,
  endedSerial: 0,
  failures: 0,
  expiries: 0,
  expiredProbes: 0,
  notBeforeMs: 0,
  error: "",
  isDoomed: false,
  lease: { serial: 8, from: 100, to: 101, isProbe: false, grant: GRANT },
};
const TROUBLED: LaneValue = {
  key: -201,
  from: 200,
  hasHead: true,
  count: 1,
  leasedTo: 201,
  sinceMs: 7,
  suspectTo: 201,
  endedSerial: 4,
  failures: 1,
  expiries: 3,
  expiredProbes: 2,
  notBeforeMs: 6,
  error: "é",
  isDoomed: true,
  lease: { serial: 8, from: 200, to: 201, isProbe: true, grant: GRANT },
};

/** Stored data has these bytes. If this must change, the version must too. */
const RECORD =
  "01020401020100670100740a03000000616e6e00feffffffffffff1f030201d8040412a0060104808080808080801029c801060280c0e285e368100002010077010072e0d403010491031f900302020e9203080206040c0200c3a9100002050e";

function recordOf(write: (writer: StateWriter) => void): Uint8Array {
  const writer = new StateWriter();
  write(writer);
  return writer.finish();
}

function replayed(...records: Uint8Array[]): StoredGroups {
  const groups: StoredGroups = new Map();
  for (const [offset, record] of records.entries()) replay(groups, record, offset);
  return groups;
}

test("a record of version 1 has the same bytes and the same meaning", () => {
  const record = recordOf((writer) => {
    writer.deleted(2);
    writer.group(GROUP);
    writer.source(1, SOURCE, true);
    writer.lane(LEASED);
    writer.lane(TROUBLED);
    writer.closed(7);
  });
  assert.equal(Buffer.from(record).toString("hex"), RECORD);
  const lanes = new Map([LEASED, TROUBLED].map((lane) => [lane.key, lane]));
  const sources = new Map([[-1, { value: SOURCE, lanes }]]);
  assert.deepEqual(replayed(Buffer.from(RECORD, "hex")), new Map([[1, { value: GROUP, sources }]]));
});

test("the hashes in stored lanes and in tokens stay the same", () => {
  const key = new TextEncoder().encode("[customer-7]");
  assert.deepEqual(
    [hashBytes(key, 1, 11), hashNumbers([2 ** 52, -1, 7])],
    [2767359217114130, 8869436550844352],
  );
});

test("similar keys have different hashes", () => {
  const keys = Array.from({ length: 50_000 }, (_, at) => Buffer.from(`customer-${at}`));
  assert.equal(new Set(keys.map((key) => hashBytes(key, 0, key.length))).size, keys.length);
});

test("later records close lanes, clear sources and delete groups", () => {
  const first = Buffer.from(RECORD, "hex");
  const keysAfter = (write: (writer: StateWriter) => void): number[] => [
    ...(replayed(first, recordOf(write)).get(1)?.sources.get(-1)?.lanes.keys() ?? [0]),
  ];
  const close = (writer: StateWriter): void => {
    writer.group(GROUP);
    writer.source(1, SOURCE, false);
    writer.closed(LEASED.key);
  };
  assert.deepEqual(keysAfter(close), [TROUBLED.key]);
  assert.deepEqual(
    keysAfter((writer) => writer.source(1, SOURCE, true)),
    [],
  );
  assert.deepEqual(
    keysAfter((writer) => writer.deleted(1)),
    [0],
  );
});

test("a newer version, an unknown item and a truncated record are refused", () => {
  const cut = Buffer.from(RECORD, "hex").subarray(0, -1);
  for (const record of [[2], [1, 6], [1, 5, 0], [], cut]) {
    const expected = { code: "UNSUPPORTED_FORMAT", message: /^record 0 .*upgrade this server/ };
    assert.throws(() => replayed(Uint8Array.from(record)), expected);
  }
});

test("the largest lane is within its estimate", () => {
  const most = Number.MAX_SAFE_INTEGER;
  const text = "€".repeat(100);
  const grant = { worker: text, requestId: text, leaseMs: 3_600_000, isEndless: false };
  const lane = {
    key: most,
    from: most,
    hasHead: true,
    count: most,
    leasedTo: 0,
    sinceMs: most,
    suspectTo: most,
    endedSerial: most,
    failures: most,
    expiries: most,
    expiredProbes: most,
    notBeforeMs: most,
    error: "x".repeat(256),
    isDoomed: false,
    lease: { serial: most, from: 0, to: 0, isProbe: true, grant },
  };
  assert.ok(recordOf((writer) => writer.lane(lane)).length - 1 <= laneBytesMax(lane));
});
