import assert from "node:assert/strict";
import { test } from "node:test";
import { Metadata, status as grpcStatus } from "@grpc/grpc-js";
import { ERROR_CODES, offsetOutOfRange, ProglogError, spanErrorOf } from "#base";
import type { ErrorCode } from "#base";
import { Log } from "../../../test/support/gen/log/v1/log_pb.ts";
import {
  codeOfGrpcStatus,
  fromServiceError,
  GRPC_STATUS,
  LOG_METHODS,
  STATUS_DETAILS_HEADER,
  toServiceError,
  WIRE_STATUS,
} from "./index.ts";
import * as baseLimits from "../../base/limits.ts";
import { encodeFields } from "./protobuf.ts";

const CODES = Object.keys(ERROR_CODES) as ErrorCode[];

test("the status codes are those of gRPC", () => {
  for (const [name, number] of Object.entries(GRPC_STATUS)) {
    assert.equal(number, grpcStatus[name as keyof typeof grpcStatus], name);
  }
});

test("spans have an error exactly if the HTTP status is a server error", () => {
  for (const code of CODES) {
    const error = spanErrorOf(new ProglogError(code, "why"));
    assert.equal(error, WIRE_STATUS[code].http < 500 ? undefined : "why", code);
  }
});

test("every error code reaches the client with its message, details and notAppended", () => {
  for (const code of CODES) {
    for (const notAppended of [false, true]) {
      const error = new ProglogError(code, `about ${code} – “ünï”`, {
        details: { first: "1", __proto__x: "ü" },
        notAppended,
      });
      const sent = toServiceError(error);
      assert.equal(sent.code, WIRE_STATUS[code].grpc);
      const restored = fromServiceError(sent);
      assert.equal(restored.code, code);
      assert.equal(restored.message, error.message);
      assert.deepEqual(restored.details, error.details);
      assert.equal(restored.notAppended, notAppended);
    }
  }
});

test("OFFSET_OUT_OF_RANGE has the book's localized text as its message too, with exact numbers", () => {
  const log = { lowestOffset: 3, highWatermark: 10 };
  const sent = toServiceError(offsetOutOfRange(2n ** 64n - 1n, log));
  assert.equal(sent.code, 11);
  assert.equal(sent.details, "The requested offset is outside of the log: 18446744073709551615");
  const { lowest, highest, next } = fromServiceError(sent).details;
  assert.deepEqual([lowest, highest, next], ["3", "9", "10"]);

  const bytes = sent.metadata.get(STATUS_DETAILS_HEADER)[0] as Buffer;
  assert.ok(bytes.includes("google.rpc.LocalizedMessage"));
  assert.ok(
    bytes.includes(encodeFields([1, Buffer.from("en-US")], [2, Buffer.from(sent.details)])),
  );
  assert.equal(WIRE_STATUS.OFFSET_OUT_OF_RANGE.http, 404);
});

test("text that a header cannot hold is shortened and made well-formed", () => {
  const error = new ProglogError("INVALID_ARGUMENT", "\ud800" + "x".repeat(1_000_000), {
    details: { text: "y".repeat(1_000_000) },
  });
  const sent = toServiceError(error);
  assert.doesNotThrow(() => encodeURI(sent.details));
  assert.ok(sent.details.length <= baseLimits.errorTextCharsMax);
  assert.ok((sent.metadata.get(STATUS_DETAILS_HEADER)[0] as Buffer).length < 8_192);
});

test("a long text fits into the headers that clients accept, in any script", () => {
  for (const char of ["語", "é", "😀", "%", " ", "x"]) {
    const text = char.repeat(2_000);
    const sent = toServiceError(new ProglogError("INVALID_ARGUMENT", text, { details: { text } }));
    const [status] = sent.metadata.get(STATUS_DETAILS_HEADER) as [Buffer];
    assert.ok(encodeURI(sent.details).length + status.toString("base64").length < 7_500, char);
    const restored = fromServiceError(sent);
    assert.ok(restored.message.length >= 100);
    for (const part of [restored.message, restored.details["text"] ?? ""]) {
      assert.equal(part, char.repeat(part.length / char.length), "no character is cut in two");
    }
  }
});

test("a foreign error gets the closest code", () => {
  const foreign = { code: 14, details: "no connection", metadata: new Metadata() };
  assert.equal(fromServiceError(foreign).code, "UNAVAILABLE");
  const large = { ...foreign, code: 8, details: "Received message larger than max (5 vs 4)" };
  assert.equal(fromServiceError(large).code, "BATCH_TOO_LARGE");
  assert.equal(fromServiceError({ ...foreign, code: 404 }).code, "INTERNAL");
  assert.equal(fromServiceError(new Error("?")).code, "INTERNAL");
  assert.equal(fromServiceError(undefined).code, "INTERNAL");
  for (const code of CODES) assert.ok(codeOfGrpcStatus(WIRE_STATUS[code].grpc));
});

test("malformed details, or those of another domain, are ignored", () => {
  for (const noise of [Buffer.from([1]), Buffer.from("noise"), Buffer.alloc(0)]) {
    const metadata = new Metadata();
    metadata.set(STATUS_DETAILS_HEADER, noise);
    assert.equal(fromServiceError({ code: 7, details: "", metadata }).code, "PERMISSION_DENIED");
  }
});

test("the methods are those of the proto files", () => {
  assert.deepEqual(
    Object.values(LOG_METHODS).map(({ path, requestStream, responseStream }) => ({
      path,
      requestStream,
      responseStream,
    })),
    Log.methods.map(({ name, parent, methodKind }) => ({
      path: `/${parent.typeName}/${name}`,
      requestStream: methodKind === "client_streaming" || methodKind === "bidi_streaming",
      responseStream: methodKind === "server_streaming" || methodKind === "bidi_streaming",
    })),
  );
});
