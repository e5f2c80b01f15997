import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";
import fc from "fast-check";
import { ProglogError, putU32 } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import {
  ENDS,
  KINDS,
  logWire,
  peerMessage,
  raftMessage,
  recordsEntry,
} from "../testing/peer-messages.ts";
import { FRAME_HEAD_BYTES, PeerFrameReader, RAFT_MAGIC, sealFrame } from "./frame.ts";
import {
  decodeHelloResponse,
  decodeHello,
  encodeHelloResponse,
  encodeHello,
  REJECTIONS,
} from "./hello.ts";
import type { Hello, PeerIdentity } from "./hello.ts";
import { channelOf } from "./message.ts";
import type { PeerMessage } from "./message.ts";
import { RaftCodec } from "./raft-codec.ts";
import { RAFT_LAYOUTS, OTHER_CODES } from "./raft-layout.ts";

const codec = new RaftCodec(logWire);

/** The bodies in a stream that arrives in chunks of these lengths, repeatedly. */
function bodiesOf(stream: Uint8Array, chunks: readonly number[] = [stream.length]): Uint8Array[] {
  const reader = new PeerFrameReader(baseLimits.peerFrameBytesMax);
  const bodies: Uint8Array[] = [...reader.read(RAFT_MAGIC)];
  let at = 0;
  for (let piece = 0; at < stream.length; piece++) {
    const length = Math.max(1, chunks[piece % chunks.length] ?? 1);
    bodies.push(...reader.read(stream.subarray(at, at + length)));
    at += length;
  }
  return bodies;
}

function bytesOf(message: Parameters<typeof codec.encode>[0]): Buffer {
  const { parts, bytes } = codec.encode(message);
  const all = Buffer.concat(parts);
  assert.equal(all.length, bytes);
  return all;
}

/** Decodes, or is refused. Any other error fails the test. */
function survives(decode: () => unknown): "decoded" | "refused" {
  try {
    decode();
    return "decoded";
  } catch (error) {
    assert.ok(error instanceof ProglogError, String(error));
    return "refused";
  }
}

describe("the format of messages between replicas", () => {
  for (const kind of KINDS) {
    test(`${kind} is equal after encoding and decoding`, () => {
      const property = fc.property(raftMessage(kind), (message) => {
        const [body] = bodiesOf(bytesOf(message));
        assert.ok(body !== undefined);
        assert.deepEqual(plain(codec.decode(body, ENDS)), plain(message));
      });
      fc.assert(property, { numRuns: 50 });
    });
  }

  test("consecutive messages are decoded in order, with any chunks", () => {
    const property = fc.property(
      fc.array(peerMessage, { minLength: 1, maxLength: 5 }),
      fc.array(fc.integer({ min: 1, max: 300 }), { minLength: 1, maxLength: 5 }),
      (messages, chunks) => {
        const bodies = bodiesOf(Buffer.concat(messages.map(bytesOf)), chunks);
        const decoded = bodies.map((body) => plain(codec.decode(body, ENDS)));
        assert.deepEqual(decoded, messages.map(plain));
      },
    );
    fc.assert(property, { numRuns: 100 });
  });

  test("an entry has the same bytes as in the log, and a large one is not copied", () => {
    const small = recordsEntry(1, 10);
    const large = recordsEntry(2, limits.peerCopyBytesMax + 1);
    const entries = [small, large, recordsEntry(3, 7)];
    const { parts } = codec.encode({ kind: "fetchedEntries", ...ENDS, request: 1, entries });
    assert.ok(parts.includes(large.payload));
    const [body] = bodiesOf(Buffer.concat(parts));
    let at = 32;
    for (const entry of entries) {
      const read = logWire.read(body as Uint8Array, at);
      assert.deepEqual(plain(read.entry), plain(entry));
      at = read.end;
    }
    assert.equal(at, body?.length);
  });

  test("a frame has the documented format", () => {
    const { from, to, log } = ENDS;
    const numbers = { index: 0x0102, hintIndex: 3, hintTerm: 4, damageId: 2 ** 40 };
    const message = {
      kind: "appendEntriesResponse",
      from,
      to,
      term: 5,
      rejected: true,
      ...numbers,
    } as const;
    const bytes = bytesOf({ kind: "raft", log, from, to, message, freeBytes: 9 });
    const words = [
      ["38000000", "crc32"],
      ["15", "01", "0000", "00000000"],
      ["0500000000000000", "0900000000000000"],
      ["0201000000000000", "0300000000000000", "0400000000000000", "0000000000010000"],
    ];
    const checksum = bytes.subarray(4, 8).toString("hex");
    assert.equal(bytes.toString("hex"), words.flat().join("").replace("crc32", checksum));
  });

  test("the fields of each kind are in the documented order", () => {
    const page = readFileSync(
      new URL("../../../../docs/internals/format.md", import.meta.url),
      "utf8",
    );
    for (const [kind, { code, numbers, flag = "", tail }] of Object.entries(RAFT_LAYOUTS)) {
      const row = page.split("\n").find((line) => line.includes(`| \`${kind}\` `));
      const cells = row?.split("|").map((cell) => cell.trim().replaceAll("`", "")) ?? [];
      const isMarker = tail === "snapshot";
      const listed = isMarker ? "index, term, length of the configuration" : numbers.join(", ");
      const rest = isMarker ? "marker" : (tail ?? "");
      assert.deepEqual(cells, ["", String(code), kind, cells[3], listed, flag, rest, ""]);
      const channel = channelOf({ kind: "raft", message: { kind } } as never);
      assert.equal(cells[3], channel);
    }
  });

  test("if the entries do not fit into a frame, the first ones are sent", () => {
    const count = Math.ceil(baseLimits.peerEntriesBytesMax / logWire.headerBytes);
    const noops = Array.from({ length: count }, (_, at) => recordsEntry(at + 1, 0));
    const bytes = bytesOf({ kind: "fetchedEntries", ...ENDS, request: 1, entries: noops });
    assert.ok(bytes.length <= baseLimits.peerEntriesBytesMax);
    const message = codec.decode(bodiesOf(bytes)[0] as Uint8Array, ENDS);
    assert.ok(message.kind === "fetchedEntries");
    assert.ok(message.entries.length > count - 100 && message.entries.length < count);
    assert.equal(message.entries.at(-1)?.index, message.entries.length);
  });

  test("a marker with 100,000 topics fits into a frame", () => {
    const [message] = fc.sample(raftMessage("installSnapshot"), { numRuns: 1, seed: 1 });
    assert.ok(message?.kind === "raft" && message.message.kind === "installSnapshot");
    const data = message.message.snapshot.data as { state: Uint8Array };
    const state = new Uint8Array(baseLimits.topicStateBytesMax);
    const snapshot = { ...message.message.snapshot, data: { ...data, state } };
    const large = { ...message, message: { ...message.message, snapshot } } as PeerMessage;
    const [body] = bodiesOf(bytesOf(large));
    const decoded = codec.decode(body as Uint8Array, ENDS);
    assert.ok(decoded.kind === "raft" && decoded.message.kind === "installSnapshot");
    const received = decoded.message.snapshot.data as { state: Uint8Array };
    assert.equal(received.state.length, state.length);
  });

  test("the numbers of the kinds are unique and unchanged", () => {
    const codes = [
      ...Object.values(RAFT_LAYOUTS).map(({ code }) => code),
      ...Object.values(OTHER_CODES),
    ];
    assert.equal(new Set(codes).size, codes.length);
    assert.deepEqual(codes, [...range(16, 29), 1, 2, 48, 49, 50, 51]);
  });

  test("unknown kinds, flags and entry types are refused as unsupported", () => {
    const [heartbeat] = fc.sample(raftMessage("heartbeat"), { numRuns: 1, seed: 1 });
    const body = bodiesOf(bytesOf(heartbeat as never))[0] as Uint8Array;
    for (const [at, value] of [
      [0, 200],
      [0, 0],
      [1, 2],
    ] as const) {
      const changed = Uint8Array.from(body);
      changed[at] = value;
      assert.throws(() => codec.decode(changed, ENDS), { code: "UNSUPPORTED_FORMAT" });
    }
    const entries = [{ ...recordsEntry(1, 1), type: 42 as never }];
    const fetched = bytesOf({ kind: "fetchedEntries", ...ENDS, request: 1, entries });
    const [unknown] = bodiesOf(fetched);
    assert.throws(() => codec.decode(unknown as never, ENDS), { code: "UNSUPPORTED_FORMAT" });
  });

  test("an impossible number of entries is refused before memory is allocated", () => {
    const fetched = bytesOf({ kind: "fetchedEntries", ...ENDS, request: 1, entries: [] });
    const body = bodiesOf(fetched)[0] as Uint8Array;
    putU32(body, 4, 0xffff_ffff);
    assert.throws(() => codec.decode(body, ENDS), { code: "UNAVAILABLE" });
  });

  test("a frame with length 0, or above the limit, is refused after its first four bytes", () => {
    for (const length of [0, baseLimits.peerFrameBytesMax, 0xffff_ffff]) {
      const head = new Uint8Array(FRAME_HEAD_BYTES);
      putU32(head, 0, length);
      assert.throws(() => bodiesOf(head), { code: "UNAVAILABLE" });
      assert.throws(() => bodiesOf(head, [3]), { code: "UNAVAILABLE" });
    }
  });

  const cut = fc.tuple(fc.nat(), fc.nat(255), fc.nat(3));
  const messageWithCuts = fc.tuple(peerMessage, fc.array(cut, { minLength: 5, maxLength: 5 }));

  test("10,000 modified frames cause no crash, and none passes the checksum", () => {
    const outcomes = { decoded: 0, refused: 0 };
    for (const [message, cuts] of fc.sample(messageWithCuts, 2_000)) {
      const bytes = bytesOf(message);
      for (const [position, value, manner] of cuts) {
        const changed = mutate(bytes, position, value, manner);
        const outcome = survives(() => {
          const bodies = bodiesOf(changed);
          for (const body of bodies) codec.decode(body, ENDS);
          // Truncated frames, and bytes after a complete one, only wait for more data.
          assert.ok(changed.equals(bytes) || manner >= 2 || bodies.length === 0);
        });
        outcomes[outcome] += 1;
      }
    }
    assert.equal(outcomes.decoded + outcomes.refused, 10_000);
    assert.ok(outcomes.refused > 3_000, JSON.stringify(outcomes));
  });

  test("10,000 modified bodies with a valid checksum are decoded or refused", () => {
    const outcomes = { decoded: 0, refused: 0 };
    for (const [message, cuts] of fc.sample(messageWithCuts, 2_000)) {
      const body = bytesOf(message).subarray(FRAME_HEAD_BYTES);
      for (const [position, value, manner] of cuts) {
        const changed = mutate(body, position % 120, value, manner);
        outcomes[survives(() => codec.decode(changed, ENDS))] += 1;
      }
    }
    assert.equal(outcomes.decoded + outcomes.refused, 10_000);
    assert.ok(outcomes.refused > 3_000 && outcomes.decoded > 500, JSON.stringify(outcomes));
  });
});

describe("the handshake", () => {
  const identity: fc.Arbitrary<PeerIdentity> = fc.record({
    clusterName: fc.constantFrom("proglog", ""),
    clusterId: fc.constantFrom("", "0123456789abcdef0123456789abcdef"),
    name: fc.string({ unit: "grapheme", maxLength: 20, size: "max" }),
    replicaId: fc.maxSafeNat(),
    featureLevelMax: fc.nat(2 ** 32 - 1),
    program: fc.record({
      heldLevel: fc.nat(2 ** 32 - 1),
      version: fc.string({ maxLength: 20, size: "max" }),
    }),
    damaged: fc.boolean(),
    committedIndex: fc.maxSafeNat(),
  });
  const hello: fc.Arbitrary<Hello> = fc
    .record({
      protocolMin: fc.nat(100),
      more: fc.nat(100),
      channel: fc.constantFrom("control" as const, "data" as const),
      from: identity,
      to: fc.record({ name: fc.constant("b"), replicaId: fc.maxSafeNat() }),
      log: fc.constant("default"),
    })
    .map(({ more, ...rest }) => ({ ...rest, protocolMax: rest.protocolMin + more }));
  const body = (frame: { readonly parts: readonly Uint8Array[] }): Uint8Array =>
    bodiesOf(Buffer.concat(frame.parts).subarray(RAFT_MAGIC.length))[0] as Uint8Array;

  test("hello and welcome are equal after decoding, even with additional bytes", () => {
    const property = fc.property(hello, fc.uint8Array({ maxLength: 9 }), (value, later) => {
      const said = body(encodeHello(value));
      assert.deepEqual(plain(decodeHello(said)), plain(value));
      assert.deepEqual(plain(decodeHello(Buffer.concat([said, later]))), plain(value));
      const welcome = { kind: "welcome", protocol: 1, from: value.from } as const;
      assert.deepEqual(
        plain(decodeHelloResponse(body(encodeHelloResponse(welcome)))),
        plain(welcome),
      );
    });
    fc.assert(property);
  });

  test("each rejection has its number, and unknown ones become `other`", () => {
    for (const [position, rejection] of REJECTIONS.entries()) {
      const refused = { kind: "refused", rejection, text: "because" } as const;
      const bytes = body(encodeHelloResponse(refused));
      assert.equal(bytes[0], position + 1);
      assert.deepEqual(decodeHelloResponse(bytes), refused);
    }
    const later = Uint8Array.of(77, 0, 1, 0, 120);
    assert.deepEqual(decodeHelloResponse(later), {
      kind: "refused",
      rejection: "other",
      text: "x",
    });
  });

  test("modified, truncated or random handshakes cause no crash", () => {
    const [said] = fc
      .sample(hello, { numRuns: 1, seed: 3 })
      .map((value) => body(encodeHello(value)));
    const property = fc.property(fc.nat(), fc.nat(255), fc.nat(3), (position, value, manner) => {
      const changed = mutate(Buffer.from(said as Uint8Array), position, value, manner);
      survives(() => decodeHello(changed));
      survives(() => decodeHelloResponse(changed));
    });
    fc.assert(property, { numRuns: 2_000 });
    const random = fc.property(fc.uint8Array({ maxLength: 200, size: "max" }), (bytes) => {
      survives(() => decodeHello(bytes));
      survives(() => decodeHelloResponse(bytes));
    });
    fc.assert(random, { numRuns: 2_000 });
  });

  test("a large payload that changes in memory after its first checksum fails the check of the frame", () => {
    const entry = recordsEntry(1, 100_000);
    const message = { kind: "fetchedEntries", ...ENDS, request: 1, entries: [entry] } as const;
    assert.equal(bodiesOf(bytesOf(message)).length, 1);
    entry.payload[50_000] = ~(entry.payload[50_000] as number);
    assert.throws(() => bodiesOf(bytesOf(message)), /a frame has an invalid checksum/);
  });

  test("a frame created from several parts equals one created from a single part", () => {
    const one = new Uint8Array(12).fill(1);
    const two = new Uint8Array(5).fill(2);
    const apart = Buffer.concat(sealFrame([one.slice(), two]).parts);
    const together = Buffer.concat(sealFrame([Buffer.concat([one, two])]).parts);
    assert.deepEqual(apart, together);
  });
});

/** Changes, removes, truncates or appends bytes. */
function mutate(bytes: Buffer, position: number, value: number, manner: number): Buffer {
  const at = position % bytes.length;
  const changed = Buffer.from(bytes);
  if (manner === 0) changed[at] = value;
  else if (manner === 1) return Buffer.concat([bytes.subarray(0, at), bytes.subarray(at + 1)]);
  else if (manner === 2) return changed.subarray(0, at);
  else return Buffer.concat([bytes, Buffer.alloc(1 + (value % 50), value)]);
  return changed;
}

/** Converts payloads, so that views and own buffers are equal. */
function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString("hex");
  if (Array.isArray(value)) return value.map(plain);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, plain(each)]));
}

function range(from: number, to: number): number[] {
  return Array.from({ length: to - from + 1 }, (_, at) => from + at);
}
