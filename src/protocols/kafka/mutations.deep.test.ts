/** A million mutated requests against the parsers of the Kafka protocol. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { below, ProglogError, seededRandom } from "#base";
import type { Random } from "#base";
import { Frames } from "./frames.ts";
import { APIS, decodeRequestHeader, encodeRequestHeader, findApi } from "./messages/index.ts";
import { randomMessage } from "./testing/random-message.ts";
import { takeFrames } from "./testing/take-frames.ts";
import { WireReader, WireWriter } from "./wire.ts";

const REQUESTS = 1_000_000;
/** Mutations of one request, before the next one is made. */
const ROUNDS = 50;

test("a million mutated requests are decoded or rejected", () => {
  const random = seededRandom(28);
  let decoded = 0;
  let rejected = 0;
  for (let made = 0; made < REQUESTS; made += ROUNDS) {
    const api = APIS[below(random, APIS.length)] ?? assert.fail("there are APIs");
    const apiVersion = api.min + below(random, api.max - api.min + 1);
    const writer = new WireWriter();
    encodeRequestHeader(writer, { apiKey: api.key, apiVersion, correlationId: 7, clientId: "c" });
    api.encodeRequest(writer, randomMessage(random, api.table.request, apiVersion), apiVersion);
    const original = Buffer.concat(writer.finish());
    for (let round = 0; round < ROUNDS; round++) {
      const bytes = mutated(original, random);
      try {
        const [frame] = takeFrames(new Frames(), bytes);
        if (frame === undefined) continue;
        const reader = new WireReader(frame);
        const header = decodeRequestHeader(reader);
        findApi(header.apiKey)?.decodeRequest(reader, header.apiVersion);
        decoded += 1;
      } catch (error) {
        assert.ok(error instanceof ProglogError, String(error));
        assert.equal(error.code, "INVALID_ARGUMENT");
        rejected += 1;
      }
    }
  }
  assert.ok(decoded > REQUESTS / 100 && rejected > REQUESTS / 100, `${decoded} ${rejected}`);
});

/** A request with its length in front, and a few changes in either. */
function mutated(original: Buffer, random: Random): Buffer {
  const bytes = Buffer.alloc(4 + original.length);
  bytes.writeInt32BE(original.length);
  original.copy(bytes, 4);
  for (let changes = 1 + below(random, 4); changes > 0; changes--) {
    // Rarely the length, which would end most attempts at once.
    const at = below(random, 20) === 0 ? below(random, 4) : 4 + below(random, original.length);
    const values = [0, 1, 0x7f, 0x80, 0xff, below(random, 256)];
    bytes[at] = values[below(random, values.length)] as number;
  }
  if (below(random, 10) > 0) return bytes;
  const cut = bytes.subarray(0, 4 + below(random, original.length));
  cut.writeInt32BE(cut.length - 4);
  return cut;
}
