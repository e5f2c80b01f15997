import assert from "node:assert/strict";
import { test } from "node:test";
import { jobs, readerOf, reasons, schemaOf } from "../testing/direct.ts";
import { PROTO2, PROTO3 } from "../testing/samples.ts";

const proto = (text: string) => schemaOf("PROTOBUF", text);
const message = (body: string) => proto(`syntax = "proto3"; message M { ${body} }`);

test("text and descriptor have one canonical text, which has the same descriptor", () => {
  for (const schema of [proto(PROTO2), proto(PROTO3)]) {
    const texts = jobs.parse(schema);
    const descriptor = jobs.serialize(schema);
    assert.deepEqual(jobs.parse(proto(descriptor)), texts);
    assert.equal(jobs.serialize(proto(texts.canonical)), descriptor);
  }
  const { normalized } = jobs.parse(message(".M b=2;int32 a=1;"));
  assert.equal(normalized, 'syntax = "proto3";\n\nmessage M {\n  int32 a = 1;\n  M b = 2;\n}\n');
});

test("Confluent's options need no import, and get one", () => {
  const body = `option (confluent.file_meta).doc = "a";
    message M {
      option (.confluent.message_meta) = { tags: ["b"] };
      int32 a = 1 [(confluent.field_meta) = { params: [{ key: "connect.type", value: "int16" }] }];
      enum E { option (confluent.enum_meta).doc = "c"; A = 0 [(confluent.enum_value_meta).doc = "d"]; }
    }`;
  for (const name of ["shop.public.items", "io.confluent.shop"]) {
    const head = `syntax = "proto3"; package ${name};`;
    const texts = jobs.parse(proto(head + body));
    assert.match(texts.canonical, /import "confluent\/meta.proto";.*int16/s);
    assert.deepEqual(jobs.parse(proto(`${head} import "confluent/meta.proto"; ${body}`)), texts);
  }
  const own = proto('syntax = "proto3"; import public "confluent/meta.proto";');
  const text = `syntax = "proto3"; import "own"; ${body}`;
  assert.doesNotMatch(jobs.parse(schemaOf("PROTOBUF", text, { own })).canonical, /meta.proto/);
  assert.throws(() => jobs.parse(message("int32 a = 1 [(confluent.other) = 1];")), /not defined/);
});

test("Protobuf with unknown fields is invalid, and is decoded without them", () => {
  const reader = readerOf(message("int32 a = 1; M m = 2; map<int32, int32> by = 3;"));
  const unknown = [120, 1, 114, 1, 200, 109, 0, 0, 0, 0];
  const bytes = [0, ...unknown, 8, 7, 18, unknown.length, ...unknown];
  assert.equal(reader.decode(bytes), '{"a":7,"m":{"a":0,"by":{}},"by":{}}');
  assert.match(reader.problem(bytes), /number 15/);
  assert.throws(() => reader.decode([0, 0, 1]), /number 0/);
  assert.throws(() => reader.decode([0, 26, 4, 120, 8, 16, 1]), /number 15/);
  const old = readerOf(
    proto("message M { enum E { A = 1; } optional E e = 1; optional int32 a = 2; }"),
  );
  assert.equal(old.decode([0, 8, 5, 16, 1]), '{"a":1}');
});

test("invalid .proto files are refused", () => {
  for (const [body, reason] of [
    ["int32 a = 1; int32 b = 1;", /twice/],
    ["int32 a = 1; int32 a = 2;", /twice/],
    ["int32 a = 19000;", /valid field number/],
    ["reserved 1; int32 a = 1;", /reserved/],
    ["N a = 1;", /"N" is not defined/],
    ["\nint32 a = 1", /line 2: expected ";"/],
    ["enum E { A = 1; }", /first value .* must be 0/],
    ["message M {".repeat(70), /64 levels/],
  ] as const) {
    assert.throws(() => jobs.parse(message(body)), reason);
  }
  assert.throws(
    () => jobs.parse(proto('import "a.proto";')),
    /not listed in the schema's references/,
  );
});

test("Protobuf's rules of compatibility name the field, also in a reference", () => {
  for (const [reader, writer, expected] of [
    ["int64 renamed = 1; M c = 3;", "bool a = 1; M b = 2;", /^$/],
    ["sint32 a = 1;", "int32 a = 1;", /^field "M.a": int32 cannot be read as sint32$/],
    ["int32 a = 1;", "repeated int32 a = 1;", /"M.a".*packed/],
    ["oneof o { M a = 1; M b = 2; }", "M a = 1;", /^$/],
    ["oneof o { M a = 1; M b = 2; }", "M a = 1; M b = 2;", /"M.b".*oneof/],
    ["oneof o { M a = 1; }", "oneof o { M a = 1; M b = 2; }", /"M.b".*is missing from the reader/],
    ["", "message N {}", /does not define the message M.N/],
  ] as const) {
    assert.match(reasons(message(reader), message(writer)), expected);
  }
  const using = (body: string) =>
    schemaOf("PROTOBUF", 'import "m"; message O { optional M m = 1; }', { m: message(body) });
  assert.match(reasons(using("string a = 1;"), using("float a = 1;")), /"M.a"/);
});

test("Protobuf is read by its message indexes, or without them", () => {
  const reader = readerOf(proto(PROTO3));
  assert.equal(
    reader.decode([4, 0, 0, 16, ...Array<number>(9).fill(255), 1]),
    '{"sku":"","count":"-9223372036854775808"}',
  );
  assert.equal(reader.decode([2, 2]), "{}");
  for (const index of [2, 4]) assert.equal(reader.decode([4, 0, index]), '{"text":""}');
  assert.equal(reader.decode([10, 1, 65]), reader.decode([0, 10, 1, 65]));
});

test("invalid Protobuf is refused with its field", () => {
  const order = readerOf(proto(PROTO3));
  const old = readerOf(proto(PROTO2));
  assert.match(order.problem([0, 8, 1]), /^id: .*wire type 0/);
  assert.match(order.problem([0, 18, 5, 18, 3, 10, 1, 200]), /^by_sku.value.sku: .*UTF-8/);
  assert.match(order.problem([0, 74, 3, 0, 0, 0]), /^weights: .*ends unexpectedly/);
  assert.match(order.problem([0, 120, 1]), /number 15/);
  assert.match(old.problem([0]), /^id: is required/);
  assert.match(old.problem([0, 8, 1, 40, 3]), /^kind: /);
  assert.equal(old.problem([0, 8, 1, 40, 1, 160, 6, 1]), "");
});
