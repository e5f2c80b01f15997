/** The codecs of Work against those of protobuf's library, and with random bytes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import fc from "fast-check";
import { CONSUMER_ORDERS, ProglogError } from "#base";
import type { WorkRequest, WorkResponse, WorkResult } from "#base";
import {
  WorkRequestSchema,
  WorkResponseSchema,
  WorkResult_Outcome,
  WorkSettings_Edge,
  WorkSettings_Order,
} from "../../../test/support/gen/log/v1/log_pb.ts";
import * as api from "./index.ts";
import * as baseLimits from "../../base/limits.ts";

const RUNS = { numRuns: 60 };
const OUTCOMES = ["done", "fail", "reject", "release", "extend"] as const;
const INVALID = { code: "INVALID_ARGUMENT" };

const shape = <T>(model: { [K in keyof T]: fc.Arbitrary<T[K]> }): fc.Arbitrary<T> =>
  fc.record(model, { noNullPrototype: true });
const maybe = <T>(of: fc.Arbitrary<T>): fc.Arbitrary<T | undefined> =>
  fc.option(of, { nil: undefined });
const few = <T>(of: fc.Arbitrary<T>, minLength = 0): fc.Arbitrary<T[]> =>
  fc.array(of, { minLength, maxLength: 3 });
const number = fc.oneof(fc.constantFrom(0, 127, 128, 2 ** 32), fc.maxSafeNat());
const u32 = fc.oneof(fc.constantFrom(0, 1, 2 ** 32 - 1), fc.nat());
const text = fc.string({ unit: fc.constantFrom("a", "é", "🍏"), maxLength: 70, size: "max" });
const name = text.map((end) => `t${end}`);
const bytes = fc.option(
  fc.uint8Array({ maxLength: 200, size: "max" }).map((array) => Buffer.from(array)),
);
const header = shape({ key: text, value: bytes });
const epoch = maybe(fc.integer({ min: 1 }));

const request: fc.Arbitrary<WorkRequest> = shape({
  topic: name,
  topicEpoch: epoch,
  group: text,
  worker: text,
  requestId: text,
  results: few(
    shape({
      lease: text,
      offset: number,
      outcome: fc.constantFrom(...OUTCOMES),
      delayMs: maybe(fc.nat(2 ** 31)),
      error: maybe(name),
      outputs: maybe(
        few(
          shape({
            topic: name,
            partition: maybe(u32),
            record: shape({
              value: bytes,
              key: bytes,
              headers: few(header, 1),
              timestampMs: number,
            }),
          }),
          1,
        ),
      ),
    }),
  ),
  maxLeases: u32,
  runRecords: u32,
  waitMs: u32,
  settings: shape({
    from: maybe(
      fc.oneof(
        fc.constantFrom("start" as const, "end" as const),
        fc.date({ noInvalidDate: true }),
        few(number),
      ),
    ),
    order: maybe(fc.constantFrom(...CONSUMER_ORDERS)),
    attempts: maybe(fc.oneof(u32, fc.constant(Infinity))),
    delayMsMin: maybe(u32),
    delayMsMax: maybe(u32),
    leaseMs: maybe(u32),
  }),
});

const response: fc.Arbitrary<WorkResponse> = shape({
  leases: few(
    shape({
      lease: text,
      topic: text,
      partition: u32,
      attempt: u32,
      records: few(
        shape({
          offset: number,
          term: number,
          timestampMs: fc.maxSafeInteger(),
          key: bytes,
          value: bytes,
          headers: few(header),
        }),
      ),
    }),
  ),
  refused: few(
    shape({
      lease: text,
      error: fc
        .tuple(text, text)
        .map(([message, topic]) => new ProglogError("LEASE_LOST", message, { details: { topic } })),
    }),
  ),
  lagRecords: number,
  topicEpoch: epoch,
});

/** Without absent fields and the classes of bytes. `skipped` fields are left out too. */
function plain(value: unknown, skipped: readonly string[] = []): unknown {
  if (value instanceof Uint8Array) return [...value];
  if (value instanceof ProglogError) return [value.code, value.message, { ...value.details }];
  if (Array.isArray(value)) return value.map((entry) => plain(entry, skipped));
  if (typeof value !== "object" || value === null || value instanceof Date) return value;
  const isRecord = "timestampMs" in value;
  return Object.fromEntries(
    Object.entries(value)
      .filter(([field, inner]) => inner !== undefined && !(isRecord && skipped.includes(field)))
      .map(([field, inner]) => [field, plain(inner, skipped)]),
  );
}

function nameIn(names: Readonly<Record<string, number>>, value: unknown): string | undefined {
  return Object.keys(names)
    .find((each) => names[each] === value)
    ?.toLowerCase();
}

const DONE: WorkResult = { lease: "l", offset: 7, outcome: "done" };
const CALL: WorkRequest = {
  topic: "orders",
  group: "billing",
  worker: "w",
  requestId: "r",
  results: [],
  maxLeases: 2,
  runRecords: 3,
  waitMs: 4,
  settings: {},
};

test("requests and answers of Work pass through the generated codec unchanged", () => {
  const options = { readUnknownFields: false };
  fc.assert(
    fc.property(request, (sent) => {
      const message = fromBinary(WorkRequestSchema, api.encodeWorkRequest(sent), options);
      const received = api.decodeWorkRequest(toBinary(WorkRequestSchema, message));
      assert.deepEqual(plain(received, ["offset", "term"]), plain(sent));
    }),
    RUNS,
  );
  fc.assert(
    fc.property(response, (sent) => {
      const message = fromBinary(WorkResponseSchema, api.encodeWorkResponse(sent), options);
      const received = api.decodeWorkResponse(toBinary(WorkResponseSchema, message));
      assert.deepEqual(plain(received), plain(sent));
    }),
    RUNS,
  );
});

test("the fields and enums of Work have the meanings of the proto file", () => {
  const results = OUTCOMES.map((outcome) => ({ lease: "l", offset: 7, outcome }));
  for (const order of CONSUMER_ORDERS) {
    const settings = { from: "end", order, attempts: Infinity, delayMsMin: 5, leaseMs: 6 } as const;
    const sent = api.encodeWorkRequest({ ...CALL, results, settings });
    const got = fromBinary(WorkRequestSchema, sent);
    assert.deepEqual(
      [got.log, got.group, got.worker, got.requestId, got.maxLeases, got.runRecords, got.waitMs],
      ["orders", "billing", "w", "r", 2, 3, 4],
    );
    const outcomes = got.results.map(({ outcome }) => nameIn(WorkResult_Outcome, outcome));
    assert.deepEqual(outcomes, OUTCOMES);
    assert.ok(got.settings);
    assert.equal(nameIn(WorkSettings_Order, got.settings.order), order);
    assert.deepEqual(got.settings.from, { case: "fromEdge", value: WorkSettings_Edge.END });
    assert.deepEqual(got.settings.attemptLimit, { case: "unlimitedAttempts", value: true });
    assert.deepEqual([got.settings.delayMsMin, got.settings.leaseMs], [5, 6]);
  }
});

test("a call with too many results, outputs or offsets is refused while it is decoded", () => {
  const output = { topic: "t", record: { value: null } };
  const calls = (extra: number): Partial<WorkRequest>[] => [
    { results: Array.from({ length: baseLimits.workResultsMax + extra }, () => DONE) },
    {
      results: [1 + extra, baseLimits.workOutputsMax - 1].map((length) => ({
        ...DONE,
        outputs: Array.from({ length }, () => output),
      })),
    },
    { settings: { from: Array.from({ length: baseLimits.topicPartitionsMax + extra }, () => 1) } },
  ];
  for (const call of calls(0)) api.decodeWorkRequest(api.encodeWorkRequest({ ...CALL, ...call }));
  for (const call of calls(1)) {
    const sent = api.encodeWorkRequest({ ...CALL, ...call });
    assert.throws(() => api.decodeWorkRequest(sent), { ...INVALID, message: /too many/ });
  }
});

test("a number that its field cannot hold is refused, and so is a result without an outcome", () => {
  for (const delayMs of [-1, 0.5, 2 ** 32, NaN]) {
    const call = { ...CALL, results: [{ ...DONE, delayMs }] };
    assert.throws(() => api.encodeWorkRequest(call), { ...INVALID, message: /^"delay_ms"/ });
  }
  assert.throws(() => api.decodeWorkRequest(Buffer.from([0x22, 0])), INVALID);
});

test("any bytes are a message of Work, or INVALID_ARGUMENT", () => {
  const damaged = fc
    .tuple(
      fc.oneof(request.map(api.encodeWorkRequest), response.map(api.encodeWorkResponse)),
      u32,
      u32,
    )
    .map(([sent, at, byte]) => sent.map((old, index) => (index === at % sent.length ? byte : old)));
  fc.assert(
    fc.property(damaged, (sent) => {
      for (const decode of [api.decodeWorkRequest, api.decodeWorkResponse]) {
        try {
          decode(sent);
        } catch (error) {
          assert.equal(error instanceof ProglogError && error.code, "INVALID_ARGUMENT");
        }
      }
    }),
    RUNS,
  );
});
