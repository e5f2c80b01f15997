/** Opens data directories of the first release with the current code. */
import assert from "node:assert/strict";
import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { startAgent } from "../../src/agent/index.ts";
import type { Agent } from "../../src/agent/index.ts";
import { inflateBounded } from "../../src/storage/compression/index.ts";
import { decodeBatch } from "../../src/base/index.ts";
import type { ProducerIdentity } from "../../src/base/index.ts";
import { makeFolder } from "../support/program.ts";
import { root } from "../support/root.ts";

interface ExpectedRecord {
  readonly offset: number;
  readonly timestampMs: number;
  readonly key: string | null;
  readonly value: string | null;
  readonly headers: readonly (readonly [string, string | null])[];
}

interface ExpectedProducer extends ProducerIdentity {
  readonly name: string;
  /** The next sequence number. */
  readonly sequence: number;
  readonly last: { readonly value: string; readonly sequence: number; readonly offset: number };
}

interface Expected {
  readonly lowestOffset: number;
  readonly highWatermark: number;
  readonly records: readonly ExpectedRecord[];
  readonly producers: readonly ExpectedProducer[];
}

const FIXTURE = join(root, "test", "fixtures", "format-1");
const expected = JSON.parse(readFileSync(join(FIXTURE, "expected.json"), "utf8")) as Readonly<
  Record<"clean" | "killed", Expected>
>;

const text = (bytes: Uint8Array | null): string | null =>
  bytes === null ? null : Buffer.from(bytes).toString();

async function recordsOf({ commitLog }: Agent): Promise<ExpectedRecord[]> {
  const records: ExpectedRecord[] = [];
  const { lowestOffset, highWatermark } = commitLog;
  for (let from = lowestOffset; from < highWatermark; from = lowestOffset + records.length) {
    for (const batch of await commitLog.read(from, 1_000_000)) {
      for (const record of decodeBatch(batch, { inflate: inflateBounded })) {
        if (record.offset < from) continue;
        const { offset, timestampMs, key, value, headers } = record;
        const plain = headers.map((header) => [header.key, text(header.value)] as const);
        records.push({ offset, timestampMs, key: text(key), value: text(value), headers: plain });
      }
    }
  }
  return records;
}

describe("a data directory of format version 1", () => {
  for (const name of ["clean", "killed"] as const) {
    test(`${name}: all records are present, and producers and appends continue`, async (t) => {
      const dataDir = join(makeFolder(t), "data");
      cpSync(join(FIXTURE, name), dataDir, { recursive: true });
      const { lowestOffset, highWatermark, records, producers } = expected[name];
      assert.ok(records.length > 0 && producers.length > 0);
      const settings = { dataDir, rpcPort: 0, bindAddr: "127.0.0.1:0" };
      await using server = await startAgent(settings);
      const { commitLog } = server;
      assert.deepEqual(
        [commitLog.lowestOffset, commitLog.highWatermark],
        [lowestOffset, highWatermark],
      );
      assert.deepEqual(await recordsOf(server), records);

      for (const { id, epoch, sequence, last } of producers) {
        const append = (value: string, at: number) =>
          commitLog.append({ value: Buffer.from(value) }, { stamp: { id, epoch, sequence: at } });
        const repeated = await append(last.value, last.sequence);
        assert.deepEqual([repeated.duplicate, repeated.baseOffset], [true, last.offset]);
        await assert.rejects(append("other", last.sequence), { code: "SEQUENCE_GAP" });
        assert.equal((await append("continued", sequence)).duplicate, false);
      }
      const named = producers.find((producer) => producer.name !== "") ?? assert.fail();
      const next = await commitLog.createProducer(named.name);
      assert.deepEqual(next, { id: named.id, epoch: named.epoch + 1 });
      const { baseOffset } = await commitLog.append({ value: null }, {});
      assert.equal(baseOffset, highWatermark + producers.length);

      await server.close();
      await using again = await startAgent(settings);
      assert.deepEqual((await recordsOf(again)).slice(0, records.length), records);
      assert.equal(again.commitLog.highWatermark, baseOffset + 1);
    });
  }
});
