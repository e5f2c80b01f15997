/** The handshake has the same bytes in all versions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FRAME_HEAD_BYTES, RAFT_MAGIC } from "./frame.ts";
import type { Frame } from "./frame.ts";
import { decodeHelloResponse, decodeHello, encodeHelloResponse, encodeHello } from "./hello.ts";
import type { Hello, HelloResponse, PeerIdentity } from "./hello.ts";

const MALFORMED = { code: "UNAVAILABLE", message: "the peer's handshake is malformed" };

function bytesOf(...fields: string[]): Buffer {
  return Buffer.from(fields.join("").replaceAll(" ", ""), "hex");
}

function bodyOf({ parts }: Frame): Buffer {
  return Buffer.concat(parts).subarray(RAFT_MAGIC.length + FRAME_HEAD_BYTES);
}

const FROM: PeerIdentity = {
  replicaId: 2 ** 32 + 3,
  featureLevelMax: 4,
  damaged: true,
  committedIndex: 5,
  name: "\uFEFFa",
  clusterName: "é",
  clusterId: "",
};
const FROM_HEX = "0300000001000000 04000000 01 0500000000000000 0400efbbbf61 0200c3a9 0000";
const HELLO: Hello = {
  protocolMin: 1,
  protocolMax: 258,
  channel: "data",
  from: FROM,
  to: { replicaId: 6, name: "b" },
  log: "l",
};
const HELLO_BYTES = bytesOf("0100 0201 01", FROM_HEX, "0600000000000000 010062 01006c");

test("a hello and its answers have the released bytes", () => {
  assert.deepEqual(bodyOf(encodeHello(HELLO)), HELLO_BYTES);
  assert.deepEqual(decodeHello(HELLO_BYTES), HELLO);
  const answers: [HelloResponse, Buffer][] = [
    [{ kind: "welcome", protocol: 1, from: FROM }, bytesOf("0000 0100", FROM_HEX)],
    [{ kind: "refused", rejection: "busy", text: "no" }, bytesOf("0900 02006e6f")],
  ];
  for (const [answer, bytes] of answers) {
    assert.deepEqual(bodyOf(encodeHelloResponse(answer)), bytes);
    assert.deepEqual(decodeHelloResponse(bytes), answer);
  }
});

test("the held level and the version follow the released bytes", () => {
  const from = { ...FROM, program: { heldLevel: 5, version: "1" } };
  const end = bytesOf("05000000 010031 09000000");
  const hello = Buffer.concat([HELLO_BYTES, end]);
  assert.deepEqual(bodyOf(encodeHello({ ...HELLO, from })), hello);
  assert.deepEqual(decodeHello(hello).from, from);
  const welcome = { kind: "welcome", protocol: 1, from } as const;
  const answer = Buffer.concat([bytesOf("0000 0100", FROM_HEX), end]);
  assert.deepEqual(bodyOf(encodeHelloResponse(welcome)), answer);
  assert.deepEqual(decodeHelloResponse(answer), welcome);
});

test("the fields after the version are optional, and ignored", () => {
  const from = { ...FROM, program: { heldLevel: 5, version: "1" } };
  const hello = Buffer.concat([HELLO_BYTES, bytesOf("05000000 010031")]);
  assert.deepEqual(decodeHello(hello).from, from);
  assert.deepEqual(decodeHello(Buffer.concat([hello, bytesOf("010203")])).from, from);
});

test("a text is cut after 255 bytes, also within a character, and can still be read", () => {
  const rejection = { kind: "refused", rejection: "busy", text: "é".repeat(200) } as const;
  const body = bodyOf(encodeHelloResponse(rejection));
  assert.deepEqual(body, bytesOf("0900 ff00", "c3a9".repeat(127), "c3"));
  assert.deepEqual(decodeHelloResponse(body), { ...rejection, text: `${"é".repeat(127)}\uFFFD` });
});

test("truncated bytes, longer texts and numbers above 2^53 are rejected", () => {
  for (let length = 0; length < HELLO_BYTES.length; length++) {
    assert.throws(() => decodeHello(HELLO_BYTES.subarray(0, length)), MALFORMED);
  }
  assert.throws(() => decodeHelloResponse(bytesOf("0900 0001", "61".repeat(256))), MALFORMED);
  assert.throws(() => decodeHello(HELLO_BYTES.with(11, 0x20)), MALFORMED);
});
