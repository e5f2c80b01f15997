import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import * as codecs from "../../src/api/codecs/index.ts";
import { ElementBudget, limits, recordSize, requestElementLimit } from "../../src/base/index.ts";
import { encodeFields } from "../../src/api/codecs/protobuf.ts";

const MAIN = fileURLToPath(new URL("inflated/main.ts", import.meta.url));
const HEAP_MIB = 128;
const SEED = process.env["INFLATION_SEED"] ?? "1";

/** These fields show that the search through the tables reaches each kind of list. */
const EXPECTED: Readonly<Record<string, readonly string[]>> = {
  grpc: [
    "Produce.record.headers",
    "Work.results.outputs.delayed.record.headers",
    "CreateTopic.settings",
    "ConsumeTopic.offsets",
  ],
  kafka: ["Fetch.topics.partitions", "ListConfigResources.resourceTypes", "tagged fields"],
  json: ["records.emptyLists", "registry.objects"],
  peers: ["forward.headers", "raft.entries"],
};

for (const [protocol, fields] of Object.entries(EXPECTED)) {
  test(`${protocol}: each inflated list is rejected within a heap of ${HEAP_MIB} MiB`, (t) => {
    const args = [`--max-old-space-size=${HEAP_MIB}`, "--import", "tsx", MAIN, protocol, SEED];
    const { status, stdout, stderr } = spawnSync(process.execPath, args, {
      encoding: "utf8",
      timeout: 300_000,
    });
    const names = stdout.trim().split("\n");
    assert.equal(status, 0, `${names.at(-1)} with INFLATION_SEED=${SEED}: ${stderr}`);
    for (const field of fields) assert.ok(names.includes(field), `${field} was inflated`);
    t.diagnostic(`${names.length} requests`);
  });
}

function recordWith(headers: number): Buffer {
  const header = encodeFields([11, Buffer.alloc(0)]);
  return encodeFields([1, Buffer.alloc(headers * header.length, header)]);
}

test("the limit for headers is exact, even if protobuf merges a record from several parts", () => {
  const full = recordWith(limits.recordHeadersMax);
  assert.equal(codecs.decodeProduceRequest(full).record.headers?.length, limits.recordHeadersMax);
  assert.throws(() => codecs.decodeProduceRequest(Buffer.concat([full, recordWith(1)])), {
    code: "INVALID_ARGUMENT",
    message: "a record has too many headers; at most 1000 are allowed",
  });
});

test("a Work request with the most headers that fit into the outputs of a record is decoded", () => {
  const output = encodeFields([6, recordWith(limits.recordHeadersMax)]);
  const { record } = codecs.decodeProduceRequest(recordWith(limits.recordHeadersMax));
  const count = Math.floor(limits.largeBatchBytesMax / recordSize(record));
  const outcomeDone = Buffer.of(3 << 3, 1);
  const result = Buffer.concat([outcomeDone, Buffer.alloc(count * output.length, output)]);
  const budget = new ElementBudget(requestElementLimit(limits.workElementsMax));
  const { results } = codecs.decodeWorkRequest(encodeFields([4, result]), budget);
  assert.equal(results[0]?.outputs?.length, count);
});

test("a response can have more elements than a request", () => {
  const result = encodeFields([1, Buffer.alloc(0)]);
  const count = limits.requestElementsMax + 1;
  assert.equal(
    codecs.decodeScheduleResponse(Buffer.alloc(count * result.length, result)).length,
    count,
  );
});
