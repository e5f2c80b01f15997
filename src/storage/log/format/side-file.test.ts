import assert from "node:assert/strict";
import { test } from "node:test";
import { FEATURE_LEVEL_MAX, snapshotOf, soleVoter } from "#base";
import { TurnCounter } from "../../../../test/support/turn-counter.ts";
import * as limits from "../limits.ts";
import { decodeSide, decodeSideHead, encodeSide, encodeSideInTurns } from "./side-file.ts";
import type { Side } from "./side-file.ts";

const side: Side = {
  firstIndex: 77,
  previousTerm: 3,
  nextOffset: 5000,
  appendedAt: 1_700_000_000_000,
  salt: Uint8Array.from([1, 2, 3, 4, 5, 6, 7, 8]),
  logStart: { index: 5, offset: 40, retentionBytes: 10, retentionMs: 20 },
  featureLevel: 0,
  previousFirstIndex: 50,
  previousBytes: 4096,
  previousDefaultBytes: 1_001,
  commitIndex: 70,
  topicBytes: 600,
  configurationIndex: 60,
  configuration: soleVoter({ replicaId: 2 ** 52 + 1, name: "one" }),
  state: Uint8Array.from([9, 8, 7]),
};

test("a side file is equal after decoding, and every changed bit is detected", () => {
  const bytes = encodeSide(side);
  assert.deepEqual(decodeSide(bytes), side);
  for (let bit = 0; bit < bytes.length * 8; bit++) {
    const bad = bytes.slice();
    bad[bit >> 3] = (bad[bit >> 3] as number) ^ (1 << (bit & 7));
    assert.equal(decodeSide(bad), undefined, `bit ${bit}`);
  }
  for (let length = 0; length < bytes.length; length++) {
    assert.equal(decodeSide(bytes.slice(0, length)), undefined);
  }
});

test("a feature level of a newer version is rejected", () => {
  const featureLevel = FEATURE_LEVEL_MAX + 1;
  const bytes = encodeSide({ ...side, featureLevel });
  const refused = {
    code: "UNSUPPORTED_FORMAT",
    message: new RegExp(`feature level ${featureLevel}`),
  };
  assert.throws(() => decodeSideHead(bytes), refused);
  assert.throws(() => decodeSide(bytes), refused);
});

test("the head can be decoded if the rest is damaged", () => {
  const bytes = encodeSide(side);
  bytes[bytes.length - 1] = 0;
  assert.equal(decodeSide(bytes), undefined);
  assert.equal(decodeSideHead(bytes)?.nextOffset, 5000);
});

test("a large state is encoded over several turns, to the same bytes", async () => {
  const step = limits.sideBytesPerTurn;
  const pieces = [0, 5, 3 * step + 1, 0, step - 6, step].map((length, at) =>
    Buffer.alloc(length, `piece ${at}`),
  );
  using counter = new TurnCounter();
  const bytes = await encodeSideInTurns({ ...side, state: snapshotOf(pieces) });
  assert.ok(counter.turns >= 3, `${counter.turns} turns`);
  assert.ok(Buffer.from(bytes).equals(encodeSide({ ...side, state: Buffer.concat(pieces) })));
  assert.deepEqual(await encodeSideInTurns(side), encodeSide(side));
});
